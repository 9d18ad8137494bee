"""Reads the whole database once after each start, in the background, to find damage in data that nobody requests.

SQLite checks the structure of its pages. This module checks their content: each record against its checksum, and the
columns of a row against the content of its record. The thread pauses after every few rows, so that the loop can run.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from pathlib import Path
from typing import Final

from quorate.storage.db import schema
from quorate.storage.db.records import MOD_TAG, frame_bytes
from quorate.storage.db.schema import DamagedDatabase
from quorate.wire import system
from quorate.wire.messages import MAIN_SHIFT
from quorate.wire.varints import read_varint

ROWS_AT_ONCE: Final = 128
PAUSE_S: Final = 0.002
INSTRUCTIONS: Final = 100_000  # of SQLite's virtual machine between two checks whether to stop
_ROWS: Final = "SELECT id, prev, crc, key, kv FROM history WHERE id > ? ORDER BY id LIMIT ?"
_STRAY: Final = """
SELECT h.id FROM history AS h LEFT JOIN history AS p ON p.id = h.prev
WHERE h.prev != 0 AND (p.key != h.key OR h.prev >= h.id OR p.id IS NULL AND h.prev >= ?) LIMIT 1
"""


def verify(
    path: Path, is_stopping: Callable[[], bool] = lambda: False, pause: Callable[[], object] = lambda: None
) -> None:
    """Read everything, or until `is_stopping`, with a `pause` after every few rows.

    DamagedDatabase if the content is not what was written. sqlite3.OperationalError if it cannot be read now.
    """
    connection = schema.open_reader(path)
    try:
        connection.set_progress_handler(is_stopping, INSTRUCTIONS)
        schema.check_pages(connection, path)
        _verify_records(connection, is_stopping, pause)
        connection.execute("BEGIN")  # a stable view while compaction continues
        kept_from = schema.marks(connection)[3] + 1 << MAIN_SHIFT  # no record above the compact revision is deleted
        stray = connection.execute(_STRAY, (kept_from,)).fetchone()
        connection.execute("COMMIT")
        if stray is not None:
            raise DamagedDatabase(f"the database is damaged: record {stray[0]:x} does not follow one of its key")
    except schema.READING_FAILED as error:
        if not is_stopping():
            if not schema.means_damage(error):
                raise
            raise DamagedDatabase(f"the database {path} cannot be read: {error}") from error
    finally:
        connection.close()


def _verify_records(
    connection: sqlite3.Connection, is_stopping: Callable[[], bool], pause: Callable[[], object]
) -> None:
    last = -1
    while not is_stopping():
        rows = connection.execute(_ROWS, (last, ROWS_AT_ONCE)).fetchall()
        for record, previous, crc, key, blob in rows:
            if schema.history_crc(record, previous, blob) != crc or previous >= record or not _is_of(record, key, blob):
                raise DamagedDatabase(f"the database is damaged: record {record:x} is not what was written")
        if not rows:
            return
        last = rows[-1][0]
        pause()


def _is_of(record: int, key: bytes, blob: bytes) -> bool:
    """Whether the blob has this key and this revision."""
    try:
        return _has_key_and_revision(blob, record, key)
    except IndexError:
        return False


def _has_key_and_revision(blob: bytes, record: int, key: bytes) -> bool:
    start = frame_bytes(len(blob))
    length, position = read_varint(blob, start + 1)
    if blob[position : position + length] != key:
        return False
    position += length
    is_tombstone = blob[position : position + 1] == MOD_TAG
    if not is_tombstone:
        position = read_varint(blob, position + 1)[1]  # create_revision
    return is_tombstone == bool(record & 1) and read_varint(blob, position + 1)[0] == record >> MAIN_SHIFT


class Scrub:
    """Runs `verify` on its own thread.

    `fault` is the error that ended it early: DamagedDatabase or a bug. A bug must not look like a sound database.
    """

    def __init__(self, path: Path) -> None:
        self.fault: Exception | None = None
        self.is_over = False  # everything was read and is undamaged
        self._path = path
        self._is_stopping = system.threads.Event()
        self._thread = system.threads.Thread(target=self._run, name="scrub", daemon=True)
        self._thread.start()

    def _run(self) -> None:
        try:
            verify(self._path, self._is_stopping.is_set, lambda: self._is_stopping.wait(PAUSE_S))
        except sqlite3.OperationalError:
            return  # a lack of disk space or memory does not mean damage; the next start reads the file again
        except Exception as fault:  # the loop raises it again
            self.fault = fault
        else:
            self.is_over = not self._is_stopping.is_set()

    def close(self) -> None:
        """Stop the thread."""
        self._is_stopping.set()
        self._thread.join()
