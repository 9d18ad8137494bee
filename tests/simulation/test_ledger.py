"""The check that a quorum has each committed entry, while a fourth voter joins three."""

from types import SimpleNamespace

import pytest

from harness.simulation.whole.rules.ledger import DurableLog, Ledger
from harness.simulation.whole.system.world import Violation
from quorate.consensus.raft.messages import ConfState, Role

OLD = ConfState(voters=(1, 2, 3))
JOINT = ConfState(voters=(1, 2, 3, 4), outgoing=(1, 2, 3))
JOINT_INDEX = 2


def leader(commit_index, last_index):
    def conf_state_at(index):
        return JOINT if index >= JOINT_INDEX else OLD

    core = SimpleNamespace(role=Role.LEADER, term=1, awaits_commit=False, term_at=lambda _: 1)
    core.first_index, core.commit_index, core.last_index = 1, commit_index, last_index
    core.conf_state, core.conf_state_at, core._state = conf_state_at(last_index), conf_state_at, core
    return core


def check_event(last_before, committed, holders):
    """An event of the leader that commits an entry, and after which the joint configuration is in force."""
    ledger, nodes = Ledger(), {}
    cluster = SimpleNamespace(network=SimpleNamespace(by_id=nodes))
    for number in JOINT.voters:
        nodes[number] = SimpleNamespace(number=number, member_id=number, name="n", is_corrupted=False, cluster=cluster)
        ledger.logs[number] = DurableLog()
    for number in holders:
        ledger.logs[number].terms[committed] = 1
    ledger.check(nodes[1], leader(0, last_before))
    ledger.check(nodes[1], leader(committed, JOINT_INDEX))
    return ledger


def test_a_change_proposed_after_a_commit_in_the_same_event_does_not_count_for_it():
    assert check_event(last_before=1, committed=1, holders=(1, 2)).terms == [0, 1]


@pytest.mark.parametrize(
    ("last_before", "committed", "holders"),
    [
        pytest.param(1, 1, (1, 4), id="no quorum of either configuration"),
        pytest.param(2, 1, (1, 2), id="the change was in force before the event"),
        pytest.param(1, 2, (1, 2), id="the change itself is committed"),
    ],
)
def test_too_few_copies_are_a_violation(last_before, committed, holders):
    with pytest.raises(Violation, match="without a quorum on disk"):
        check_event(last_before, committed, holders)
