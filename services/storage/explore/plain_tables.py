"""A database as plain tables for SQL and Datasette: text instead of protobuf, and no users or passwords."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import closing, suppress
from datetime import UTC, datetime
from functools import lru_cache
from pathlib import Path
from typing import Any, Final, NamedTuple

import sqlite_utils

from quorate.storage.db import schema
from quorate.storage.db.database import checked
from quorate.storage.db.records import parsed
from quorate.storage.mvcc import moments
from quorate.wire.messages import CAUSES, MAIN_SHIFT, SUBS_MAX, TOMBSTONE

HISTORY: Final = {
    "revision": int,
    "position": int,  # within its transaction
    "key": str,
    "change": str,
    "value": str,
    "size": int,
    "create_revision": int,
    "version": int,
    "lease": str,
    "time": str,
    "user": str,
    "cause": str,
}
KEYS: Final = {name: kind for name, kind in HISTORY.items() if name not in ("position", "change")}

_NEWEST: Final = f"""
INSERT INTO keys ({", ".join(KEYS)}) SELECT {", ".join(KEYS)} FROM history
WHERE rowid IN (SELECT max(rowid) FROM history GROUP BY key) AND change != 'deleted' ORDER BY key
"""  # noqa: S608 - names of ours


class Written(NamedTuple):
    """The size of the tables."""

    keys: int
    changes: int
    revision: int


def write(source: Path, target: Path) -> Written:
    """Write the tables of a database to a new file. DamagedDatabase."""
    with closing(schema.open_reader(source)) as reader, closing(sqlite3.connect(target)) as writer:
        reader.execute("BEGIN")  # a running member may be writing to the file
        _, _, revision, compact_revision, _ = schema.marks(reader)
        writer.execute("PRAGMA synchronous = OFF")  # the caller syncs the finished file, and deletes any other
        writer.execute("PRAGMA journal_mode = MEMORY")
        database = sqlite_utils.Database(writer, execute_plugins=False)
        history = database.table("history").create(HISTORY, pk=("revision", "position"))
        history.insert_all(_changes(reader))
        history.create_index(["key", "revision"])
        keys = database.table("keys").create(KEYS, pk="key", column_order=["key", "value"])
        with writer:
            writer.execute(_NEWEST)
        database.table("backup").insert({"revision": revision, "oldest_revision": max(1, compact_revision)})
        return Written(keys.count, history.count, revision)


def _changes(connection: sqlite3.Connection) -> Iterator[dict[str, Any]]:
    moment_at = moments.lookup(connection)

    @lru_cache(maxsize=1)
    def who_and_when(revision: int) -> dict[str, str | None]:
        _, unix_s, user, cause = moment_at(revision)
        time = f"{datetime.fromtimestamp(unix_s, UTC):%Y-%m-%dT%H:%M:%SZ}" if unix_s else None
        return {"time": time, "user": user.decode(errors="replace") or None, "cause": CAUSES.get(cause)}

    for record, _, key, blob in checked(connection.execute("SELECT * FROM history ORDER BY id")):
        revision = record >> MAIN_SHIFT
        row = dict.fromkeys(HISTORY) | who_and_when(revision)
        row |= {"revision": revision, "position": (record >> 1) % SUBS_MAX, "key": _cell(key), "change": "deleted"}
        if not record & TOMBSTONE:
            pair = parsed(blob)
            row |= {
                "change": "created" if pair.version == 1 else "changed",
                "value": _cell(pair.value),
                "size": len(pair.value),
                "create_revision": pair.create_revision,
                "version": pair.version,
                "lease": f"{pair.lease % 2**64:x}" if pair.lease else None,
            }
        yield row


def _cell(data: bytes) -> str | bytes:
    """Text, or else the bytes: a TEXT column keeps them as a BLOB. SQL's functions end a text at a zero byte."""
    if b"\0" not in data:
        with suppress(UnicodeDecodeError):
            return data.decode()
    return data
