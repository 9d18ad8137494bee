"""A wrong wall clock deletes nothing, and a restore by time is right or refused."""

import random
from types import SimpleNamespace

import pytest

from quorate.backup.archive import Archive
from quorate.backup.restore.choice import Unreachable
from quorate.backup.shipping import duty
from quorate.backup.shipping import verifier as verifier_module
from quorate.backup.shipping.duty import Duty, IndexTimes
from quorate.backup.shipping.verifier import Verifier
from tests.backup.world import write

pytestmark = pytest.mark.slow  # each case ships and restores a whole backup

DAY_S = 86400
STEPS_S = [-400 * DAY_S, -3600, -20, 20, 3600, 8 * DAY_S]


def stepped(world, node, step_s, restarts):
    node.clock.off_s = step_s
    if restarts:
        node.shipper.finish()
        node.restart_shipper()


@pytest.mark.parametrize("restarts", [False, True], ids=["running", "at a restart"])
@pytest.mark.parametrize("step_s", STEPS_S)
def test_a_step_and_its_correction_lose_no_revision_and_give_no_wrong_time(world, step_s, restarts):
    node = world.node("m1", backup_keep=1, backup_retention=300_000)
    states = write(world, node, 25)
    for off_s in (step_s, 0):
        stepped(world, node, off_s, restarts)
        node.shipper.request_full()
        states |= write(world, node, 6 if off_s else 40)
    world.run(3)
    assert states[min(states)] == world.restored(revision=states[min(states)][0])
    refused = []
    for at in list(states)[::3]:
        try:
            assert states[at] == world.restored(time_ms=at)
        except Unreachable:
            refused.append(at)
    assert 0 < len(refused) <= 6


def test_a_verification_keeps_its_schedule_and_its_verdict_after_a_step(world, monkeypatch):
    node, runs = world.node("m1", backup_verify_interval=60_000), []
    verifier = Verifier(node.config, Archive(node.target, node.keys), node.shipper)
    monkeypatch.setattr(verifier_module, "system", SimpleNamespace(clock=node.clock))
    monkeypatch.setattr(
        verifier, "_run", lambda _history: runs.append(1) or {"problems": ["cut"] * (len(runs) > 1)} | report
    )
    report = {"revision": 1, "files": 1}
    for off_s in (8 * DAY_S, 0, 0, -DAY_S, 0):
        node.clock.off_s = off_s
        write(world, node, 4)
        verifier.maybe_start()
        verifier._scheduled.result()
    assert 1 == len(runs)
    verifier.verify()
    write(world, node, 12)
    assert "cut" == node.state.verification_problem


def test_the_age_ignores_the_wall_clock_and_outlasts_a_restart_of_the_node(world, node):
    write(world, node, 3)
    node.target.error = OSError("Broken")
    for off_s in (*STEPS_S, 0):
        node.clock.off_s = off_s
        write(world, node, 1)
    write(world, node, 33)
    assert 40 <= node.age_s <= 43
    node.shipper = None  # its report is gone with the run directory
    node.restart_shipper()
    write(world, node, 1)
    assert 41 <= node.age_s <= 44


def test_a_backlog_of_bounded_size_never_makes_a_change_younger(monkeypatch):
    monkeypatch.setattr(duty, "MARKS_MAX", 16)
    backlog, dice, first_had, index = IndexTimes(0), random.Random(1), {}, 0
    for now in range(1, 500):
        index += dice.randrange(3)
        backlog.note(index, now)
        first_had.setdefault(index, now)
    for covered in range(index):
        assert backlog.covered_at(covered) < min(at for later, at in first_had.items() if later > covered)
    assert (498, 499) == (backlog.covered_at(index - 1) + 499 - first_had[index], backlog.covered_at(index))


def test_a_fallback_that_lagged_too_pauses_and_the_leader_never_does():
    for own_lag_s, is_leader, is_due in [(0, False, True), (9, False, False), (9, True, True)]:
        member = Duty(2, 0.5)
        member.on_relieved(100, own_lag_s)
        assert is_due == member.is_due(120, 20, is_leader)
        assert member.is_due(100 + duty.PAUSE_S, 20, is_leader)
