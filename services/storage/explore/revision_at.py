"""The place of a second among the revisions: one pass over the recorded moments that compaction has left whole.

A bisection would be faster, but times come from several clocks and need not be in order. The pass finds the changes
on both sides of the second, and api decides whether they leave a single answer.
"""

from __future__ import annotations

import sqlite3
from typing import Final

from quorate.proto import explore_pb2 as explore
from quorate.storage.explore.views import time_limited
from quorate.storage.mvcc import moments
from quorate.storage.mvcc.kvstore import Store
from quorate.storage.reads.scans import DeferredAnswer
from quorate.wire.messages import MAIN_SHIFT

EMPTY_STORE: Final = 1  # the revision before all changes

_LAST_BEFORE: Final = """
SELECT revision FROM moment WHERE revision BETWEEN ? AND ? AND unix_s BETWEEN 1 AND ? ORDER BY revision DESC LIMIT 1
"""
_FIRST_AFTER: Final = (
    "SELECT revision FROM moment WHERE revision BETWEEN ? AND ? AND unix_s > ? ORDER BY revision LIMIT 1"
)
_FOLLOWING: Final = "SELECT min(revision) FROM moment WHERE revision > ?"
_HAS_RECORD: Final = "SELECT 1 FROM history WHERE id >= ? AND id < ? LIMIT 1"


class RevisionAtRead:
    """One request. It is made on the main thread; `read` runs on a reader thread after everything was committed."""

    def __init__(self, store: Store, request: explore.RevisionAt) -> None:
        self.revision = max(EMPTY_STORE, store.compact_revision)
        self._path = store.database.path
        self._unix_s = request.unix_s
        self._answer = explore.Answer(revision=store.revision, compact_revision=store.compact_revision)

    def read(self) -> bytes:
        """The Answer, with its `neighbours`."""
        found = self._answer.neighbours
        found.before = EMPTY_STORE if self.revision == EMPTY_STORE else 0
        found.after = self._answer.revision + 1
        with time_limited(self._path, self._answer) as connection:
            if moments.is_there(connection):
                self._narrow(connection, found)
        return self._answer.SerializeToString()

    def _narrow(self, connection: sqlite3.Connection, found: explore.Neighbours) -> None:
        moment_at, newest = moments.lookup(connection), self._answer.revision
        # A row stays as long as one of its records. So without a record, the row at a revision may be an older one.
        records = (self.revision << MAIN_SHIFT, self.revision + 1 << MAIN_SHIFT)
        has_row = connection.execute(_HAS_RECORD, records).fetchone()
        bounds = (moment_at(self.revision).revision if has_row else self.revision, newest, self._unix_s)
        for (revision,) in connection.execute(_LAST_BEFORE, bounds).fetchall():
            (following,) = connection.execute(_FOLLOWING, (moment_at(revision).revision,)).fetchone()
            found.before = min(following - 1, newest) if following else newest
        for (revision,) in connection.execute(_FIRST_AFTER, bounds).fetchall():
            found.after, found.after_unix_s = max(revision, self.revision), moment_at(revision).unix_s


def answer(store: Store, request: explore.RevisionAt) -> DeferredAnswer:
    """The changes around a second, read later. They name no key, so every user may ask."""
    return DeferredAnswer(RevisionAtRead(store, request))
