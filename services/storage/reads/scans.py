"""Large ranges: the main thread collects their keys between two batches, then a reader thread fetches the pairs.

A scan is pinned to the revision at which it was requested. For keys that change meanwhile, it walks back to the older
record. So a slice keeps no transaction open, and checkpoints continue.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from heapq import merge
from itertools import chain, islice
from typing import Final, Protocol

from quorate.proto import rpc_pb2
from quorate.storage.db import schema
from quorate.storage.db.database import blob_bytes, read_blobs, read_in_order
from quorate.storage.db.records import integer_field
from quorate.storage.mvcc import ranges
from quorate.storage.mvcc.kvstore import Selection, Store, walk_back
from quorate.storage.mvcc.ranges import KeyList
from quorate.storage.reads.flows import PART_BYTES, STRETCH_BYTES, Flow
from quorate.wire import system
from quorate.wire.messages import MAIN_SHIFT

SLICE_KEYS: Final = 2000  # half a millisecond of the main thread
FETCH_RECORDS: Final = 1000  # records in one statement of a reader, at most
FETCH_RECORDS_FIRST: Final = 16  # in its first one, while the size of a record is unknown
SUM_RECORDS: Final = 5_000  # whose sizes one step sums: with a page for each, about the work of a stretch

Body = bytes | list[bytes] | Flow  # a large answer consists of parts, which are joined only when it is sent


class Work(Protocol):
    """Work for a reader thread."""

    @property
    def revision(self) -> int:
        """The oldest revision that the work needs. Compaction waits if it would delete records visible there."""
        ...

    def read(self) -> Body:
        """Produce the result. Runs on a reader thread after everything applied before was committed."""
        ...


class Task:
    """Work that consists of one function and reads the whole database."""

    def __init__(self, revision: int, read: Callable[[], Body]) -> None:
        self.revision = revision
        self.read = read


class DeferredAnswer:
    """An answer that a reader thread will produce."""

    __slots__ = ("work",)

    def __init__(self, work: Work) -> None:
        self.work = work


class Scan:
    """One large range: the main thread collects its keys, a reader thread does the rest."""

    def __init__(self, store: Store, request: rpc_pb2.RangeRequest, revision: int, header: bytes) -> None:
        self.request = request
        self.revision = revision
        self.header = header
        self.is_prepared = False  # the main thread has done its part
        self.flow: Flow | None = None  # the answer, once `read_stretch` is used
        self.began = system.clock.perf_counter()
        self._store = store
        self._bound = revision + 1 << MAIN_SHIFT
        self._behind: bytes | None = None
        self._records: list[int] = []
        self._read_records = 0  # that are in the flow
        self._unsummed: int | None = None  # position of the first record that `_total_bytes` lacks, while it is summed
        self._total_bytes = 0
        self._ending = b""
        self._walks: list[tuple[int, bytes]] = []  # (position in `_records`, key) of records newer than the bound
        is_now = revision == store.revision
        self._count = store.count(request.key, request.range_end) if is_now else 0
        self._wanted = ranges.records_wanted(request) if is_now and not request.count_only else 0

    def _next_keys(self) -> list[bytes]:
        request = self.request
        index = self._store.index
        interval = request.key, request.range_end, self._behind
        slice_ = index.live_slice(*interval, SLICE_KEYS)
        if self._has_dead:
            slice_ = list(islice(merge(slice_, index.dead_keys(*interval)), SLICE_KEYS))
        self._behind = slice_[-1] if slice_ else None
        return slice_

    @property
    def _is_current(self) -> bool:
        """Whether nothing has changed since the request."""
        return self._store.revision == self.revision

    @property
    def _has_dead(self) -> bool:
        """Whether the interval has deleted keys."""
        return bool(self._store.index.dead_span(self.request.key, self.request.range_end))

    @property
    def needs_reader(self) -> bool:
        """Whether a reader thread is needed after all keys were collected."""
        return True

    def prepare(self) -> None:
        """Collect the next slice of keys."""
        slice_ = self._next_keys()
        newest = self._store.index.newest
        bound = self._bound
        records = self._records
        if self._is_current and not self._has_dead:
            records += map(newest.__getitem__, slice_)
        else:
            for key in slice_:
                record = newest[key]
                if record >= bound:
                    self._walks.append((len(records), key))
                elif record & 1:
                    continue
                records.append(record)
        self.is_prepared = len(slice_) < SLICE_KEYS or (0 < self._wanted <= len(records) - len(self._walks))

    def read(self) -> Body:
        """The answer. Runs on a reader thread once all keys were collected and their records committed."""
        with closing(schema.open_reader(self._store.database.path, is_mapped=True)) as connection:
            records = self._walked(connection)

            def fetch(wanted: list[int]) -> list[bytes]:
                pieces = _pieces(partial(read_in_order, connection), wanted)
                # A million small objects would fragment the memory.
                return list(map(b"".join, pieces)) if self._joins_blobs else list(chain.from_iterable(pieces))

            return self._respond(records, fetch)

    @property
    def can_flow(self) -> bool:
        """Whether the answer can be sent while it is being read, with `read_stretch`."""
        return self._joins_blobs and not self.request.count_only

    @property
    def reads_stretch(self) -> bool:
        """Whether a reader only fetches one stretch for it. A walk back to older records has no such bound."""
        return self.can_flow and not self._walks

    @property
    def is_unfinished(self) -> bool:
        """Whether the flow needs another stretch."""
        return self.flow is not None and not (self.flow.is_complete or self.flow.is_unwanted)

    def read_stretch(self, flow: Flow, wake: Callable[[], None]) -> None:
        """Like `read`, but add at most STRETCH_BYTES of the answer to `flow`, and call `wake` after each piece.

        After the first stretch, the size of a flow that can be paced is summed. Each such step adds only one piece,
        which shows the receiver that the answer is alive.
        """
        with closing(schema.open_reader(self._store.database.path, is_mapped=True)) as connection:
            if not flow.size:
                records = self._walked(connection)
                count = self._count if self._count or self._wanted else len(records)
                limit = ranges.limit_of(self.request) or len(records)
                self._records, self._ending = records[:limit], ranges.ending(count, count > limit)
                flow.add(self.header)
            ends_at = flow.size + STRETCH_BYTES
            if self._read_records and flow.can_be_paced and not flow.total_bytes:
                if self._sum_sizes(connection, flow):
                    flow.pace(self._total_bytes)
                    return
                ends_at = flow.size
            fetch = partial(read_in_order, connection, enough_bytes=2 * PART_BYTES)
            for piece in _pieces(fetch, self._records, self._read_records):
                flow.add(b"".join(piece))
                self._read_records += len(piece)
                if self._read_records == len(self._records):
                    break
                if flow.is_unwanted or flow.size >= ends_at or not flow.has_room:
                    return
                wake()
            flow.add(self._ending)
            flow.is_complete = True

    def _sum_sizes(self, connection: sqlite3.Connection, flow: Flow) -> bool:
        """Sum the sizes of the next records. True once `_total_bytes` is the size of the whole answer."""
        if self._unsummed is None:
            self._unsummed, self._total_bytes = self._read_records, flow.size + len(self._ending)
        self._total_bytes += blob_bytes(connection, self._records[self._unsummed : self._unsummed + SUM_RECORDS])
        self._unsummed += SUM_RECORDS
        return self._unsummed >= len(self._records)

    def _walked(self, connection: sqlite3.Connection) -> list[int]:
        """The collected records as they were at the revision of the request."""
        if not self._walks:
            return self._records
        for position, key in self._walks:
            self._records[position] = walk_back(connection, key, self._records[position], self._bound)
        return [record for record in self._records if record and not record & 1]

    @property
    def _joins_blobs(self) -> bool:
        """Whether `_respond` accepts the joined blobs of many records as one blob."""
        return ranges.is_plain(self.request) and not self.request.keys_only

    def _respond(self, records: list[int], fetch: ranges.Fetch) -> Body:
        count = self._count if self._count or self._wanted else len(records)
        return ranges.respond(self.request, records, count, self.header, fetch)


def _pieces(fetch: ranges.Fetch, records: list[int], start: int = 0) -> Iterator[list[bytes]]:
    """The blobs of records in order from a position, about PART_BYTES at once. `fetch` may stop early."""
    count = FETCH_RECORDS_FIRST
    while start < len(records):
        piece = fetch(records[start : start + count])
        yield piece
        start += len(piece)
        count = max(1, min(FETCH_RECORDS, PART_BYTES * len(piece) // sum(map(len, piece))))


class LargePage(Scan):
    """A plain range of few keys whose values are too large for one turn, such as a page of a list of Kubernetes.

    The main thread fetches them in slices, from memory if they are recent. That needs no commit, no connection and no
    hand-over of the interpreter lock. A reader takes over if the page turns out to be longer than a stretch.
    """

    def __init__(self, store: Store, request: rpc_pb2.RangeRequest, revision: int, header: bytes, selected: Selection):
        super().__init__(store, request, revision, header)
        self._records, self._count = selected.records, selected.count
        self._pieces = _pieces(store.blobs, selected.records)
        self._parts: list[bytes] = []
        self._fetched_records = self._fetched_bytes = 0

    @property
    def needs_reader(self) -> bool:
        return self._fetched_records < len(self._records)

    @property
    def reads_stretch(self) -> bool:
        return self.flow is not None

    def prepare(self) -> None:
        piece = next(self._pieces)
        self._parts.append(b"".join(piece))
        self._fetched_records += len(piece)
        self._fetched_bytes += len(self._parts[-1])
        is_long = self._fetched_bytes * len(self._records) > STRETCH_BYTES * self._fetched_records
        self.is_prepared = is_long or not self.needs_reader
        if is_long and self.needs_reader:
            self._parts = []

    def read(self) -> Body:
        if self.needs_reader:
            return super().read()
        return [self.header, *self._parts, ranges.ending(self._count, self._count > len(self._records))]


class KeyScan(Scan):
    """A large range without values at the current revision. The index holds most of the answer or all of it."""

    def __init__(self, store: Store, request: rpc_pb2.RangeRequest, revision: int, header: bytes) -> None:
        super().__init__(store, request, revision, header)
        self._list = KeyList(store)

    @property
    def needs_reader(self) -> bool:
        return bool(self._list.missing)

    def prepare(self) -> None:
        slice_ = self._next_keys()
        records = list(map(self._store.index.newest.__getitem__, slice_))
        if not self._is_current or self._has_dead:
            alive: list[int] = []
            for key, record in zip(slice_, records, strict=True):
                if record >= self._bound:
                    self._list.add(alive)
                    alive = []
                    self._walks.append((len(self._list.missing), key))
                    self._list.add_missing(record)
                elif not record & 1:
                    alive.append(record)
            records = alive
        self._list.add(records)
        self.is_prepared = len(slice_) < SLICE_KEYS

    def read(self) -> Body:
        records = self._list.missing
        if records:
            with closing(schema.open_reader(self._store.database.path, is_mapped=True)) as connection:
                for position, key in self._walks:
                    records[position] = walk_back(connection, key, records[position], self._bound)
                self._list.fill(_alive(connection, records))
        return [self.header, *self._list.pack(), integer_field(ranges.COUNT_TAG, self._count)]

    def remember(self) -> None:
        """Store the rows that were read, so that the next list of these keys reads less."""
        self._store.remember_rows(self._list.learned)


def _alive(connection: sqlite3.Connection, records: list[int]) -> Iterator[bytes]:
    """The blob of each record, empty for tombstones and missing records."""
    for start in range(0, len(records), FETCH_RECORDS):
        piece = records[start : start + FETCH_RECORDS]
        found = read_blobs(connection, [record for record in piece if record and not record & 1])
        yield from [found.get(record, b"") for record in piece]


class ChunkScan(Scan):
    """A large part of a range. At any revision, it collects only as many keys as the part needs."""

    _joins_blobs = False

    def __init__(self, store: Store, request: rpc_pb2.RangeRequest, revision: int, header: bytes) -> None:
        super().__init__(store, request, revision, header)
        self._current = store.revision
        self._wanted = request.limit + 1

    def _respond(self, records: list[int], fetch: ranges.Fetch) -> bytes:
        return ranges.chunk(self.request, records, self._current, self.header, fetch).pack()
