"""HashKV: a hash of everything visible from the compact revision up to a revision, as etcd computes it.

The hash is CRC-32C over the word "key" and then, in the order of revisions, the 17 bytes under which etcd stores a
record (18 for a tombstone) and the KeyValue. For a tombstone etcd hashes only the key. Of the records up to the compact
revision, only those count that are still visible at the requested revision, whether or not compaction has deleted the
others yet. So members agree while their compactions are at different slices. (If no key is alive, etcd includes the
remains of the compacted part. Members that compact at different times then differ.)
"""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from struct import Struct
from typing import Final

import google_crc32c

from quorate.node.buckets import Buckets
from quorate.storage.db import schema
from quorate.storage.db.records import KEY_TAG, bytes_field, key_value_of
from quorate.wire import system
from quorate.wire.messages import MAIN_SHIFT, SUBS_MAX

_RECORD_KEY: Final = Struct(">QcQ")
_ROWS: Final = "SELECT id, key, kv FROM history WHERE id < ? ORDER BY id"
_SUPERSEDED: Final = "SELECT prev FROM history WHERE id < ? AND prev > 0 AND prev < ?"
_ROWS_AT_ONCE: Final = 500


class Hashes:
    """Hashes the history in the database at `path`, and records the durations. For reader threads."""

    def __init__(self, path: Path) -> None:
        self.whole_seconds = Buckets(0.01, 2, 15)
        self.revision_seconds = Buckets(0.01, 2, 15)
        self._path = path

    def whole(self, revision: int) -> int:
        """The hash of all records up to `revision`."""
        return self._timed(revision, -1, self.whole_seconds)

    def up_to(self, revision: int, compact_revision: int) -> int:
        """HashKV at `revision`."""
        return self._timed(revision, compact_revision, self.revision_seconds)

    def _timed(self, revision: int, compact_revision: int, seconds: Buckets) -> int:
        began = system.clock.perf_counter()
        value = hash_kv(self._path, compact_revision, revision + 1 << MAIN_SHIFT)
        seconds.add(system.clock.perf_counter() - began)
        return value


def hash_kv(path: Path, compact_revision: int, end: int) -> int:
    """The hash of the records below the id `end`. It reads the whole table, so call it on a separate thread."""
    compacted = compact_revision + 1 << MAIN_SHIFT if compact_revision >= 0 else 0
    with closing(schema.open_reader(path)) as connection:
        connection.execute("BEGIN")  # both statements must see the same state
        superseded = {record for (record,) in connection.execute(_SUPERSEDED, (end, compacted))}
        crc = int(google_crc32c.extend(0, b"key"))
        rows = connection.execute(_ROWS, (end,))
        while piece := rows.fetchmany(_ROWS_AT_ONCE):
            crc = int(google_crc32c.extend(crc, _hashed(piece, superseded, compacted)))
        return crc


def _hashed(rows: list[tuple[int, bytes, bytes]], superseded: set[int], compacted: int) -> bytes:
    parts: list[bytes] = []
    for record, key, blob in rows:
        tombstone = record & 1
        if record < compacted and (record in superseded or tombstone):
            continue
        parts.append(_RECORD_KEY.pack(record >> MAIN_SHIFT, b"_", record >> 1 & SUBS_MAX - 1))
        parts += (b"t", bytes_field(KEY_TAG, key)) if tombstone else (key_value_of(blob),)
    return b"".join(parts)
