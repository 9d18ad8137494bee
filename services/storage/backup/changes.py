"""Reads the changes of a running member's database from another process, as edits of the buckets of `etcd_writer`.

Nothing here writes or runs a checkpoint, and a transaction reads at most `SLICE_BYTES` of history. So storage notices
no more of it than of one of its own readers.

The *digest* of a revision is the sum of the CRC-32C of all KeyValues that are alive at it. It follows from the previous
digest and the new records alone, and every member computes the same one whatever it has compacted. So a member can
check whether another member's position lies in its own history.
"""

from __future__ import annotations

import sqlite3
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext
from itertools import chain
from operator import itemgetter
from pathlib import Path
from typing import Final, NamedTuple

import google_crc32c

from quorate.storage.backup import etcd_writer, moments_backup, v2_backup
from quorate.storage.backup.etcd_writer import LEASE_ROWS, REVISION, TOMBSTONE
from quorate.storage.db import schema
from quorate.storage.db.database import damaged
from quorate.storage.db.records import KEY_TAG, bytes_field, key_of, key_value_of
from quorate.storage.db.schema import history_crc
from quorate.storage.v2 import tables as v2_tables
from quorate.wire.messages import MAIN_SHIFT, SUBS_MAX

SLICE_BYTES: Final = 2 << 20  # of history in one transaction, in whole revisions: about ten milliseconds
SCAN_ROWS: Final = 5000  # in one transaction of `position_at`
ROW_BYTES: Final = 100  # counted for a record besides its KeyValue

KEYS: Final = b"key"
MOMENTS: Final = moments_backup.NAME
LEASES: Final = b"lease"
META: Final = b"meta"
COMPACTED: Final = b"scheduledCompactRev"
TABLES: Final = (LEASES, b"auth", b"authUsers", b"authRoles", v2_backup.NAME)  # buckets without a history
EVERYTHING: Final = b""  # as the key of a deletion: empties the bucket

_RECORDS: Final = """
SELECT h.id, h.prev, h.crc, h.kv, p.prev, p.crc FROM history AS h LEFT JOIN history AS p ON p.id = h.prev
WHERE h.id >= ? ORDER BY h.id
"""
_BACKWARDS: Final = "SELECT id, prev, crc FROM history WHERE id < ? ORDER BY id DESC LIMIT ?"
_SUM_OF_LEASES: Final = "SELECT count(*), sum(crc) FROM lease"
_SUM_OF_USERS: Final = "SELECT count(*), sum(crc) FROM auth WHERE kind != 'token'"

Edit = tuple[bytes, bytes, bytes | None]  # bucket, key, and value or None for a deletion
Content = dict[bytes, dict[bytes, bytes]]  # keys and values by bucket
Transaction = Callable[[], AbstractContextManager[sqlite3.Connection]]


class Unreadable(Exception):
    """The database is missing, busy, damaged or just being replaced. Storage deals with that; try again later."""


class ChangesCompacted(Exception):
    """Compaction has passed the revision, so the changes after it may be incomplete."""


class Watermarks(NamedTuple):
    """How far a database has come."""

    applied_index: int
    revision: int
    compact_revision: int


class HistoryPosition(NamedTuple):
    """A place in the history of a cluster."""

    applied_index: int
    revision: int
    digest: int
    record: int  # id of the newest record, 0 for none
    checksum: int  # CRC-32C of this record


class RevisionTime(NamedTuple):
    """The database had this revision at this time."""

    time_ms: int
    revision: int


class ChangeStep(NamedTuple):
    """The edits that lead to the state at a time. Only a whole step brings the `TABLES` and `META` up to date."""

    time_ms: int
    revision: int
    is_whole: bool
    edits: list[Edit]


class _Sums(NamedTuple):
    """For each part of the `TABLES`, a cheap value that changes with it. None before the first read."""

    leases: object = None
    users: object = None
    v2: object = None


class ChangeSource:
    """The database of a running member, for one thread. The file may be replaced at any time."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._connection: sqlite3.Connection | None = None
        self._file = (0, 0)  # device and inode of the connection's file

    @contextmanager
    def transaction(self) -> Iterator[sqlite3.Connection]:
        """One consistent state during the block. Errors of the database become Unreadable."""
        try:
            connection = self._begin()
            try:
                yield connection
            finally:
                if connection is self._connection:
                    connection.rollback()
        except (schema.DamagedDatabase, *schema.READING_FAILED) as error:
            self.close()
            raise Unreadable(f"cannot read the member's database: {error}") from error

    def detach(self) -> sqlite3.Connection:
        """Keep the current transaction open after its block. The caller closes the connection."""
        connection, self._connection = self._connection, None
        assert connection is not None
        return connection

    def marks(self) -> Watermarks:
        with self.transaction() as connection:
            return marks_of(connection)

    def close(self) -> None:
        if self._connection is not None:
            self.detach().close()

    def _begin(self) -> sqlite3.Connection:
        if (file := self._identity()) != self._file:
            self.close()
        if self._connection is None:
            self._connection, self._file = schema.open_reader(self.path), file
        self._connection.execute("BEGIN")
        schema.marks(self._connection)  # the transaction begins with the first read
        if self._identity() != file:  # the connection may have the old file and the WAL of the new one
            raise sqlite3.OperationalError("it was replaced")
        return self._connection

    def _identity(self) -> tuple[int, int]:
        try:
            found = self.path.stat()
        except OSError as error:
            raise sqlite3.OperationalError(error.strerror) from error
        return found.st_dev, found.st_ino


def marks_of(connection: sqlite3.Connection) -> Watermarks:
    applied_index, _, revision, compact_revision, _ = schema.marks(connection)
    return Watermarks(applied_index, revision, compact_revision)


def position_at(transaction: Transaction, applied_index: int, revision: int) -> HistoryPosition:
    """Compute a position from all records up to it. ChangesCompacted if compaction passes the revision meanwhile."""

    @contextmanager
    def checked() -> Iterator[sqlite3.Connection]:
        with transaction() as connection:
            marks = marks_of(connection)
            if not marks.compact_revision <= revision <= marks.revision:
                raise ChangesCompacted
            yield connection

    return HistoryPosition(applied_index, revision, *_scan(checked, revision))


def digest_of(path: Path, revision: int) -> tuple[int, int]:
    """The newest revision of a database in which no compaction has deleted anything after `revision`, and the digest
    of that revision.
    """
    with closing(schema.open_reader(path)) as connection:
        return marks_of(connection).revision, _scan(lambda: nullcontext(connection), revision)[0]


def contradicts(connection: sqlite3.Connection, position: HistoryPosition) -> bool:
    """Whether a database that has reached the position's revision has another newest record there. Reads one row."""
    for row in connection.execute(_BACKWARDS, (position.revision + 1 << MAIN_SHIFT, 1)).fetchall():
        if row[0] == position.record:
            return _checksum(*row) != position.checksum
    return marks_of(connection).compact_revision <= position.record >> MAIN_SHIFT and position.record != 0


def tables_of(connection: sqlite3.Connection) -> Content:
    """The content of the `TABLES`."""
    return {LEASES: etcd_writer.leases(connection.execute(LEASE_ROWS))} | etcd_writer.auth(connection) | _v2(connection)


class Follower:
    """Turns the changes after a position into steps. Its first whole step replaces the `TABLES`."""

    def __init__(self, position: HistoryPosition) -> None:
        self.position = position
        self._compact_revision = -1
        self._sums = _Sums()
        self._lease_rows: set[tuple[int, ...]] = set()
        self._hashes: dict[bytes, dict[bytes, int]] = {}  # of the other values, by bucket and key

    def read(self, connection: sqlite3.Connection, timestamps: Sequence[RevisionTime], now_ms: int) -> list[ChangeStep]:
        """The next steps, one for each later timestamp; none if nothing has changed. The last one is whole unless there
        is more to read. After an exception nothing counts as read.
        """
        marks, before = marks_of(connection), self.position
        if marks.applied_index < before.applied_index or marks.revision < before.revision:
            raise Unreadable("the member's database is being rebuilt")
        if marks.compact_revision > before.revision:
            raise ChangesCompacted
        records, position = _records_after(connection, before, marks.revision)
        moments = moments_backup.between(connection, before.revision, position.revision)
        edits = [(revision, (MOMENTS, key, value)) for revision, key, value in moments]
        steps = _steps(sorted([*edits, *records], key=itemgetter(0)) if edits else records, timestamps, now_ms)
        if position.revision == marks.revision:
            position = position._replace(applied_index=marks.applied_index)
            table_edits = self._table_edits(connection, marks)
            if steps or table_edits:
                steps.append(ChangeStep(now_ms, position.revision, True, table_edits))
        self.position = position
        return steps

    def _table_edits(self, connection: sqlite3.Connection, marks: Watermarks) -> list[Edit]:
        """Reads only the parts whose sums have changed. All reads come before the first change of this object."""
        before, sums = self._sums, _sums(connection)
        rows = set(connection.execute(LEASE_ROWS)) if sums.leases != before.leases else None
        granted = {} if rows is None else etcd_writer.leases(rows - self._lease_rows)
        changed = etcd_writer.auth(connection) if sums.users != before.users else {}
        changed |= _v2(connection) if sums.v2 != before.v2 else {}
        edits: list[Edit] = [(name, EVERYTHING, None) for name in TABLES if before.leases is None]
        if rows is not None:
            edits += [(LEASES, etcd_writer.lease_key(lease), None) for lease, *_ in self._lease_rows - rows]
            edits += [(LEASES, key, value) for key, value in granted.items()]
            self._lease_rows = rows
        for name, content in changed.items():
            old = self._hashes.get(name, {})
            new = self._hashes[name] = {key: hash(value) for key, value in content.items()}
            edits += [(name, key, None) for key in old.keys() - new.keys()]
            edits += [(name, key, content[key]) for key, _ in new.items() - old.items()]
        if marks.compact_revision != self._compact_revision:
            edits.append((META, COMPACTED, REVISION.pack(marks.compact_revision, b"_", 0)))
        self._sums, self._compact_revision = sums, marks.compact_revision
        return edits


def _scan(transaction: Transaction, revision: int) -> tuple[int, int, int]:
    """The digest of a revision, and id and checksum of its newest record.

    Compaction may run between two transactions. It deletes a record no earlier than the one that it superseded, so a
    scan from the newest record down never mistakes a superseded record for a live one.
    """
    superseded: set[int] = set()
    digest, newest, end = 0, (0, 0), revision + 1 << MAIN_SHIFT
    while True:
        with transaction() as connection:
            rows = connection.execute(_BACKWARDS, (end, SCAN_ROWS)).fetchall()
        if not rows:
            return digest, *newest
        if not newest[0]:
            newest = rows[0][0], _checksum(*rows[0])
        for end, previous, crc in rows:
            if end in superseded:
                superseded.remove(end)
            elif not end & 1:
                digest += _checksum(end, previous, crc)
            superseded.add(previous)


def _records_after(
    connection: sqlite3.Connection, position: HistoryPosition, newest: int
) -> tuple[list[tuple[int, Edit]], HistoryPosition]:
    """A slice of records, each with its revision, and the position after them."""
    applied_index, revision, digest, last, checksum = position
    records: list[tuple[int, Edit]] = []
    room = SLICE_BYTES
    rows = connection.execute(_RECORDS, (revision + 1 << MAIN_SHIFT,))
    for record, previous, crc, blob, earlier, previous_crc in rows:
        main = record >> MAIN_SHIFT
        if main != revision:
            if room <= 0:
                break
            revision += 1
        last, checksum = record, google_crc32c.value(blob)
        if main != revision or checksum != _checksum(record, previous, crc):
            raise damaged(record)
        key = REVISION.pack(revision, b"_", record >> 1 & SUBS_MAX - 1)
        if record & 1:
            records.append((revision, (KEYS, key + TOMBSTONE, bytes_field(KEY_TAG, key_of(blob)))))
        else:
            records.append((revision, (KEYS, key, key_value_of(blob))))
            digest += checksum
        if previous and not previous & 1:
            if previous_crc is None:
                raise damaged(previous)
            digest -= _checksum(previous, earlier, previous_crc)
        room -= len(blob) + ROW_BYTES
    else:
        if revision != newest:
            raise damaged(revision + 1 << MAIN_SHIFT)
    rows.close()
    return records, HistoryPosition(applied_index, revision, digest, last, checksum)


def _steps(edits: list[tuple[int, Edit]], timestamps: Sequence[RevisionTime], now_ms: int) -> list[ChangeStep]:
    """Group edits by the first timestamp that included their revision."""
    steps: list[ChangeStep] = []
    start = 0
    for time_ms, revision in chain(timestamps, [RevisionTime(now_ms, schema.REVISION_MAX)]):
        end = bisect_right(edits, revision, start, key=itemgetter(0))
        if end > start:
            steps.append(
                ChangeStep(min(time_ms, now_ms), edits[end - 1][0], False, [edit for _, edit in edits[start:end]])
            )
        if (start := end) == len(edits):
            break
    return steps


def _checksum(record: int, previous: int, crc: int) -> int:
    """The CRC-32C of a record's blob. Its seal also covers `previous`, which depends on the member's compactions."""
    return crc ^ history_crc(record, previous, b"")


def _sums(connection: sqlite3.Connection) -> _Sums:
    v2 = connection.execute("SELECT crc FROM v2_state").fetchall() if v2_tables.are_used(connection) else []
    return _Sums(connection.execute(_SUM_OF_LEASES).fetchall(), connection.execute(_SUM_OF_USERS).fetchall(), v2)


def _v2(connection: sqlite3.Connection) -> Content:
    return {v2_backup.NAME: dict(v2_backup.items(connection)) if v2_tables.are_used(connection) else {}}
