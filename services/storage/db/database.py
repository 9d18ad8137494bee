"""The only writer of the database: rows collect in memory and are written between two batches, never before an answer.

The Raft log is authoritative. After a crash, everything that no transaction here contains is replayed from the log. So
neither the commit nor an fsync stands between a request and its answer. Two marks record the progress:

- the *applied index* is written in the transaction that holds the rows up to it;
- the *durable applied index* survives a power failure. It is the applied index of the last transaction that a finished
  checkpoint covers. Only entries up to it may leave the log.

A checkpoint runs on its own thread. Nothing is committed until it is done; rows stay in memory. So the checkpoint
covers the whole WAL, the next transaction restarts the WAL from the beginning of the file, and the WAL stays small
under any load.

A checkpoint never runs while this process writes to the WAL, and vice versa (`alone_in_wal`). SQLite before 3.51.3
loses committed pages when a commit restarts the WAL while another connection begins a checkpoint (sqlite.org/wal.html,
"The WAL-Reset Bug"). Transactions write to the WAL only when they are committed, because schema.py disables
cache_spill.
"""

from __future__ import annotations

import os
import sqlite3
import sys
import threading
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from quorate.node.buckets import Buckets
from quorate.node.disk.directories import sync_directory
from quorate.node.disk.space import has_room
from quorate.storage.db import schema
from quorate.storage.db.schema import history_crc
from quorate.wire import system
from quorate.wire.messages import MAIN_SHIFT

Row = tuple[int, int, bytes, bytes]  # record id, record id of the key's previous record or 0, key, blob
ROW_BYTES: Final = 160  # size of a pending row besides its key and blob
TRANSACTION_BYTES: Final = 4 * schema.PAGE_BYTES  # what it adds to the WAL besides rows: pages written again
CHECKPOINT_WAL_BYTES: Final = 16 * 1024 * 1024  # above this size a checkpoint is due: tens of milliseconds of writing
PENDING_BYTES_MAX: Final = 64 * 1024 * 1024  # above this size the loop waits for a running checkpoint
INSERT_ROWS: Final = 16  # in one statement, which saves a third of the time

# OR FAIL needs no statement journal. After an error the whole transaction is rolled back anyway.
_INSERT: Final = "INSERT OR FAIL INTO history VALUES (?, ?, ?, ?, ?)"
_INSERTS: Final = [_INSERT + ", (?, ?, ?, ?, ?)" * further for further in range(INSERT_ROWS)]
_UPDATE_STATE: Final = (
    "UPDATE state SET applied_index = ?, applied_term = ?, revision = ?,"
    " scheduled_compact_revision = ?, finished_compact_revision = ?, crc = ?"
)
_PAGES: Final = "SELECT page_count, freelist_count FROM pragma_page_count, pragma_freelist_count"
_BLOB: Final = "SELECT kv, crc, prev FROM history WHERE id = ?"
_BLOBS: Final = (
    "SELECT h.id, h.kv, h.crc, h.prev FROM json_each(?) AS wanted CROSS JOIN history AS h ON h.id = wanted.value"
)
_BLOB_BYTES: Final = (  # length() reads only the head of a row
    "SELECT count(*), sum(length(h.kv)) FROM json_each(?) AS wanted CROSS JOIN history AS h ON h.id = wanted.value"
)

# Without an adapter, sqlite3 searches for one at each bytes parameter, which takes a quarter of an insert's time.
sqlite3.register_adapter(bytes, bytes.__bytes__)


def replaced(rows: Sequence[Row], position: int) -> int:
    """The live record that an event's prev_kv shows: the key's record before the *revision* of the event. 0 for none.

    `rows` holds whole revisions in order. The row's previous record may belong to the same transaction. etcd reads
    prev_kv at the revision below, and shows none for a put that creates its key.
    """
    record, previous, _, _ = rows[position]
    if previous & 1 and not record & 1:
        return 0
    while previous and previous >> MAIN_SHIFT == record >> MAIN_SHIFT:
        while rows[position][0] != previous:
            position -= 1
        previous = rows[position][1]
    return 0 if previous & 1 else previous


class DiskFull(Exception):
    """The file system has no room for a transaction. There may be room later."""


class HeldStill(Exception):
    """The file must not change now, because it is being copied."""


@contextmanager
def detect_full_disk(database: Path) -> Iterator[None]:
    """Turn SQLite's errors for lack of space into DiskFull."""
    try:
        yield
    except sqlite3.OperationalError as error:
        if not is_disk_full(error, database):
            raise
        raise DiskFull(f"no space for the database {database}") from error


def is_disk_full(error: sqlite3.OperationalError, database: Path) -> bool:
    """Whether an error means that the disk is full or its quota is used up.

    SQLite has its own code only for ENOSPC during a write. It reports EDQUOT, and ENOSPC when the -shm file grows, as
    I/O errors like those of a broken disk, and does not pass on errno. So this function asks the file system.
    """
    if error.sqlite_errorcode == sqlite3.SQLITE_FULL:
        return True
    is_of_disk = error.sqlite_errorcode & 0xFF in (sqlite3.SQLITE_IOERR, sqlite3.SQLITE_CANTOPEN)
    return is_of_disk and not has_room(database.parent)


@dataclass(slots=True)
class Marks:
    """The one row of `state`."""

    applied_index: int = 0
    applied_term: int = 0
    revision: int = 1
    scheduled_compact_revision: int = -1
    finished_compact_revision: int = -1


class Database:
    """The rows that wait to be written, and all reads of the writing connection."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.connection = schema.open_writer(path)
        try:
            self._begin_work()
        except BaseException:
            self.connection.close()
            raise

    def _begin_work(self) -> None:
        self.pending: list[Row] = []
        self.pending_bytes = 0
        self.commit_seconds = Buckets(0.001, 2, 14)
        self._inserted = 0  # number of rows of `pending` that are in the open transaction already
        self._changes: list[tuple[str, tuple[Any, ...]]] = []
        self._in_transaction = False
        self.commits = 0  # committed transactions
        self.rollbacks = 0  # transactions rolled back because the disk was full
        self.marks = Marks(*schema.marks(self.connection))
        self._written = self._marks()
        self._checkpointer = system.thread_pool(1, "checkpoint")
        self._checkpoint: Future[None] | None = None
        self._still = threading.Lock()  # held while the file must not change: by a checkpoint or by a copy
        self._copying: set[int] = set()  # threads in `held_still`; a set, because adding to it is atomic
        self._wal = threading.Lock()  # see `alone_in_wal`
        self._checkpoint_index = 0
        self._wal_bytes = 0
        self.size_bytes = 0
        self.size_in_use_bytes = 0
        self.durable_index = 0
        self.measure()
        self.start_checkpoint()  # the file's content may have been committed but not synced
        self.wait_for_checkpoint()
        if self.durable_index < self._checkpoint_index:  # no room for a checkpoint: the content stays in the WAL
            sync_wal(self.path)
            self.durable_index = self._checkpoint_index

    # --- writing -----------------------------------------------------------------------------------------------------

    def later(self, statement: str, *parameters: Any) -> None:
        """Add a change of another table to the next transaction."""
        self._changes.append((statement, parameters))

    @property
    def is_dirty(self) -> bool:
        """Whether a transaction would write anything."""
        return bool(self.pending or self._changes) or self._marks() != self._written

    @property
    def checkpoint_is_running(self) -> bool:
        """Whether a commit would have to wait for a checkpoint, either the loop's or the one that begins a copy."""
        return self._wal.locked() or (self._checkpoint is not None and not self._checkpoint.done())

    @contextmanager
    def alone_in_wal(self) -> Iterator[None]:
        """Hold this while writing to the WAL or running a checkpoint. It waits for any other thread that does so."""
        with self._wal:
            yield

    def insert_pending(self) -> None:
        """Put the pending rows into the open transaction, where this connection can read them. DiskFull as `commit`."""
        if self._inserted < len(self.pending):
            with self._rollback_if_full():
                self._insert()

    def _insert(self) -> None:
        self._begin()
        pending, execute = self.pending, self.connection.execute
        for start in range(self._inserted, len(pending), INSERT_ROWS):
            values: list[int | bytes] = []
            rows = pending[start : start + INSERT_ROWS]
            for record, previous, key, blob in rows:
                values += (record, previous, history_crc(record, previous, blob), key, blob)
            execute(_INSERTS[len(rows) - 1], values)
        self._inserted = len(self.pending)

    def commit(self) -> None:
        """Write everything up to the applied index as one transaction.

        DiskFull if there is no room. Everything is still pending then, except the changes of `run_many`.
        """
        started = system.clock.perf_counter()
        with self._rollback_if_full():
            written = self._write()
        if written:
            self.pending = []
            self._changes = []
            self._inserted = self.pending_bytes = 0
            self.measure()
            self.commit_seconds.add(system.clock.perf_counter() - started)

    def _write(self) -> bool:
        if self._inserted < len(self.pending):
            self._insert()
        marks = self._marks()
        if self._changes or marks != self._written:
            self._begin()
            execute = self.connection.execute
            for statement, parameters in self._changes:
                execute(statement, parameters)
            execute(_UPDATE_STATE, schema.checksummed(marks))
        if not self._in_transaction:
            return False
        with self.alone_in_wal():
            self.connection.execute("COMMIT")
        self.commits += 1
        self._in_transaction = False
        self._written = marks
        self._wal_bytes += self.pending_bytes + TRANSACTION_BYTES
        return True

    @contextmanager
    def _rollback_if_full(self) -> Iterator[None]:
        try:
            with detect_full_disk(self.path):
                yield
        except DiskFull:
            self._roll_back()
            raise

    def _roll_back(self) -> None:
        self.rollbacks += 1
        if self.connection.in_transaction:
            self.connection.execute("ROLLBACK")
        self._in_transaction = False
        self._inserted = 0
        self.marks.finished_compact_revision = self._written[4]

    def run_many(self, statement: str, rows: Iterable[tuple[Any, ...]]) -> None:
        """Execute a statement for every row now, as part of the next transaction. DiskFull as `commit`."""
        self._begin()
        with self._rollback_if_full():
            self.connection.executemany(statement, rows)

    def _begin(self) -> None:
        if not self._in_transaction:
            self.connection.execute("BEGIN IMMEDIATE")
            self._in_transaction = True

    def _marks(self) -> tuple[int, int, int, int, int]:
        marks = self.marks
        return (
            marks.applied_index,
            marks.applied_term,
            marks.revision,
            marks.scheduled_compact_revision,
            marks.finished_compact_revision,
        )

    def measure(self) -> None:
        """Update the size of the file and the size of its used part."""
        pages, free = self.connection.execute(_PAGES).fetchone()
        self.size_bytes = pages * schema.PAGE_BYTES
        self.size_in_use_bytes = (pages - free) * schema.PAGE_BYTES

    # --- checkpoints -------------------------------------------------------------------------------------------------

    @property
    def checkpoint_is_due(self) -> bool:
        """Whether the WAL is so large that a checkpoint should run."""
        return self._checkpoint is None and self._wal_bytes > CHECKPOINT_WAL_BYTES and not self._copying

    def note_written(self, size: int) -> None:
        """Count the bytes that a transaction adds to the WAL. The file's size does not show them, as a restarted WAL
        keeps it.
        """
        self._wal_bytes += size

    def hasten_checkpoint(self, wal_bytes_max: int) -> None:
        """Make a checkpoint due already if the WAL has grown by more than this."""
        if self._wal_bytes > wal_bytes_max:
            self._wal_bytes += CHECKPOINT_WAL_BYTES

    def start_checkpoint(self) -> None:
        """Begin to make the committed state durable. Do not commit until `checkpoint_is_running` is false."""
        assert self._checkpoint is None, "one checkpoint at a time"
        self._checkpoint_index = self._written[0]
        self._wal_bytes = 0
        self._checkpoint = self._checkpointer.submit(self._run_checkpoint)

    def finish_checkpoint(self) -> bool:
        """Record a finished checkpoint.

        False if there is none, or if it failed because the disk is full or a copy of the file had begun.
        """
        if self._checkpoint is None or not self._checkpoint.done():
            return False
        done, self._checkpoint = self._checkpoint, None
        try:
            done.result()
        except HeldStill:
            self._wal_bytes = CHECKPOINT_WAL_BYTES + 1  # retry as soon as the copy is finished
            return False
        except sqlite3.OperationalError as error:
            if not is_disk_full(error, self.path):
                raise
            return False
        self.durable_index = self._checkpoint_index
        return True

    def wait_for_checkpoint(self) -> None:
        """Block until the running checkpoint is done."""
        if self._checkpoint is not None:
            self._checkpoint.exception()
            self.finish_checkpoint()

    @property
    def is_held_still(self) -> bool:
        """Whether checkpoints have to wait because the file is being copied."""
        return bool(self._copying)

    def _run_checkpoint(self) -> None:
        if not self._still.acquire(blocking=False):  # no wait: commits wait for this, a copy takes long
            raise HeldStill
        try:
            with self.alone_in_wal():
                is_whole = checkpoint(self.path)
            if not is_whole:  # a running read keeps a part in the WAL, which SQLite did not sync
                sync_wal(self.path)
        finally:
            self._still.release()

    @contextmanager
    def held_still(self) -> Iterator[bool]:
        """Bring everything committed into the file and keep the file unchanged. For threads other than the loop's.

        This begins with a checkpoint, for which commits wait. After that they continue, because they only write to the
        WAL. Yields False if a running read keeps a part of the WAL out of the file.
        """
        self._copying.add(threading.get_ident())
        try:
            with self._still:
                with self.alone_in_wal():
                    is_whole = checkpoint(self.path)
                yield is_whole
        finally:
            self._copying.discard(threading.get_ident())

    # --- reading -----------------------------------------------------------------------------------------------------

    def blob(self, record: int) -> bytes | None:
        """The blob of a record in the database, None if compaction has deleted it."""
        row = self.connection.execute(_BLOB, (record,)).fetchone()
        if row is None:
            return None
        blob: bytes = row[0]
        if history_crc(record, row[2], blob) != row[1]:
            raise damaged(record)
        return blob

    def blobs(self, records: Iterable[int]) -> dict[int, bytes]:
        """The blobs of many records."""
        return read_blobs(self.connection, records)

    def close(self) -> None:
        """Close without a last transaction. Pending rows are replayed from the log after the next start."""
        try:
            self.wait_for_checkpoint()
            self._checkpointer.shutdown()
            if self._in_transaction and self.connection.in_transaction:
                self.connection.execute("ROLLBACK")
        finally:
            self.connection.close()


def read_blobs(connection: sqlite3.Connection, records: Iterable[int]) -> dict[int, bytes]:
    """Read blobs by record id in one statement, so that SQLite walks the list instead of Python."""
    blobs: dict[int, bytes] = {}
    for record, blob, crc, previous in connection.execute(_BLOBS, (f"[{','.join(map(str, records))}]",)):
        if history_crc(record, previous, blob) != crc:
            raise damaged(record)
        blobs[record] = blob
    return blobs


def read_in_order(connection: sqlite3.Connection, records: list[int], enough_bytes: int = sys.maxsize) -> list[bytes]:
    """Read the blobs of existing records, in the order of `records`. Stops early once they exceed `enough_bytes`."""
    blobs: list[bytes] = []
    with closing(connection.execute(_BLOBS, (str(records),))) as rows:
        for record, blob, crc, previous in rows:
            if history_crc(record, previous, blob) != crc:
                raise damaged(record)
            blobs.append(blob)
            enough_bytes -= len(blob)
            if enough_bytes < 0:
                assert record == records[len(blobs) - 1], "a record is visible and not there"
                return blobs
    assert len(blobs) == len(records), "a record is visible and not there"
    return blobs


def blob_bytes(connection: sqlite3.Connection, records: list[int]) -> int:
    """The size of the blobs of existing records, without reading them."""
    count, size_bytes = connection.execute(_BLOB_BYTES, (str(records),)).fetchone()
    assert count == len(records), "a record is visible and not there"
    return int(size_bytes or 0)


def checked(rows: Iterable[tuple[int, int, int, bytes, bytes]]) -> Iterator[Row]:
    """Rows of the table without their checksums. DamagedDatabase if a checksum does not match."""
    for record, previous, crc, key, blob in rows:
        if history_crc(record, previous, blob) != crc:
            raise damaged(record)
        yield record, previous, key, blob


def damaged(record: int) -> schema.DamagedDatabase:
    """The error for a record whose content is not what was written."""
    return schema.DamagedDatabase(f"the database is damaged: the value of record {record:x} is not what was written")


def checkpoint(path: Path) -> bool:
    """Take the WAL into the file and sync it. False if a running read still needs a part of the WAL.

    DamagedDatabase if SQLite reports more checkpointed frames than the WAL holds, which is a sign of the WAL-reset bug.
    """
    with closing(sqlite3.connect(path.absolute(), isolation_level=None)) as connection:
        connection.execute("PRAGMA synchronous = NORMAL")
        busy, frames, copied = connection.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchone()
    if copied > frames:
        raise schema.DamagedDatabase(
            f"the database {path} is damaged: SQLite took {copied} pages from a WAL of {frames} (its WAL-reset bug)"
        )
    return bool(not busy and frames == copied)


def sync_wal(path: Path) -> None:
    """Make the committed state durable in the WAL. SQLite synced everything older when it restarted the WAL."""
    wal = schema.wal_of(path)
    if wal.exists():
        descriptor = os.open(wal, os.O_RDONLY | os.O_CLOEXEC)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
    sync_directory(path.parent)
