"""Deletes superseded records: in slices between two batches, restartable, while readers and writers continue.

The compact revision moves when the command is applied. From then on no read may ask for an older revision. One scan of
the records made since the previous compaction finds the records to delete: each record names the one it superseded, and
a tombstone below the compact revision is deleted itself. A tombstone exactly at the compact revision stays until the
next compaction, because a watch that starts there must still see the deletion (etcd #19179). So the scan starts at the
finished revision itself. Deleting is idempotent, so an interrupted compaction is repeated.

Keys are changed in any order, so the superseded records are spread over the whole file. They are collected first and
deleted in the order of their pages: each page is then read and written once, not once per record. A slice ends after a
millisecond. Under load a pause follows each slice (`db/upkeep.py`), and the changed pages are committed before there
are many (`wants_commit`). So no put waits long for either.
"""

from __future__ import annotations

from collections.abc import Iterator
from heapq import merge
from itertools import islice
from typing import Final

from quorate.node import logs
from quorate.node.buckets import Buckets
from quorate.storage.db.schema import PAGE_BYTES
from quorate.storage.db.upkeep import SLICE_S, Pause, next_size
from quorate.storage.mvcc.kvstore import Store
from quorate.wire import system
from quorate.wire.messages import MAIN_SHIFT, main_revision

log = logs.named()

SLICE_RECORDS: Final = 400  # a slice ends here or after SLICE_S
STEP_RECORDS: Final = 50  # between two checks of the clock
GATHERED_MAX: Final = 200_000  # records collected before deleting starts, at about 40 bytes each
SORTED_RECORDS: Final = 2000  # sorted at once; sorting all of them would delay a put by tens of milliseconds
UNCOMMITTED_MAX: Final = 500  # deleted records, each of which may add a page to the next commit
UNCOMMITTED_MIN: Final = 50

_SCAN: Final = "SELECT id, prev, key FROM history WHERE id > ? AND id < ? ORDER BY id LIMIT ?"
_DELETE: Final = "DELETE FROM history WHERE id = ?"


class Compaction:
    """Deletes the records. `store.compact_revision` is the requested revision; the database's marks hold the finished
    one.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._target = -1
        self._rollbacks = 0  # of the database, at the end of the last slice
        self._cursor = 0  # the record id up to which the scan for the target has come
        self._is_scanned = False  # the scan is complete
        self._gathered = 0  # number of collected records
        self._unsorted: list[int] = []  # the last of them
        self._sorted: list[list[int]] = []  # the others
        self._doomed: Iterator[int] | None = None  # all of them in order, while they are being deleted
        self._dead: dict[int, bytes] = {}  # keys of the tombstones among the collected records
        self._uncommitted = 0  # deleted in the open transaction
        self._commits = 0  # of the database, at the end of the last slice
        self.rest = Pause()
        self._uncommitted_max = UNCOMMITTED_MAX  # so many fit into a commit of a slice's length
        self.records_dropped = 0
        self.slice_ms = Buckets(1, 2, 13)
        self.total_ms = Buckets(100, 2, 14)
        self.ended_at = 0.0  # Unix time
        self._spent_ms = 0.0

    @property
    def finished_revision(self) -> int:
        """Everything superseded at this revision is deleted from the database, once the transaction is committed."""
        return self._store.database.marks.finished_compact_revision

    @property
    def is_due(self) -> bool:
        """Whether there is a slice to do."""
        store = self._store
        return store.database.marks.finished_compact_revision < store.compact_revision

    @property
    def pinned_by(self) -> int:
        """Reads of revisions below this one have to end before the next slice."""
        keeps_target = self._target >= 0 and self._rollbacks == self._store.database.rollbacks
        return self._target if keeps_target else self._store.compact_revision

    @property
    def wants_commit(self) -> bool:
        """Whether many pages were changed, so that the next commit should not wait for more rows."""
        return self._uncommitted >= self._uncommitted_max

    def committed(self, seconds: float) -> None:
        """A commit that `wants_commit` asked for took so long."""
        self._uncommitted_max = next_size(self._uncommitted, seconds, UNCOMMITTED_MIN, UNCOMMITTED_MAX)

    def advance(self, records_max: int = SLICE_RECORDS) -> None:
        """Do one slice. Call it only when `is_due`. DiskFull if there is no room."""
        started = system.clock.perf_counter()
        database = self._store.database
        if self._rollbacks != database.rollbacks:
            self._rollbacks = database.rollbacks
            self._target = -1  # the last slices were rolled back: scan again
        if self._target < 0:
            self._target = self._store.compact_revision
            log.info("compact tree index", revision=self._target)
            self._cursor = max(0, self.finished_revision << MAIN_SHIFT) - 1
            self._is_scanned = False
            self._forget_gathered()
            self._dead = {}
        if self._commits != database.commits:
            self._commits = database.commits
            self._uncommitted = 0
        end = started + SLICE_S
        left = records_max
        while left > 0 and self._target >= 0:
            left -= self._step(min(left, STEP_RECORDS))
            if system.clock.perf_counter() >= end:
                break
        spent = system.clock.perf_counter() - started
        self.rest.begin(spent)
        self.slice_ms.add(spent * 1000)
        self._spent_ms += spent * 1000
        if self._target < 0:
            took = f"{self._spent_ms:.3f}ms"
            log.info("finished scheduled compaction", compact_revision=self.finished_revision, took=took)
            self.total_ms.add(self._spent_ms)
            self._spent_ms = 0.0
            self.ended_at = system.clock.time()

    def _step(self, records_max: int) -> int:
        """Scan or delete a few records. Returns how many."""
        if self._doomed is not None:
            self._delete(self._doomed, records_max)
        elif not self._is_scanned:
            self._gather(records_max)
        else:
            self._store.database.marks.finished_compact_revision = self._target
            self._target = -1
        return records_max

    def _gather(self, records_max: int) -> None:
        """Collect the records that the next records superseded."""
        database = self._store.database
        database.insert_pending()
        end = self._target + 1 << MAIN_SHIFT
        rows = database.connection.execute(_SCAN, (self._cursor, end, records_max)).fetchall()
        doomed = self._unsorted
        before = len(doomed)
        for record, previous, key in rows:
            if previous:
                doomed.append(previous)
            if record & 1 and main_revision(record) < self._target:
                doomed.append(record)
                self._dead[record] = key
        if rows:
            self._cursor = rows[-1][0]
        self._gathered += len(doomed) - before
        self._is_scanned = len(rows) < records_max
        is_over = self._is_scanned or self._gathered >= GATHERED_MAX
        if is_over or len(doomed) >= SORTED_RECORDS:
            doomed.sort()
            self._sorted.append(doomed)
            self._unsorted = []
        if is_over and self._gathered:
            self._doomed = merge(*self._sorted)

    def _forget_gathered(self) -> None:
        self._gathered = 0
        self._unsorted = []
        self._sorted = []
        self._doomed = None

    def _delete(self, doomed: Iterator[int], records_max: int) -> None:
        """Delete the collected records that come first in the file."""
        database = self._store.database
        index = self._store.index
        records = list(islice(doomed, records_max))
        database.run_many(_DELETE, zip(records))
        self._store.moments.forget(records)
        database.note_written(len(records) * PAGE_BYTES // 4)  # neighbouring records share a page
        self._uncommitted += len(records)
        self.records_dropped += len(records)
        if self._dead:
            dead = [(record, self._dead.pop(record)) for record in records if record in self._dead]
            index.forget([key for record, key in dead if index.newest.get(key) == record])
        self._gathered -= len(records)
        if not self._gathered:
            self._forget_gathered()
