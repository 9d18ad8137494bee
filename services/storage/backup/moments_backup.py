"""Who changed what and when, in a backup: a bucket that etcd's tools and members ignore. Quorate restores it."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable
from pathlib import Path
from struct import Struct
from typing import Final

from quorate.storage.backup.bbolt.writer import Bucket, leaves
from quorate.storage.db import schema
from quorate.storage.mvcc import moments

NAME: Final = b"quorate_moments"
_REVISION: Final = Struct(">Q")
_MOMENT: Final = Struct(">IH")  # time, cause; the user follows
_SIZES: Final = f"SELECT {_REVISION.size}, {_MOMENT.size} + length(user) FROM moment ORDER BY revision"  # noqa: S608 - numbers of ours


def buckets(connection: sqlite3.Connection) -> list[Bucket]:
    """The bucket, if anything was recorded. DamagedDatabase, also later, if a row is not what was written."""
    sizes = list(leaves(connection.execute(_SIZES))) if moments.is_there(connection) else []
    if not any(leaf.elements for leaf in sizes):
        return []
    rows = connection.execute("SELECT * FROM moment ORDER BY revision")

    def read(count: int) -> tuple[list[bytes], list[bytes]]:
        some = list(schema.verified(rows.fetchmany(count)))
        keys = [_REVISION.pack(revision) for revision, *_ in some]
        return keys, [_MOMENT.pack(unix_s, cause) + user for _, unix_s, user, cause in some]

    return [Bucket(NAME, sizes, read)]


def between(connection: sqlite3.Connection, after: int, last: int) -> list[tuple[int, bytes, bytes]]:
    """Revision, key and value of the items that begin after one revision and up to another."""
    if not moments.is_there(connection):
        return []
    rows = connection.execute("SELECT * FROM moment WHERE revision > ? AND revision <= ?", (after, last))
    return [
        (revision, _REVISION.pack(revision), _MOMENT.pack(unix_s, cause) + user)
        for revision, unix_s, user, cause in schema.verified(rows)
    ]


def time_of(value: bytes) -> int:
    """The Unix time in an item's value; 0 for changes that were not recorded."""
    return int(_MOMENT.unpack_from(value)[0])


def restore(path: Path, content: Iterable[tuple[bytes, bytes]]) -> None:
    """Write the content of the bucket to a database without moments. struct.error if it is none of ours."""
    with schema.upgraded(path) as connection:
        for key, packed in content:
            (revision,) = _REVISION.unpack(key)
            unix_s, cause = _MOMENT.unpack_from(packed)
            row = schema.checksummed((revision, unix_s, packed[_MOMENT.size :], cause))
            connection.execute("INSERT INTO moment VALUES (?, ?, ?, ?, ?)", row)
