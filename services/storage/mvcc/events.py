"""The events for watch: one EVENTS message for each applied batch, and history for watchers that catch up.

History is the changes of an interval from a revision on, in whole revisions. The cost depends on the size of the
result. For a few keys, the reader walks back from their newest records. For an interval of many keys, it scans the
records in question once, in windows, so that a complete catch-up reads the table once. Both happen on a reader thread,
and compaction waits for them.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing
from itertools import islice
from typing import Final

from quorate.storage.db import schema
from quorate.storage.db.database import Row, checked, read_blobs, replaced
from quorate.storage.db.records import frame_bytes, key_value_of
from quorate.storage.mvcc.kvstore import Store
from quorate.wire.messages import EVENT, EVENTS, MAIN_SHIFT
from quorate.wire.ranges import OPEN_END
from quorate.wire.varints import varint
from quorate.wire.watching import HistoryRead, pack_history, pack_history_compacted

WALKED_KEYS_MAX: Final = 16  # an interval with more keys is scanned
WALKED_RECORDS_MAX: Final = 2000  # a key with more records, one that changes all the time, is scanned for
SCAN_REVISIONS: Final = 20_000  # in one window
SCAN_WINDOWS_MAX: Final = 10  # windows for one answer when little matches: a few hundred milliseconds at most

_WALK: Final = """
WITH RECURSIVE walk (id, prev) AS (
    SELECT id, prev FROM history WHERE id = ?1
    UNION ALL
    SELECT h.id, h.prev FROM walk AS w JOIN history AS h ON h.id = w.prev WHERE w.prev >= ?2
)
SELECT id FROM walk WHERE id >= ?2 LIMIT ?3
"""
_ROWS: Final = (
    "SELECT h.id, h.prev, h.crc, h.key, h.kv FROM json_each(?) AS wanted CROSS JOIN history AS h ON h.id = wanted.value"
)
_SCAN: Final = "SELECT id, prev, crc, key, kv FROM history WHERE id >= ? AND id < ?"
SHORT_KEY_BYTES_MAX: Final = 127  # the length of such a key is a varint of one byte
SHORT_KEY_START: Final = 2  # in its KeyValue: after the tag and that byte


class EventRead:
    """One request for history. It is made on the main thread. If it `needs_reader`, `read` runs on a reader thread
    after everything was committed.
    """

    def __init__(self, store: Store, request: HistoryRead) -> None:
        self.revision = max(0, request.first_revision)  # compaction must not go beyond this revision
        self._request = request
        self._path = store.database.path
        self._compact_revision = store.compact_revision
        self._last = min(request.last_revision, store.revision)
        self._newest = _newest_records(store, request.key, request.range_end)

    @property
    def needs_reader(self) -> bool:
        """Whether `read` uses the database. Most watchers that begin in the past have missed nothing, as the index
        shows.
        """
        first = self._request.first_revision
        is_unchanged = self._newest is not None and max(self._newest, default=0) < first << MAIN_SHIFT
        return self._compact_revision <= first <= self._last and not is_unchanged

    def read(self) -> bytes:
        """The body of HISTORY."""
        request = self._request
        if request.first_revision < self._compact_revision:
            return pack_history_compacted(request.request_id, self._compact_revision)
        if not self.needs_reader:
            return pack_history(request.request_id, self._last, [])
        with closing(schema.open_reader(self._path)) as connection:
            rows, complete = self._rows(connection)
            return pack_history(request.request_id, complete, _events(connection, rows, request, self._kept_from))

    @property
    def _kept_from(self) -> int:
        """From this record id on, the previous record of a key is not compacted."""
        return self._compact_revision + 1 << MAIN_SHIFT

    def _rows(self, connection: sqlite3.Connection) -> tuple[list[Row], int]:
        """The matching rows, and the revision up to which they are complete."""
        request = self._request
        if self._newest is not None:
            low, high = request.first_revision << MAIN_SHIFT, self._last + 1 << MAIN_SHIFT
            records = _walked(connection, self._newest, low)
            if records is not None:
                wanted = sorted(record for record in records if record < high)
                rows, cut = _whole_revisions(_read_rows(connection, wanted), request)
                return rows, cut or self._last
        return self._scan(connection)

    def _scan(self, connection: sqlite3.Connection) -> tuple[list[Row], int]:
        request = self._request
        statement, keys = _SCAN, [request.key]
        if not request.range_end:
            statement += " AND key = ?"
        else:
            statement += " AND key >= ?"
            if request.range_end != OPEN_END:
                statement += " AND key < ?"
                keys.append(request.range_end)
        start = request.first_revision
        for _ in range(SCAN_WINDOWS_MAX):
            end = min(start + SCAN_REVISIONS, self._last + 1)
            found = connection.execute(f"{statement} ORDER BY id", (start << MAIN_SHIFT, end << MAIN_SHIFT, *keys))
            rows, cut = _whole_revisions(checked(found), request)
            found.close()
            if rows or end > self._last:
                return rows, cut or end - 1
            start = end
        return [], start - 1


def _newest_records(store: Store, key: bytes, range_end: bytes) -> list[int] | None:
    """The newest records of the interval's keys, None if it has too many keys."""
    index = store.index
    if not range_end:
        record = index.newest.get(key, 0)
        return [record] if record else []
    if store.count(key, range_end) + index.dead_span(key, range_end) > WALKED_KEYS_MAX:
        return None
    keys = [*index.live_keys(key, range_end), *index.dead_keys(key, range_end)]
    return [index.newest[each] for each in keys]


def _walked(connection: sqlite3.Connection, newest: list[int], low: int) -> list[int] | None:
    """The records of some keys from the id `low` on, None if there are too many."""
    records: list[int] = []
    for record in newest:
        if record >= low:
            found = connection.execute(_WALK, (record, low, WALKED_RECORDS_MAX + 1)).fetchall()
            records += (each for (each,) in found)
            if len(records) > WALKED_RECORDS_MAX:
                return None
    return records


def _read_rows(connection: sqlite3.Connection, records: list[int]) -> Iterator[Row]:
    for start in range(0, len(records), 100):
        piece = records[start : start + 100]
        found = connection.execute(_ROWS, (f"[{','.join(map(str, piece))}]",)).fetchall()
        yield from checked(sorted(found))


def _whole_revisions(rows: Iterable[Row], request: HistoryRead) -> tuple[list[Row], int]:
    """The first rows within the request's limits, and the revision after which they were cut (0 if they were not)."""
    taken: list[Row] = []
    main = revisions = size = 0
    for row in rows:
        if row[0] >> MAIN_SHIFT != main:
            if revisions == request.revisions_max or size > request.bytes_max:
                return taken, main
            main = row[0] >> MAIN_SHIFT
            revisions += 1
        size += len(row[3])
        taken.append(row)
    return taken, 0


def _events(connection: sqlite3.Connection, rows: list[Row], request: HistoryRead, kept_from: int) -> list[bytes]:
    before: dict[int, bytes] = {}
    shown = [0] * len(rows)
    if request.with_previous:
        shown = [replaced(rows, position) for position in range(len(rows))]
        wanted = (record for row, record in zip(rows, shown, strict=True) if record and row[0] >= kept_from)
        while piece := list(islice(wanted, 1000)):
            before |= read_blobs(connection, piece)
    events: list[bytes] = []
    for (record, _, key, blob), previous in zip(rows, shown, strict=True):
        old = before.get(previous)
        events.append(b"".join(event_parts(record, key, blob, key_value_of(old) if old else b"")))
    return events


def pack_events(store: Store, rows: list[Row], before: int, after: int, with_previous: bool) -> list[bytes]:
    """The parts of an EVENTS message for the rows made between two revisions."""
    parts = [EVENTS.pack(before, after, len(rows))]
    if with_previous:
        for (record, _, key, blob), previous in zip(rows, store.previous_blobs(rows), strict=True):
            parts += event_parts(record, key, blob, key_value_of(previous) if previous else b"")
        return parts
    pack = EVENT.pack
    for record, _, key, blob in rows:
        start = frame_bytes(len(blob))
        key_bytes = len(key)
        key_start = SHORT_KEY_START if key_bytes <= SHORT_KEY_BYTES_MAX else _key_start(key_bytes)
        parts.append(pack(record, key_bytes, len(blob) - start, 0, key_start) + blob[start:])
    return parts


def event_parts(record: int, key: bytes, blob: bytes, previous: bytes) -> tuple[bytes, bytes, bytes]:
    """One event: its header, its KeyValue and the KeyValue before it."""
    key_value = key_value_of(blob)
    key_bytes = len(key)
    key_start = SHORT_KEY_START if key_bytes <= SHORT_KEY_BYTES_MAX else _key_start(key_bytes)
    return EVENT.pack(record, key_bytes, len(key_value), len(previous), key_start), key_value, previous


def _key_start(key_bytes: int) -> int:
    """Position of the key in its KeyValue, if the key is long: after the tag and the length."""
    return 1 + len(varint(key_bytes))
