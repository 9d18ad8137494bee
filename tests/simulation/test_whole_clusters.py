"""Whole simulated clusters: a sample of seeds, and a check that a seed always gives the same run."""

from __future__ import annotations

import pytest

from harness.simulation.whole.node import WatchHost
from harness.simulation.whole.plan import Fault, Visitor, draw, draw_surroundings, with_users
from harness.simulation.whole.run import run
from harness.simulation.whole.system.world import MS, SECOND, Clock, Process, World

# `make sim` runs many more.
SEEDS = range(3)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_whole_cluster_stays_correct_and_recovers(seed: int) -> None:
    outcome = run(draw(seed))
    assert "" == outcome.violation, f"replay with: make sim SEED={seed}"
    assert outcome.answered


def test_a_seed_always_gives_the_same_run() -> None:
    plan = draw_surroundings(draw(6, length=8 * SECOND))
    assert run(plan).digest == run(plan).digest


def test_a_failing_seed_always_gives_the_same_run(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each run has its own directory, and an error message may contain its path."""

    def boot(self: WatchHost) -> None:
        raise FileNotFoundError(2, "No such file or directory", str(self.node.config.database_path))

    monkeypatch.setattr(WatchHost, "boot", boot)
    outcome, again = run(draw(6)), run(draw(6))
    assert "watch ended: FileNotFoundError: [Errno 2] No such file or directory: '/n" in outcome.violation
    assert (outcome.violation, outcome.digest) == (again.violation, again.digest)


@pytest.mark.parametrize("users", ["simple", "jwt"])
def test_permissions_stay_correct_under_faults(users: str) -> None:
    """A short seed with every kind of fault."""
    outcome = run(with_users(draw(3, length=8 * SECOND), users))
    assert "" == outcome.violation
    assert outcome.visits


def test_storage_gets_new_entries_after_a_restart_of_consensus() -> None:
    """The entries that it had already applied filled the limit, and it did not report them a second time."""
    assert "" == run(draw(20574)).violation


def test_storage_that_starts_on_a_full_disk_keeps_its_state() -> None:
    """It reported an applied index of 0, and a single member with a compacted log took the database for lost."""
    assert "" == run(draw(30427)).violation


def test_a_damaged_member_heals_although_the_membership_has_changed() -> None:
    """Its membership was damaged, and its initial members were gone or not the leader."""
    assert "" == run(draw(30469)).violation


def test_a_removed_member_leaves_although_a_power_cut_hid_its_removal() -> None:
    assert "" == run(draw(30144)).violation


def test_a_vote_survives_a_snapshot_on_a_failing_disk() -> None:
    """The new log after the snapshot did not contain term and vote yet when the old log was removed."""
    assert "" == run(draw(32127)).violation


def test_a_member_gets_its_image_although_the_leaders_storage_was_down() -> None:
    assert "" == run(draw(31826)).violation


def test_a_member_that_is_added_late_gets_a_machine() -> None:
    """The node stood still for longer than anybody waited for an answer, and then did what it was asked."""
    faults = (Fault(2 * SECOND, "stop a node", 60 * SECOND, 1), Fault(3 * SECOND, "learner", SECOND, 2))
    outcome = run(draw(2, length=70 * SECOND).without(nodes=1, faults=faults))
    assert "" == outcome.violation


@pytest.mark.parametrize(("seed", "places"), [(5, ["database", "machine"]), (8, ["log"])])
def test_a_member_with_an_old_disk_gets_all_data_again(seed: int, places: list[str]) -> None:
    outcome = run(draw(seed, kinds=("lost past",), length=12 * SECOND).without(nodes=3))
    assert "" == outcome.violation
    assert {f"lost past of the {place}" for place in places} <= outcome.faults.keys()


@pytest.mark.parametrize(("seed", "evidence"), [(3, "database"), (4, "membership"), (8, "other member")])
def test_a_member_that_lost_entries_elects_no_leader_without_them(seed: int, evidence: str) -> None:
    plan = draw(seed, kinds=("last copy",), length=20 * SECOND)
    outcome = run(plan.without(nodes=3, visitors=(Visitor(0, "keys", seed, 50 * MS),), lease_ttl=0, rest=SECOND))
    assert "" == outcome.violation
    assert f"last copy, shown by the {evidence}" in outcome.faults


def test_a_pause_that_is_ended_early_holds_no_event_back() -> None:
    world = World(1)
    process = Process(world, "storage", Clock(world, 0))
    process.begin(lambda: None)
    process.paused_until = 60 * SECOND
    ran_at = []
    process.now(lambda: ran_at.append(world.now))
    world.after(SECOND, process.resume)
    world.run(70 * SECOND)
    assert [SECOND] == ran_at


def test_all_members_of_a_healthy_majority_must_serve() -> None:
    """One member is paused for a minute, and the others have to continue."""
    outcome = run(draw(13, kinds=("stop the leader's storage",), length=60 * SECOND).without(nodes=3))
    assert "" == outcome.violation
    assert outcome.served
