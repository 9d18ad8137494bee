"""Connections for queries that may read the whole database, with a time limit."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from quorate.proto import explore_pb2 as explore
from quorate.storage.db import schema
from quorate.wire import system

STEPS: Final = 200_000  # of SQLite's virtual machine between two checks of the clock: a few milliseconds
TIME_MS_MAX: Final = 60_000


def deadline(time_ms: int) -> float:
    """The monotonic time at which a query has to end. 0 asks for the longest time."""
    return system.clock.monotonic() + min(time_ms or TIME_MS_MAX, TIME_MS_MAX) / 1000


@contextmanager
def time_limited(path: Path, answer: explore.Answer) -> Iterator[sqlite3.Connection]:
    """A reading connection for one answer. Statements run without Python's lock.

    If they take too long, or the disk has no room for sorting, the block ends and the answer is marked `interrupted`.
    """
    ends_at = deadline(TIME_MS_MAX)
    connection = schema.open_reader(path)
    try:
        connection.set_progress_handler(lambda: system.clock.monotonic() > ends_at, STEPS)
        yield connection
    except sqlite3.OperationalError as error:
        if error.sqlite_errorcode not in (sqlite3.SQLITE_INTERRUPT, sqlite3.SQLITE_FULL):
            raise
        answer.interrupted = True
    finally:
        connection.close()
