"""The log on disk: durable entries and hard state, with the only fsync on the path of a write.

`append` returns when its input is durable; nothing is acknowledged before. It writes one batch with one write and one
fdatasync, inline. Input that arrives during the disk write becomes the next batch. A separate thread would cost two
hand-overs of the interpreter lock a batch.

A failed write or sync is never repeated on the same file. The content of the disk is unknown from then on, because the
kernel may have dropped the pages. The caller must end the process, and the next one recovers from the actual content.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import pairwise
from pathlib import Path
from typing import Final

from quorate.consensus.log.positions import Position, Positions
from quorate.consensus.log.segments import Segment, SegmentStore, lock_directory, segment_paths
from quorate.consensus.log.wal_format import (
    ALIGNMENT,
    HEADER_BYTES,
    RECORD_BYTES,
    STATE_BYTES,
    Base,
    DamagedLog,
    SegmentContent,
    SegmentHeader,
    Tail,
    encode_batch,
    read_payload,
    read_record,
    scan_segment,
)
from quorate.consensus.raft.messages import Entry, HardState
from quorate.node import logs
from quorate.node.buckets import Buckets
from quorate.node.disk.directories import sync_directory
from quorate.node.disk.space import is_full
from quorate.wire import system

log = logs.named("wal")

SEGMENT_BYTES: Final = 64 * 1024 * 1024
LARGE_BATCH_BYTES: Final = 64 * 1024  # mean size from which the next segment is not filled with zeros
PAGE_BYTES: Final = 4096  # unit of unreadable areas on a disk
# The last part of a segment is reserved for hard state, so that a member can vote while the disk is full.
STATE_RESERVE_BYTES: Final = 64 * 1024
ENTRY_BYTES: Final = RECORD_BYTES + ALIGNMENT  # overhead of an entry beside its payload


class NoSpace(Exception):
    """The disk has no room for another segment. Nothing was written."""


class Wal:
    """The log of one member, open for writing. Created by `create` or `recover`."""

    def __init__(self, directory: Path, store: SegmentStore, lock: int, cluster_id: int, member_id: int) -> None:
        self.directory = directory
        self.cluster_id = cluster_id
        self.member_id = member_id
        self.hard_state = HardState()
        self.recovered: list[Entry] = []  # entries of the kinds requested from `recover`
        self.sync: Callable[[int], None] = system.disk.fdatasync
        self.written_bytes = 0
        self.writes, self.syncs = Buckets(0.001, 2, 14), Buckets(0.001, 2, 14)  # their durations in seconds
        self._positions = Positions(Base(0, 0, 0))
        self._segments: dict[int, Segment] = {}
        self._voided: list[Segment] = []
        self._store = store
        self._lock = lock
        self._seq = 0  # of the current segment
        self._last_batch = 0, b""  # offset and content of the last batch that was read
        self._offset = 0  # of the next batch
        self._batch = 0
        self._batch_seen = self._batch_settled = 0

    # --- opening ---

    @staticmethod
    def exists(directory: Path) -> bool:
        """True if there is a log to recover."""
        return bool(segment_paths(directory))

    @classmethod
    def create(
        cls, directory: Path, cluster_id: int, member_id: int, segment_bytes: int = SEGMENT_BYTES, fsync: bool = True
    ) -> Wal:
        """Create an empty log in an existing directory without one."""
        lock = lock_directory(directory)
        assert not cls.exists(directory), "there is a log already"
        wal = cls(directory, SegmentStore(directory, segment_bytes), lock, cluster_id, member_id)
        wal._set_sync(fsync)
        wal._switch(wal._positions.base, reset=True)
        wal.append([], HardState())
        return wal

    @classmethod
    def recover(
        cls,
        directory: Path,
        segment_bytes: int = SEGMENT_BYTES,
        fsync: bool = True,
        keep_kinds: frozenset[int] = frozenset(),
    ) -> Wal:
        """Open the log in `directory` and cut off an incomplete last write. The rest is durable on return.

        Raises DamagedLog if an acknowledged entry is damaged, DirectoryInUse if another process has the log open.
        """
        lock = lock_directory(directory)
        try:
            wal = cls(directory, SegmentStore(directory, segment_bytes), lock, 0, 0)
            wal._set_sync(fsync)
            wal._read(segment_paths(directory), keep_kinds)
            wal._write_again()
            wal._drop_voided()
        except BaseException:
            system.disk.close(lock)
            raise
        wal._store.prepare()
        return wal

    def close(self) -> None:
        """Close the log. An empty batch is appended first, so that later damage to the last real batch is detected."""
        self.append([], self.hard_state)
        self.abandon()

    def abandon(self) -> None:
        """Close the log without another write, as a crash would."""
        self._store.close()
        for segment in self._segments.values():
            segment.close()
        self._segments.clear()
        system.disk.close(self._lock)

    # --- writing ---

    def append(self, entries: Sequence[Entry], hard_state: HardState) -> None:
        """Make `entries` and `hard_state` durable together. The entries replace all from the first one's index on.

        Raises NoSpace before anything is written. Raises OSError if the disk failed; the log must not be used after
        that.
        """
        base = self._positions.last()
        if entries and entries[0].index <= base.index:
            base = self._positions.at(entries[0].index - 1)
        size = STATE_BYTES + batch_bytes(entries)
        segment = self._segments[self._seq]
        left = self._store.segment_bytes - self._offset
        if base.index < segment.header.base.index or (
            size + (STATE_RESERVE_BYTES if entries else 0) > left and self._offset > HEADER_BYTES + STATE_BYTES
        ):
            segment = self._switch(base)
        self._write(segment, base, entries, hard_state)

    def settle(self, hard_state: HardState) -> None:
        """Append an empty batch to an idle log, once a tick.

        Damage to an acknowledged batch can then not be mistaken for an interrupted write.
        """
        if self._batch == self._batch_settled:
            return
        if self._batch != self._batch_seen:
            self._batch_seen = self._batch  # there were writes since the last tick: wait for the next one
            return
        if self._store.segment_bytes - self._offset > STATE_RESERVE_BYTES // 2:
            self.append([], hard_state)
        self._batch_seen = self._batch_settled = self._batch

    def _write(self, segment: Segment, base: Base, entries: Sequence[Entry], hard_state: HardState) -> None:
        encoded = encode_batch(segment.header.nonce, self._batch + 1, base, entries, hard_state)
        data = encoded.data
        offset = self._offset
        began = system.clock.perf_counter()
        written = system.disk.pwrite(segment.descriptor, data, offset)
        while written < len(data):
            written += system.disk.pwrite(segment.descriptor, data[written:], offset + written)
        wrote = system.clock.perf_counter()
        self.sync(segment.descriptor)
        self.writes.add(wrote - began)
        self.syncs.add(system.clock.perf_counter() - wrote)
        self.written_bytes += written
        self._batch += 1
        self._offset = offset + written
        self.hard_state = hard_state
        if not entries:
            return
        ends = encoded.offsets[1:]
        ends.append(written - STATE_BYTES)
        add, seq = self._positions.add, segment.header.seq
        for entry, start, end, chain in zip(entries, encoded.offsets, ends, encoded.chains, strict=True):
            add(entry.index, entry.term, chain, Position(seq, offset + start, end - start))

    def reset(self, index: int, term: int, hard_state: HardState) -> None:
        """Drop all entries; the log continues after (index, term). The snapshot that replaces them must be durable
        already.
        """
        old = list(self._segments.values())
        self._positions = Positions(Base(index, term, 0))
        segment = self._switch(self._positions.base, reset=True)
        self._write(segment, self._positions.base, [], hard_state)
        for outdated in old:
            del self._segments[outdated.header.seq]
            self._store.retire(outdated)
        sync_directory(self.directory)

    def compact(self, index: int) -> None:
        """Delete segments that contain only entries up to `index`."""
        seqs = sorted(self._segments)
        dropped = False
        for seq, following in pairwise(seqs):
            if self._segments[following].header.base.index > index:
                break
            if following == self._seq and self._offset == HEADER_BYTES:
                break  # the current segment holds no hard state yet
            self._store.retire(self._segments.pop(seq))
            self._positions.drop(self._segments[following].header.base.index)
            dropped = True
        if dropped:
            sync_directory(self.directory)

    def can_drop(self, index: int) -> bool:
        """True if `compact` to `index` would remove a segment."""
        if len(self._segments) < 2:
            return False
        seqs = sorted(self._segments)
        return self._segments[seqs[1]].header.base.index <= index

    def index_behind(self, index: int, bytes_max: int) -> int:
        """The oldest index for which the entries after it, up to `index`, take at most `bytes_max`."""
        return self._positions.index_behind(index, bytes_max)

    def bytes_between(self, index: int, last_index: int) -> int:
        """The size of the entries after `index` up to `last_index`, as far as they exist."""
        return self._positions.bytes_between(index, last_index)

    @property
    def no_space_error(self) -> OSError | None:
        """The error of the last attempt to get another segment; None if it succeeded."""
        return self._store.failure

    def has_space(self) -> bool:
        """False if entries should be refused because the disk is full. Starts to prepare a segment if needed."""
        if self._store.spare_ready:
            return True
        self._store.prepare()
        left = self._store.segment_bytes - self._offset - STATE_RESERVE_BYTES
        return self._store.failure is None or left > self._store.segment_bytes // 4

    @property
    def free_bytes(self) -> int:
        """The maximum size of a batch without another segment; compare with `batch_bytes`."""
        reserved = STATE_RESERVE_BYTES + STATE_BYTES
        left = self._store.segment_bytes - self._offset - reserved
        spare = self._store.segment_bytes - HEADER_BYTES - reserved if self._store.spare_ready else 0
        return max(0, left, spare)

    # --- reading: the storage interface of the Raft core ---

    def first_index(self) -> int:
        """Index of the oldest readable entry."""
        return self._positions.base.index + 1

    @property
    def last_index(self) -> int:
        return self._positions.last_index

    def term(self, index: int) -> int:
        """The term at `index`, which must be first_index() - 1 or later."""
        return self._positions.at(index).term

    def entries(self, first: int, end: int, bytes_max: int) -> list[Entry]:
        """Entries first … end - 1, at least one, limited to `bytes_max`. DamagedLog if one is damaged."""
        entries: list[Entry] = []
        taken = 0
        for index in range(first, end):
            position = self._positions.position(index)
            taken += position.size
            if entries and taken > bytes_max:
                break
            entries.append(self._read_entry(index, position))
        return entries

    def _read_entry(self, index: int, position: Position) -> Entry:
        segment = self._segments[position.seq]
        try:
            data = system.disk.pread(segment.descriptor, position.size, position.offset)
        except OSError as error:
            if error.errno != errno.EIO:
                raise
            raise DamagedLog(str(segment.path), position.offset, f"entry {index} is unreadable") from error
        record = read_record(data, 0, segment.header.nonce)
        payload = read_payload(data, 0, record) if record is not None else None
        if record is None or payload is None or record.index != index:
            raise DamagedLog(str(segment.path), position.offset, f"entry {index} is unreadable")
        return Entry(index, record.term, record.kind, payload)

    @property
    def bytes(self) -> int:
        """The size of all readable entries."""
        return self._positions.bytes

    # --- inside ---

    def _set_sync(self, fsync: bool) -> None:
        if not fsync:
            self.sync = _no_sync

    def _switch(self, base: Base, reset: bool = False) -> Segment:
        nonce = int.from_bytes(system.random_bytes(4), "little") | 1
        header = SegmentHeader(nonce, self.cluster_id, self.member_id, self._seq + 1, base, self._batch, reset)
        try:
            segment = self._store.create(header)
        except OSError as error:
            if not is_full(error):
                raise
            raise NoSpace(f"no room for a further log segment in {self.directory}: {error.strerror}") from error
        if not reset:
            batches = self._batch - self._segments[self._seq].header.batch
            self._store.expects_large_batches = self._offset >= max(1, batches) * LARGE_BATCH_BYTES
        self._seq += 1
        self._segments[self._seq] = segment
        self._offset = HEADER_BYTES
        if not reset:
            self._store.prepare()
        return segment

    def _read(self, paths: list[Path], keep_kinds: frozenset[int]) -> None:
        previous: SegmentContent | None = None
        kept: set[int] = set()
        for path in paths:
            descriptor = system.disk.open(path, os.O_RDWR | os.O_CLOEXEC)
            try:
                data = _content_of(path, descriptor)
                header = SegmentHeader.unpack(str(path), data)
                scan = scan_segment(str(path), data, header)
                if path == paths[-1] and self._cuts_for_nothing(header, scan, previous):
                    system.disk.close(descriptor)
                    path.unlink()
                    break
                self._join(path, header, previous)
                self._last_batch = scan.last, data[scan.last : scan.end]
                del data  # free the memory before the next segment is read
            except BaseException:
                system.disk.close(descriptor)
                raise
            self._segments[header.seq] = Segment(path, header, descriptor)
            self._adopt(header, scan)
            kept.update(place.index for place in scan.places if place.kind in keep_kinds)
            previous = scan
        assert previous is not None, "there is no log"
        self._offset, self._batch = previous.end, previous.batch
        for index in sorted(kept):
            if self._positions.base.index < index <= self.last_index:
                entry = self._read_entry(index, self._positions.position(index))
                if entry.kind in keep_kinds:
                    self.recovered.append(entry)
        if previous.tail is Tail.TORN:
            log.warn("repaired WAL", path=str(paths[-1]), offset=previous.end)

    def _write_again(self) -> None:
        """Write the last batch again and sync it, to make it durable.

        The previous process may have ended between write and sync, or because the sync failed. After a failed sync a
        further one proves nothing about earlier writes.
        """
        descriptor = self._segments[self._seq].descriptor
        offset, batch = self._last_batch  # the verified content, because another read from the disk could differ
        while batch:
            written = system.disk.pwrite(descriptor, batch, offset)
            offset, batch = offset + written, batch[written:]
        self._last_batch = 0, b""
        self.sync(descriptor)

    def _cuts_for_nothing(self, header: SegmentHeader, scan: SegmentContent, previous: SegmentContent | None) -> bool:
        """True if the last segment was created to replace entries but is empty. The old entries are still valid."""
        is_empty = scan.batch == header.batch and not header.reset
        return is_empty and previous is not None and header.base.index < self.last_index

    def _join(self, path: Path, header: SegmentHeader, previous: SegmentContent | None) -> None:
        """Check that `header` continues the segments before it."""
        if previous is None or header.reset:
            self._positions = Positions(header.base)
            self._void_segments()
            self.cluster_id, self.member_id = header.cluster_id, header.member_id
            return
        file = str(path)
        if (header.cluster_id, header.member_id) != (self.cluster_id, self.member_id):
            raise DamagedLog(file, 0, "the segment belongs to another member")
        if header.seq != self._seq + 1 or header.batch != previous.batch:
            raise DamagedLog(file, 0, "the segment before it is missing or incomplete")
        index = header.base.index
        if index < self._positions.base.index:
            # A crash interrupted the removal of older segments. This one replaces all entries that are left.
            self._positions = Positions(header.base)
            self._void_segments()
        elif index > self.last_index or self._positions.at(index) != header.base:
            raise DamagedLog(file, 0, "the segment does not continue the one before it")
        else:
            self._positions.truncate(index)

    def _void_segments(self) -> None:
        self._voided += self._segments.values()
        self._segments.clear()

    def _drop_voided(self) -> None:
        """Delete replaced segments, but first write a batch to the new one: until then only the old ones hold term and
        vote.
        """
        if not self._voided:
            return
        if self._offset == HEADER_BYTES:
            self.append([], self.hard_state)
        for segment in self._voided:
            self._store.retire(segment)
        self._voided.clear()
        sync_directory(self.directory)

    def _adopt(self, header: SegmentHeader, scan: SegmentContent) -> None:
        self._seq = header.seq
        for place in scan.places:
            self._positions.add(place.index, place.term, place.chain, Position(header.seq, place.offset, place.size))
        if scan.hard_state is not None:
            self.hard_state = scan.hard_state


def _content_of(path: Path, descriptor: int) -> bytes:
    """Read a whole segment. DamagedLog if the disk cannot read it.

    The file is not mapped: an unreadable page of a mapping would end the process by SIGBUS, without naming the file.
    """
    try:
        return path.read_bytes()
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        damage = error
    offset = 0
    with suppress(OSError):
        while piece := system.disk.pread(descriptor, PAGE_BYTES, offset):
            offset += len(piece)
    raise DamagedLog(str(path), offset, f"the disk cannot read it ({damage.strerror})") from damage


def batch_bytes(entries: Sequence[Entry]) -> int:
    """The maximum size of `entries` on disk."""
    return sum([len(entry.payload) for entry in entries]) + ENTRY_BYTES * len(entries)


def _no_sync(_descriptor: int) -> None:
    """Replaces the sync with `--unsafe-no-fsync`."""
