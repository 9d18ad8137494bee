"""A log that lost acknowledged entries: the leader's next heartbeat reveals the loss."""

import pytest

from quorate.consensus.raft.messages import (
    Append,
    Commit,
    Heartbeat,
    LostEntries,
    Message,
    Role,
)
from tests.consensus.raft.cores import entries_of, make_core, reply
from tests.consensus.raft.transcript import Table


@pytest.mark.parametrize("message", [Heartbeat(2, 1, 1, 4, 0), Commit(2, 1, 1, 4)])
def test_a_leader_that_refers_to_missing_entries_proves_the_loss(message: Message) -> None:
    core = make_core([1, 1, 1])
    with pytest.raises(LostEntries, match="acknowledged entry 4, and its log ends at 3"):
        core.step(message)
    assert core.commit_index == 0


@pytest.mark.parametrize("message", [Heartbeat(2, 1, 1, 3, 0), Commit(2, 1, 1, 3)])
def test_a_leader_that_refers_to_existing_entries_proves_no_loss(message: Message) -> None:
    core = make_core([1, 1, 1])
    core.step(message)
    assert core.commit_index == 3


def test_an_append_may_carry_a_commit_index_beyond_a_lagging_log() -> None:
    core = make_core([1])
    reply(core, Append(2, 1, 1, 1, 1, 50, entries_of([1], first=2)))
    assert core.commit_index == 2


def test_a_member_detects_a_lost_end_of_its_log_before_it_can_vote() -> None:
    table = Table()
    table.play("add-nodes 3", "campaign 1", "stabilize 1 2")  # member 3 is down
    for number in range(10):
        table.play(f"propose 1 {number}", "stabilize 1 2")
    leader, follower = table.nodes[1].core, table.nodes[2]
    assert (leader.role, leader.commit_index) == (Role.LEADER, 11)
    del follower.log[-3:]
    follower.hard_state = follower.hard_state._replace(commit=len(follower.log))
    table.play("crash 2", "tick 1")  # the leader sends a heartbeat
    with pytest.raises(LostEntries):
        table.play("stabilize 1 2")
