"""Mistakes of the log and of consensus, planted like those in `bank`."""

from __future__ import annotations

from typing import Any

import pytest

from quorate.api.calls import lanes
from quorate.consensus.log import segments, wal
from quorate.consensus.log.positions import Positions
from quorate.consensus.log.wal_format import RECORD_BYTES
from quorate.consensus.loop import proposals, reads, storage_stream
from quorate.consensus.raft.messages import Entry, HardState

Patch = pytest.MonkeyPatch


def simulated_os() -> Any:
    """The simulated `os` that the log uses during a run."""
    return vars(wal)["os"]


# The log


def the_log_is_not_synced(patch: Patch) -> None:
    write = wal.Wal._write

    def _write(self: Any, *arguments: Any) -> None:
        self.sync = lambda _descriptor: None
        write(self, *arguments)

    patch.setattr(wal.Wal, "_write", _write)


def names_of_segments_are_not_synced(patch: Patch) -> None:
    patch.setattr(segments, "sync_directory", lambda _directory: None)
    patch.setattr(wal, "sync_directory", lambda _directory: None)


def the_vote_is_not_written(patch: Patch) -> None:
    append = wal.Wal.append
    patch.setattr(wal.Wal, "append", lambda self, entries, state: append(self, entries, state._replace(vote=0)))


def a_term_without_entries_is_not_synced(patch: Patch) -> None:
    append = wal.Wal.append

    def appended(self: Any, entries: Any, state: HardState) -> None:
        if entries or state.term == 0:
            append(self, entries, state)

    patch.setattr(wal.Wal, "append", appended)


def a_failed_sync_is_tried_again(patch: Patch) -> None:
    write = wal.Wal._write

    def _write(self: Any, *arguments: Any) -> None:
        def stubborn(descriptor: int) -> None:
            try:
                simulated_os().fdatasync(descriptor)
            except OSError:
                simulated_os().fdatasync(descriptor)

        self.sync = stubborn
        write(self, *arguments)

    patch.setattr(wal.Wal, "_write", _write)


def the_last_batch_is_not_written_again(patch: Patch) -> None:
    """After a failed sync, the next one succeeds without a new write, although the pages exist only in memory."""
    patch.setattr(wal.Wal, "_write_again", lambda self: self.sync(self._segments[self._seq].descriptor))


def entries_read_back_are_not_verified(patch: Patch) -> None:
    def _read_entry(self: Any, index: int, position: Any) -> Any:
        data = simulated_os().pread(self._segments[position.seq].descriptor, position.size, position.offset)
        return Entry(index, self.term(index), 1, data[RECORD_BYTES:])

    patch.setattr(wal.Wal, "_read_entry", _read_entry)


def replaced_entries_come_back_after_a_restart(patch: Patch) -> None:
    """Of an overwritten tail, the first version survives."""
    add = Positions.add

    def added(self: Any, index: int, *arguments: Any) -> None:
        if index > self.last_index:
            add(self, index, *arguments)

    patch.setattr(Positions, "add", added)


def a_snapshot_leaves_the_old_log(patch: Patch) -> None:
    patch.setattr(wal.Wal, "reset", lambda self, index, term, state: None)


# Consensus and its neighbours


def reads_do_not_wait_for_their_read_index(patch: Patch) -> None:
    release = reads.Reads.release
    patch.setattr(
        reads.Reads, "release", lambda self, handed, storage, is_open: release(self, 1 << 62, storage, is_open)
    )


def forwarded_entries_are_proposed_again(patch: Patch) -> None:
    """Under a new leader, all forwarded entries are forwarded again, committed or not."""
    propose = proposals.Proposals.propose_open

    def propose_open(self: Any, term: int, now: float, is_sole_voter: bool) -> None:
        while self._is_after(term):
            self._hold(self._withdraw(next(iter(self._sent))))
        propose(self, term, now, is_sole_voter)

    patch.setattr(proposals.Proposals, "propose_open", propose_open)


def lost_entries_are_not_recognised_in_the_next_leaders_log(patch: Patch) -> None:
    """They are proposed again although the next leader had and committed them."""
    settle = proposals.Proposals.settle

    def blind(self: Any, committed: Any) -> None:
        settle(self, [entry._replace(payload=b"") for entry in committed])

    patch.setattr(proposals.Proposals, "settle", blind)


def the_stream_to_storage_ignores_its_restart(patch: Patch) -> None:
    """After a restart of storage, the stream continues from its old position, not from the state of the database."""

    def resume(self: Any) -> None:
        if self.start_index is not None:
            self.start_index = max(self.start_index, self.delivered_index)
        original(self)

    original = storage_stream.StorageStream.resume
    patch.setattr(storage_stream.StorageStream, "resume", resume)


def the_log_is_dropped_before_the_database_is_durable(patch: Patch) -> None:
    stream = storage_stream.StorageStream
    note = stream.note_applied
    patch.setattr(stream, "note_applied", lambda self, applied, _durable: note(self, applied, applied))


def an_image_claims_a_newer_index(patch: Patch) -> None:
    from quorate.consensus.loop.snapshots import SnapshotSender

    taken = SnapshotSender.on_snapshot_ready
    patch.setattr(
        SnapshotSender,
        "on_snapshot_ready",
        lambda self, index, term, path: taken(self, max(index, self._replica.core.commit_index), term, path),
    )


def removed_members_stay_in_the_membership(patch: Patch) -> None:
    from quorate.consensus.members.membership import Membership

    with_conf = Membership.with_conf

    def kept(self: Any, index: int, payload: bytes) -> Any:
        from dataclasses import replace

        changed = with_conf(self, index, payload)
        return replace(changed, removed=frozenset(), members={**self.members, **changed.members})

    patch.setattr(Membership, "with_conf", kept)


def abandoned_writes_are_proposed_again(patch: Patch) -> None:
    """The api worker vouches for a command although its client has given up."""
    patch.setattr(lanes.Waiting, "remove_unwanted", lambda _self, _now: [])


def a_repeated_write_passes_a_newer_one(patch: Patch) -> None:
    """Nothing orders a lost entry before the newer chunks of its member."""
    abandoned_writes_are_proposed_again(patch)
    patch.setattr(proposals.Proposals, "_drops", lambda *_: False)
