"""Single cores in a known state whose disk completes writes at once, for tests of one rule at a time."""

import random
from collections.abc import Sequence
from typing import Any

from quorate.consensus.raft.core import RaftCore
from quorate.consensus.raft.log import limit_bytes
from quorate.consensus.raft.messages import (
    AppendAck,
    ConfState,
    Entry,
    EntryKind,
    HardState,
    Message,
    RaftConfig,
    Ready,
    Role,
    VoteResp,
)

THREE = ConfState((1, 2, 3))


def entries_of(terms: Sequence[int], first: int = 1) -> list[Entry]:
    """One entry for each given term, from index `first` on."""
    return [Entry(first + i, term, EntryKind.BATCH, b"%d" % term) for i, term in enumerate(terms)]


def make_core(
    terms: Sequence[int] = (),
    term: int | None = None,
    vote: int = 0,
    commit: int = 0,
    conf: ConfState = THREE,
    **options: int,
) -> RaftCore:
    """Member 1 as a follower whose durable log has entries of these terms."""
    config = RaftConfig(id=1, pre_vote=bool(options.pop("pre_vote", 0)), **options)
    current = (terms[-1] if terms else 0) if term is None else term
    core = RaftCore(
        config,
        random.Random(1),
        hard_state=HardState(current, vote, commit),
        conf_state=conf,
        entries=entries_of(terms),
    )
    settle(core)
    return core


def settle(core: RaftCore) -> list[Ready]:
    """Carry out all duties at once and return them."""
    done = []
    while (ready := core.ready()) is not None:
        done.append(ready)
        if ready.must_sync:
            core.on_persisted(ready.number)
        if ready.committed:
            core.on_applied(ready.committed[-1].index)
    return done


def messages_of(readys: Sequence[Ready]) -> list[Message]:
    """All sent messages, in order."""
    return [message for ready in readys for message in ready.messages]


def reply(core: RaftCore, message: Message) -> list[Message]:
    """The core's answers after its disk writes have completed."""
    core.step(message)
    return messages_of(settle(core))


def next_ready(core: RaftCore) -> Ready:
    """The core's next duties, which are not carried out."""
    ready = core.ready()
    assert ready is not None
    return ready


def tick(core: RaftCore, count: int) -> None:
    for _ in range(count):
        core.tick()


def campaigning(core: RaftCore) -> RaftCore:
    """Start an election and complete its disk write."""
    core.campaign()
    settle(core)
    return core


def elected(core: RaftCore) -> RaftCore:
    """Win the next election with the fewest votes: those of member 2, 3 and so on."""
    campaigning(core)
    for voter in core.conf_state.voters[1 : len(core.conf_state.voters) // 2 + 1]:
        reply(core, VoteResp(voter, 1, core.term, True))
    assert core.role is Role.LEADER
    return core


def make_leader(terms: Sequence[int] = (), **options: Any) -> RaftCore:
    """Member 1 as the leader of the next term. Its no-op is on no other disk yet."""
    return elected(make_core(terms, **options))


def established_leader(**options: Any) -> RaftCore:
    """Member 1 as the leader of term 1, after member 2 has acknowledged its no-op."""
    leader = make_leader(**options)
    reply(leader, AppendAck(2, 1, 1, 1))
    return leader


class ListStorage:
    """A log on disk whose entries up to `base` were dropped."""

    def __init__(self, entries: list[Entry], base: int = 0):
        self.all = entries
        self.base = base

    def first_index(self) -> int:
        return self.base + 1

    def term(self, index: int) -> int:
        assert index >= self.base
        return self.all[index - 1].term if index else 0

    def entries(self, first: int, end: int, bytes_max: int) -> list[Entry]:
        assert first > self.base
        return limit_bytes(self.all[first - 1 : end - 1], bytes_max)
