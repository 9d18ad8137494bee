"""Every version of one key that compaction has kept, newest first: a walk from each record to the previous one."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from quorate.proto import explore_pb2 as explore
from quorate.storage.auth.permissions import IntervalSet
from quorate.storage.db.database import checked
from quorate.storage.db.records import parsed
from quorate.storage.explore.views import AnswerRoom, ReadableView, fill_moment, time_limited
from quorate.storage.mvcc import moments
from quorate.storage.mvcc.kvstore import Store
from quorate.storage.reads.scans import DeferredAnswer
from quorate.wire.messages import MAIN_SHIFT

VERSIONS_MAX: Final = 1000
BYTES_MAX: Final = 8 * 1024 * 1024  # bytes of versions read for one answer

_WALK: Final = """
WITH RECURSIVE walk (id, prev) AS (
    SELECT id, prev FROM history WHERE id = ?1
    UNION ALL
    SELECT h.id, h.prev FROM walk AS w JOIN history AS h ON h.id = w.prev
)
SELECT h.id, h.prev, h.crc, h.key, h.kv FROM walk AS w CROSS JOIN history AS h ON h.id = w.id WHERE h.id < ?2
"""
_CHANGES: Final = "SELECT count(*) FROM history WHERE id >= ? AND id < ?"


class KeyHistoryRead:
    """One request. It is made on the main thread; `read` runs on a reader thread after everything was committed."""

    def __init__(self, store: Store, request: explore.History) -> None:
        self.revision = max(0, store.compact_revision)
        self._path: Path = store.database.path
        self._request = request
        self._newest = store.index.newest.get(request.key, 0)
        self._answer = explore.Answer(revision=store.revision, compact_revision=store.compact_revision)

    def read(self) -> bytes:
        """The Answer."""
        request, answer = self._request, self._answer
        budget = AnswerRoom(request.limit, VERSIONS_MAX)
        below = request.below if 0 < request.below <= answer.revision else answer.revision + 1
        size = 0
        with time_limited(self._path, answer) as connection:
            moment_at = moments.lookup(connection)
            rows = connection.execute(_WALK, (self._newest, below << MAIN_SHIFT))
            for record, _, _, blob in checked(rows):
                if budget.is_used_up or size > BYTES_MAX:
                    answer.next = b"%d" % answer.versions[-1].revision
                    break
                size += len(blob)
                version = answer.versions.add()
                fill(version, record, blob, request.values)
                budget.use(len(version.value))
                fill_moment(version, moment_at(version.revision))
                main = record >> MAIN_SHIFT << MAIN_SHIFT
                (version.changes,) = connection.execute(_CHANGES, (main, main + (1 << MAIN_SHIFT))).fetchone()
            rows.close()
        return answer.SerializeToString()


def fill(version: explore.Version, record: int, blob: bytes, with_value: bool) -> None:
    """Copy the fields of one record."""
    pair = parsed(blob)
    version.revision = record >> MAIN_SHIFT
    version.deleted = bool(record & 1)
    version.create_revision = pair.create_revision
    version.version = pair.version
    version.lease = pair.lease
    version.size = len(pair.value)
    if with_value:
        version.value = pair.value


def answer(store: Store, readable: IntervalSet, request: explore.History) -> DeferredAnswer:
    """The history of a key. Only for keys that the caller may read."""
    ReadableView.of(readable, request.key, request.key + b"\0")
    return DeferredAnswer(KeyHistoryRead(store, request))
