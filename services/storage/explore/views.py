"""The parts of all answers: their limits in size and time, the keys that a caller may see, and the moments of
changes.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, Literal, NamedTuple

from quorate.proto import explore_pb2 as explore
from quorate.storage.auth.permissions import IntervalSet
from quorate.storage.db import schema
from quorate.storage.mvcc.moments import Moment, Moments
from quorate.wire import errors, system
from quorate.wire.errors import CallFailed
from quorate.wire.ranges import OPEN_END, prefix_end

Interval = tuple[bytes, bytes | None]  # first key, first key beyond it or None
ANSWER_BYTES: Final = 1024 * 1024  # of keys and values; the item that exceeds them is the last one of an answer
STEPS: Final = 50_000  # of SQLite's virtual machine between two checks of the clock: about a millisecond
TIME_MS_MAX: Final = 60_000
QUICK_MS: Final = 5000  # for requests that api awaits as long as any read, which is 7 s by default

# A condition on the column `key`. One statement serves any number of intervals, at one lookup for each row.
VISIBLE: Final = "(SELECT beyond IS NULL OR key < beyond FROM visible WHERE first <= key ORDER BY first DESC LIMIT 1)"
_VISIBLE_TABLE: Final = "CREATE TEMP TABLE visible (first BLOB PRIMARY KEY, beyond BLOB) WITHOUT ROWID"


class AnswerRoom:
    """The number of items and bytes that still fit into an answer."""

    def __init__(self, wanted: int, items_max: int) -> None:
        """`wanted` is the request's limit, 0 for none."""
        self.items = min(wanted, items_max) if wanted > 0 else items_max
        self._bytes = ANSWER_BYTES

    @property
    def is_used_up(self) -> bool:
        return self.items <= 0 or self._bytes <= 0

    def use(self, size: int) -> None:
        """Count an item of this many bytes."""
        self.items -= 1
        self._bytes -= size


class ReadableView(NamedTuple):
    """The parts of an interval that a caller may read. `is_partial` tells whether some of the interval is hidden."""

    parts: list[Interval]
    is_partial: bool

    @classmethod
    def of(cls, readable: IntervalSet, begin: bytes, end: bytes | None) -> ReadableView:
        """The view of an interval. PERMISSION_DENIED if the caller may read nothing of it."""
        parts = readable.within(begin, end)
        if not parts:
            raise CallFailed(errors.PERMISSION_DENIED)
        return cls(parts, parts != [(begin, end)])


def end_of(prefix: bytes) -> bytes | None:
    """The first key after all keys with this prefix, None if there is none."""
    end = prefix_end(prefix)
    return None if end == OPEN_END else end


def fill_moment(version: explore.Version, moment: Moment) -> None:
    """Copy the moment of a change, if it was recorded. Who may read a key may see who changed it."""
    if moment.unix_s:
        version.unix_s, version.user, version.cause = moment.unix_s, moment.user.decode(), moment.cause


def moments_of(moments: Moments, readable: IntervalSet, request: explore.Moments) -> bytes:
    """The moments of changes that api has already shown to the caller. Only for keys that the caller may read."""
    found = explore.Answer()
    for change in request.changes:
        if readable.covers(change.key, b""):
            fill_moment(found.versions.add(revision=change.revision), moments.at(change.revision))
    return found.SerializeToString()


def deadline(time_ms: int) -> float:
    """The monotonic time at which a query has to end. 0 asks for the longest time."""
    return system.clock.monotonic() + min(time_ms or TIME_MS_MAX, TIME_MS_MAX) / 1000


@contextmanager
def time_limited(
    path: Path,
    answer: explore.Answer,
    visible: Iterable[tuple[bytes, bytes | None]] = (),
    time_ms: int = QUICK_MS,
    temp_store: Literal["DEFAULT", "MEMORY"] = "DEFAULT",
) -> Iterator[sqlite3.Connection]:
    """A reading connection for one answer, on which VISIBLE is true within `visible`. Statements run without Python's
    lock.

    If they take too long, or the disk has no room for sorting, the block ends and the answer is marked `interrupted`.
    """
    ends_at = deadline(time_ms)
    connection = schema.open_reader(path)
    try:
        if temp_store == "MEMORY":
            connection.execute("PRAGMA temp_store = MEMORY")
        connection.execute(_VISIBLE_TABLE)
        connection.executemany("INSERT INTO visible VALUES (?, ?)", visible)
        connection.set_progress_handler(lambda: system.clock.monotonic() > ends_at, STEPS)
        yield connection
    except sqlite3.OperationalError as error:
        if error.sqlite_errorcode not in (sqlite3.SQLITE_INTERRUPT, sqlite3.SQLITE_FULL):
            raise
        answer.interrupted = True
    finally:
        connection.close()
