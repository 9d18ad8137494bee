"""Mistakes of the log and of consensus."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from harness.simulation.bugs.planting import ELECTIONS, POWER, Bug, Patch, around, instead_of
from quorate.api.calls import lanes
from quorate.consensus.log import segments, wal
from quorate.consensus.log.positions import Positions
from quorate.consensus.log.wal_format import RECORD_BYTES
from quorate.consensus.loop import proposals, reads, storage_stream
from quorate.consensus.loop.snapshots import SnapshotSender
from quorate.consensus.members.membership import Membership
from quorate.consensus.raft.messages import Entry, HardState

FAILOVERS = ("isolate the leader", "kill consensus")
IMPATIENT = ("impatient",) * 3


def simulated_os() -> Any:
    """The simulated `os` that the log uses during a run."""
    return vars(wal)["os"]


# The log


@Bug("etcd #14370, NATS", 0)
@around(wal.Wal, "_write")
def the_log_is_not_synced(write: Any, self: Any, *arguments: Any) -> None:
    self.sync = lambda _descriptor: None
    write(self, *arguments)


@Bug("here", 0, POWER)
def names_of_segments_are_not_synced(patch: Patch) -> None:
    patch.setattr(segments, "sync_directory", lambda _directory: None)
    patch.setattr(wal, "sync_directory", lambda _directory: None)


@Bug("Raft 5.2", 2, ELECTIONS, nodes=3)
def the_vote_is_not_written(patch: Patch) -> None:
    append = wal.Wal.append
    patch.setattr(wal.Wal, "append", lambda self, entries, state: append(self, entries, state._replace(vote=0)))


@Bug("Raft 5.2", 6, ELECTIONS, nodes=3)
@around(wal.Wal, "append")
def a_term_without_entries_is_not_synced(append: Any, self: Any, entries: Any, state: HardState) -> None:
    if entries or state.term == 0:
        append(self, entries, state)


@Bug("fsyncgate", 6, ("failing fsync", *POWER))
@around(wal.Wal, "_write")
def a_failed_sync_is_tried_again(write: Any, self: Any, *arguments: Any) -> None:
    def stubborn(descriptor: int) -> None:
        try:
            simulated_os().fdatasync(descriptor)
        except OSError:
            simulated_os().fdatasync(descriptor)

    self.sync = stubborn
    write(self, *arguments)


@Bug("fsyncgate", 16, ("failing fsync", "power loss of a node"), nodes=1)
def the_last_batch_is_not_written_again(patch: Patch) -> None:
    """After a failed sync, the next one succeeds without a new write, although the pages exist only in memory."""
    patch.setattr(wal.Wal, "_write_again", lambda self: self.sync(self._segments[self._seq].descriptor))


@Bug("TigerBeetle's faults", 2, ("lying reads", "kill storage", "partition"))
@instead_of(wal.Wal, "_read_entry")
def entries_read_back_are_not_verified(self: Any, index: int, position: Any) -> Any:
    data = simulated_os().pread(self._segments[position.seq].descriptor, position.size, position.offset)
    return Entry(index, self.term(index), 1, data[RECORD_BYTES:])


@Bug("etcd #14143's class", 11, (*ELECTIONS, "crash a node"), nodes=3)
@around(Positions, "add")
def replaced_entries_come_back_after_a_restart(add: Any, self: Any, index: int, *arguments: Any) -> None:
    """Of an overwritten tail, the first version survives."""
    if index > self.last_index:
        add(self, index, *arguments)


@Bug("etcd #18055's class", 8, ("crash a node", "isolate the leader"), nodes=3)
def a_snapshot_leaves_the_old_log(patch: Patch) -> None:
    patch.setattr(wal.Wal, "reset", lambda self, index, term, state: None)


# Consensus and its neighbours


@Bug("etcd #7331's class", 0, ("delay", "slow links inside"), nodes=3)
@around(reads.Reads, "release")
def reads_do_not_wait_for_their_read_index(release: Any, self: Any, _handed: int, storage: Any, is_open: bool) -> Any:
    return release(self, 1 << 62, storage, is_open)


@Bug("jetcd's class", 4, ("leader transfer", "campaign", "stop the leader's storage"), nodes=3)
@around(proposals.Proposals, "propose_open")
def forwarded_entries_are_proposed_again(propose: Any, self: Any, term: int, now: float, is_sole_voter: bool) -> None:
    """Under a new leader, all forwarded entries are forwarded again, committed or not."""
    while self._is_after(term):
        self._hold(self._withdraw(next(iter(self._sent))))
    propose(self, term, now, is_sole_voter)


@Bug("jetcd's class", 8, (*ELECTIONS, "stop the leader's storage"), nodes=3)
@around(proposals.Proposals, "settle")
def lost_entries_are_not_recognised_in_the_next_leaders_log(settle: Any, self: Any, committed: Any) -> None:
    """They are proposed again although the next leader had and committed them.

    Storage is stopped, because a write is repeated only while its answer is outstanding.
    """
    settle(self, [entry._replace(payload=b"") for entry in committed])


@Bug("here", 0, ("kill storage",))
@around(storage_stream.StorageStream, "resume")
def the_stream_to_storage_ignores_its_restart(original: Any, self: Any) -> None:
    """After a restart of storage, the stream continues from its old position, not from the state of the database."""
    if self.start_index is not None:
        self.start_index = max(self.start_index, self.delivered_index)
    original(self)


@Bug("here", 3, POWER, nodes=1)
@around(storage_stream.StorageStream, "note_applied")
def the_log_is_dropped_before_the_database_is_durable(note: Any, self: Any, applied: int, _durable: int) -> Any:
    return note(self, applied, applied)


@Bug("etcd #20271's class", 40, ("crash a node", "isolate the leader"), nodes=3)
@around(SnapshotSender, "on_snapshot_ready")
def an_image_claims_a_newer_index(on_ready: Any, self: Any, index: int, term: int, path: Any) -> Any:
    return on_ready(self, max(index, self._replica.core.commit_index), term, path)


@Bug("zombie members", 1, ("replace a member",), nodes=3)
@around(Membership, "with_conf")
def removed_members_stay_in_the_membership(with_conf: Any, self: Any, index: int, payload: bytes) -> Any:
    changed = with_conf(self, index, payload)
    return replace(changed, removed=frozenset(), members={**self.members, **changed.members})


@Bug("here", 0, FAILOVERS, IMPATIENT, nodes=3)
def abandoned_writes_are_proposed_again(patch: Patch) -> None:
    """The api worker vouches for a command although its client has given up."""
    patch.setattr(lanes.OpenChunk, "remove_unwanted", lambda _self, _now: [])


@Bug("here", 6, ("loss", *FAILOVERS), IMPATIENT, nodes=3, says="behind its successor")
def a_repeated_write_passes_a_newer_one(patch: Patch) -> None:
    """Nothing orders a lost entry before the newer chunks of its member."""
    abandoned_writes_are_proposed_again(patch)
    patch.setattr(proposals.Proposals, "_drops", lambda *_: False)
