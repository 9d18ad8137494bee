"""Connections for queries that may read the whole database: with a time limit, and a table of the visible keys."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, Literal

from quorate.proto import explore_pb2 as explore
from quorate.storage.db import schema
from quorate.wire import system

STEPS: Final = 50_000  # of SQLite's virtual machine between two checks of the clock: about a millisecond
TIME_MS_MAX: Final = 60_000
QUICK_MS: Final = 5000  # for requests that api awaits as long as any read, which is 7 s by default

# A condition on the column `key`. One statement serves any number of intervals, at one lookup for each row.
VISIBLE: Final = "(SELECT beyond IS NULL OR key < beyond FROM visible WHERE first <= key ORDER BY first DESC LIMIT 1)"
_VISIBLE_TABLE: Final = "CREATE TEMP TABLE visible (first BLOB PRIMARY KEY, beyond BLOB) WITHOUT ROWID"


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
