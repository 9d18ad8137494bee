"""The differences between two revisions: one pass over the changes between them, grouped by key inside SQLite."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from quorate.proto import explore_pb2 as explore
from quorate.storage.auth.permissions import IntervalSet
from quorate.storage.db.database import read_blobs
from quorate.storage.explore.key_history import fill
from quorate.storage.explore.views import VISIBLE, AnswerRoom, ReadableView, end_of, fill_moment, time_limited
from quorate.storage.mvcc import moments
from quorate.storage.mvcc.kvstore import Store
from quorate.storage.reads.scans import DeferredAnswer
from quorate.wire import errors
from quorate.wire.errors import CallFailed
from quorate.wire.messages import MAIN_SHIFT

KEYS_MAX: Final = 1000  # keys in one answer
BYTES_MAX: Final = 8 * 1024 * 1024  # bytes of versions read for one answer

# For each changed key: its first and last record between the revisions, and the record before the first.
_CHANGED: Final = """
WITH changed AS (
    SELECT key, min(id) AS first, max(id) AS last FROM history
    WHERE id >= ? AND id < ? AND {where} GROUP BY key ORDER BY key LIMIT ?
)
SELECT c.key, h.prev, c.last FROM changed AS c JOIN history AS h ON h.id = c.first ORDER BY c.key
"""


class DifferencesRead:
    """One request. It is made on the main thread; `read` runs on a reader thread after everything was committed."""

    def __init__(self, store: Store, view: ReadableView, request: explore.Differences) -> None:
        self.revision = request.since
        self._path: Path = store.database.path
        self._request = request
        self._view = view
        self._last = request.until or store.revision
        self._answer = explore.Answer(
            revision=store.revision, compact_revision=store.compact_revision, partial=view.is_partial
        )

    def read(self) -> bytes:
        """The Answer. A key that was created and deleted in between does not differ."""
        request, answer = self._request, self._answer
        budget = AnswerRoom(request.limit, KEYS_MAX)
        bounds = (self.revision + 1 << MAIN_SHIFT, self._last + 1 << MAIN_SHIFT)
        size = 0
        with time_limited(self._path, answer, self._view.parts) as connection:
            moment_at = moments.lookup(connection)
            for key, before, after in connection.execute(_CHANGED.format(where=VISIBLE), (*bounds, budget.items + 1)):
                if budget.is_used_up or size > BYTES_MAX:
                    answer.next = key
                    break
                wanted = [record for record in (before, after) if record and not record & 1]
                if not wanted:
                    budget.use(0)
                    continue
                blobs = read_blobs(connection, wanted)
                size += sum(map(len, blobs.values()))
                difference = answer.differences.add(key=key)
                if before in blobs:
                    fill(difference.before, before, blobs[before], request.values)
                    fill_moment(difference.before, moment_at(difference.before.revision))
                if after in blobs:
                    fill(difference.after, after, blobs[after], request.values)
                else:
                    difference.after.revision, difference.after.deleted = after >> MAIN_SHIFT, True
                fill_moment(difference.after, moment_at(difference.after.revision))
                budget.use(len(key) + len(difference.before.value) + len(difference.after.value))
        return answer.SerializeToString()


def answer(store: Store, readable: IntervalSet, request: explore.Differences) -> DeferredAnswer:
    """The differences, read later. CallFailed if a revision is compacted or in the future."""
    first = request.since
    if first > store.revision or request.until > store.revision:
        raise CallFailed(errors.FUTURE_REV)
    if first < max(1, store.compact_revision):
        raise CallFailed(errors.COMPACTED)
    begin = max(request.key, request.start)
    end = end_of(request.key) if request.prefix else request.key + b"\0"
    return DeferredAnswer(DifferencesRead(store, ReadableView.of(readable, begin, end), request))
