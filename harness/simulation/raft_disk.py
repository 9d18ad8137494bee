"""The disk of a simulated Raft core."""

from collections import deque

from quorate.consensus.raft import confchange
from quorate.consensus.raft.log import limit_bytes
from quorate.consensus.raft.messages import ConfState, Entry, EntryKind, HardState, Ready, SnapshotMeta


class SimDisk:
    """The log of one member on disk. Writes complete in order. A crash keeps a prefix of the incomplete ones."""

    def __init__(self, founders: ConfState):
        self.hard_state = HardState()
        self.base = SnapshotMeta(0, 0, founders)  # all entries up to here were dropped
        self.log: list[Entry] = []  # durable entries after the base
        self.pending: deque[Ready] = deque()
        self.applied_index = 0  # applied index that storage has made durable

    def first_index(self) -> int:
        return self.base.index + 1

    def last_index(self) -> int:
        return self.base.index + len(self.log)

    def term(self, index: int) -> int:
        if index == self.base.index:
            return self.base.term
        return self.log[index - self.base.index - 1].term

    def entries(self, first: int, end: int, bytes_max: int) -> list[Entry]:
        start = first - self.base.index - 1
        assert start >= 0, "asked for entries that were dropped"
        return limit_bytes(self.log[start : end - self.base.index - 1], bytes_max)

    def finish_write(self) -> Ready:
        """Make the oldest incomplete write durable."""
        ready = self.pending.popleft()
        if ready.snapshot is not None:
            self.base = ready.snapshot
            self.log = []
        if ready.entries:
            first = ready.entries[0].index
            assert self.base.index < first <= self.last_index() + 1, "a hole in the log"
            self.log[first - self.base.index - 1 :] = ready.entries
        if ready.hard_state is not None:
            assert ready.hard_state.term >= self.hard_state.term
            self.hard_state = ready.hard_state
        return ready

    def conf_at(self, index: int) -> ConfState:
        conf = self.base.conf_state
        for entry in self.log[: index - self.base.index]:
            if entry.kind == EntryKind.CONF:
                conf = confchange.decode(entry.payload)[0]
        return conf

    def drop_to(self, index: int) -> None:
        """Drop the entries up to `index`, which storage has durably applied."""
        if index > self.base.index:
            term, conf = self.term(index), self.conf_at(index)
            del self.log[: index - self.base.index]
            self.base = SnapshotMeta(index, term, conf)
