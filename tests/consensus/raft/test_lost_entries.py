"""A log that lost acknowledged entries: the leader's next heartbeat reveals the loss."""

import random

import pytest

from quorate.consensus.raft.core import RaftCore
from quorate.consensus.raft.messages import (
    Append,
    Commit,
    ConfState,
    Entry,
    HardState,
    Heartbeat,
    LostEntries,
    Message,
    RaftConfig,
    Role,
)
from tests.consensus.raft.cores import entries_of, make_core, reply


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


class Trio:
    """Three cores whose disks a test can change. Members in `down` neither receive nor send."""

    def __init__(self) -> None:
        self.down: set[int] = set()
        self.logs: dict[int, list[Entry]] = {number: [] for number in (1, 2, 3)}
        self.states = dict.fromkeys(self.logs, HardState())
        self.cores = {number: self.begin(number) for number in self.logs}

    def begin(self, number: int) -> RaftCore:
        state, log = self.states[number], self.logs[number]
        return RaftCore(
            RaftConfig(id=number),
            random.Random(number),
            hard_state=state._replace(commit=min(state.commit, len(log))),
            conf_state=ConfState((1, 2, 3)),
            entries=log,
        )

    def settle(self) -> None:
        """Deliver messages until there are none."""
        while sent := [message for number in self.cores.keys() - self.down for message in self._work(number)]:
            for message in sent:
                if message.to_id not in self.down:
                    self.cores[message.to_id].step(message)

    def _work(self, number: int) -> list[Message]:
        core = self.cores[number]
        sent: list[Message] = []
        while (ready := core.ready()) is not None:
            if ready.entries:
                self.logs[number] = self.logs[number][: ready.entries[0].index - 1] + ready.entries
            self.states[number] = ready.hard_state or self.states[number]
            sent += ready.messages
            if ready.must_sync:
                core.on_persisted(ready.number)
            if ready.committed:
                core.on_applied(ready.committed[-1].index)
        return sent


def test_a_member_detects_a_lost_end_of_its_log_before_it_can_vote() -> None:
    trio = Trio()
    trio.down.add(3)
    leader = trio.cores[1]
    leader.campaign()
    trio.settle()
    for number in range(10):
        leader.propose(b"%d" % number)
        trio.settle()
    assert (leader.role, leader.commit_index) == (Role.LEADER, 11)
    del trio.logs[2][-3:]
    trio.cores[2] = trio.begin(2)
    leader.tick()  # sends a heartbeat
    with pytest.raises(LostEntries):
        trio.settle()
