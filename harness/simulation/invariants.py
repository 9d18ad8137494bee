"""Invariants of the Raft core, checked after every event of a simulated cluster (paper, figure 3, and durability)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

from harness.simulation.raft_disk import SimDisk
from quorate.consensus.raft.core import RaftCore
from quorate.consensus.raft.messages import AppendAck, Entry, HeartbeatAck, Message, Role, Vote, VoteResp


class CoreHost(Protocol):
    """The host of one core."""

    core: RaftCore
    disk: SimDisk
    life: int

    @property
    def id(self) -> int: ...


def check_promise(member: CoreHost, message: Message) -> None:
    """A member sends a vote or an acknowledgement only after its disk holds the state behind it."""
    disk = member.disk
    match message:
        case VoteResp(term=term, granted=True, to_id=candidate):
            assert (disk.hard_state.term, disk.hard_state.vote) == (term, candidate), "vote before fsync"
        case Vote(term=term):
            assert (disk.hard_state.term, disk.hard_state.vote) == (term, member.id), "candidacy before fsync"
        case AppendAck(term=term, match_index=index):
            assert disk.hard_state.term == term, "acknowledged in a term that is not durable"
            assert index <= disk.last_index(), "acknowledged before fsync"
            if index >= disk.base.index:
                assert disk.term(index) == member.core.term_at(index), "acknowledged what the disk has not"
        case HeartbeatAck(term=term):
            assert term == member.core.term


class CoreLedger:
    """The decisions of the cluster as a whole, recorded outside of it."""

    def __init__(self) -> None:
        self.committed: dict[int, Entry] = {}
        self.committed_index = 0  # highest index that any member knows to be committed
        self.leaders: dict[int, int] = {}  # term -> leader
        self._commit_seen: dict[tuple[int, int], int] = {}  # (member, life) -> commit index
        self._handed_seen: dict[tuple[int, int], int] = {}

    def note_committed(self, member: CoreHost, entries: Sequence[Entry]) -> None:
        """State machine safety: all members apply the same entry at each index, in order."""
        assert [entry.index for entry in entries] == list(range(entries[0].index, entries[-1].index + 1))
        key = (member.id, member.life)
        assert entries[0].index == self._handed_seen.get(key, entries[0].index), "a hole in what is applied"
        self._handed_seen[key] = entries[-1].index + 1
        for entry in entries:
            assert self.committed.setdefault(entry.index, entry) == entry, "state machine safety"

    def note_snapshot(self, member: CoreHost, index: int) -> None:
        """After a snapshot, committed entries continue behind its index."""
        assert index >= self._handed_seen.get((member.id, member.life), 0), "a snapshot took applied entries back"
        self._handed_seen[(member.id, member.life)] = index + 1

    def check_read(self, member: CoreHost, committed_when_asked: int, read_index: int) -> None:
        """A linearizable read sees all entries that were committed when it arrived."""
        assert read_index >= committed_when_asked, f"stale read on {member.id}"

    def check(self, members: Mapping[int, CoreHost], member: CoreHost) -> None:
        """Check all invariants after an event on `member`."""
        core = member.core
        key = (member.id, member.life)
        seen = self._commit_seen.get(key, 0)
        assert core.commit_index >= seen, "commit index went back"
        if core.commit_index > seen:
            self._commit_seen[key] = core.commit_index
            if core.role is Role.LEADER:
                assert core.term_at(core.commit_index) == core.term, "an older term was committed by counting"
            if core.role is Role.LEADER and core.commit_index > self.committed_index:
                _check_quorum_has(members, member, core.commit_index)
            self.committed_index = max(self.committed_index, core.commit_index)
        if core.role is Role.LEADER:
            known = self.leaders.get(core.term)
            if known is None:
                self.leaders[core.term] = member.id
                self._check_leader_completeness(member)
            else:
                assert known == member.id, f"two leaders in term {core.term}"

    def _check_leader_completeness(self, member: CoreHost) -> None:
        """A new leader has every committed entry (paper 5.4). Entries of newer leaders may be missing if the result of
        its own election arrived late.
        """
        if member.core.term < max(self.leaders):
            return
        for index, entry in self.committed.items():
            term = member.core.term_at(index)
            if index >= member.core.first_index:
                assert term == entry.term, f"leader {member.id} lacks committed entry {index}"

    def check_logs_match(self, members: Mapping[int, CoreHost]) -> None:
        """Two entries with the same index and term have equal logs before them (paper 5.3)."""
        logs = [{entry.index: entry for entry in member.disk.log} for member in members.values()]
        for position, one in enumerate(logs):
            for other in logs[:position]:
                shared = sorted(one.keys() & other.keys(), reverse=True)
                agreed = False
                for index in shared:
                    if agreed or one[index].term == other[index].term:
                        assert one[index] == other[index], f"logs differ at {index}"
                        agreed = True


def _check_quorum_has(members: Mapping[int, CoreHost], leader: CoreHost, index: int) -> None:
    """An entry is committed only after a quorum has it on disk."""
    term = leader.core.term_at(index)
    conf = leader.core.conf_state
    for voters in filter(None, (conf.voters, conf.outgoing)):
        disks = [members[voter].disk for voter in voters]
        holding = sum(
            index <= disk.base.index or (index <= disk.last_index() and disk.term(index) == term) for disk in disks
        )
        assert holding * 2 > len(voters), f"committed {index} without a quorum on disk"
