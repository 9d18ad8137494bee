"""Connections for queries that may read the whole database, with a time limit."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from quorate.storage import schema
from quorate.wire import system

STEPS: Final = 200_000  # of SQLite's virtual machine between two checks of the clock: a few milliseconds
TIME_MS_MAX: Final = 60_000


@contextmanager
def time_limited(path: Path, time_ms: int) -> Iterator[sqlite3.Connection]:
    """A reading connection whose statements raise SQLITE_INTERRUPT after the time limit. Statements run without
    Python's lock.
    """
    ends_at = system.clock.monotonic() + min(time_ms or TIME_MS_MAX, TIME_MS_MAX) / 1000
    connection = schema.open_reader(path)
    try:
        connection.set_progress_handler(lambda: system.clock.monotonic() > ends_at, STEPS)
        yield connection
    finally:
        connection.close()
