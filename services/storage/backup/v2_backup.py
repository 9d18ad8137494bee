"""The v2 API in a backup: a bucket that etcd's tools and members ignore. Quorate restores it.

The history is left out. Clients of a restored cluster that wait for events of the old one get an error and read anew.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from pathlib import Path
from struct import Struct
from typing import Final

from quorate.storage.backup.bbolt.writer import Bucket, leaves
from quorate.storage.db import schema
from quorate.storage.v2 import tables
from quorate.storage.v2.store import ROOT, Statistics

NAME: Final = b"quorate_v2"
_NUMBER: Final = Struct(">Q")  # of a node; that of the root has the index of the store for a value
_NODE: Final = Struct(">QQQqBI")  # parent, indexes, expiry, whether a directory, length of the name; name and value
_SIZES: Final = f"""
SELECT {_NUMBER.size}, {_NODE.size} + length(name) + coalesce(length(value), 0) FROM v2_node ORDER BY number
"""  # noqa: S608 - numbers of ours


def buckets(connection: sqlite3.Connection) -> list[Bucket]:
    """The bucket, if the v2 API was used. DamagedDatabase, also later, if a row is not what was written."""
    if not tables.are_used(connection):
        return []
    sizes = chain([(_NUMBER.size, _NUMBER.size)], connection.execute(_SIZES))
    content = items(connection)

    def read(count: int) -> tuple[list[bytes], list[bytes]]:
        some = list(islice(content, count))
        return [key for key, _ in some], [value for _, value in some]

    return [Bucket(NAME, list(leaves(sizes)), read)]


def items(connection: sqlite3.Connection) -> Iterator[tuple[bytes, bytes]]:
    """The keys and values of the bucket, in order. Call it only if the v2 API was used."""
    for _, index, *_ in schema.verified(connection.execute("SELECT * FROM v2_state")):
        yield _NUMBER.pack(ROOT), _NUMBER.pack(index)
    rows = schema.verified(connection.execute("SELECT * FROM v2_node ORDER BY number"))
    for number, parent, name, created, modified, expires_ns, value in rows:
        head = _NODE.pack(parent, created, modified, expires_ns, value is None, len(name))
        yield _NUMBER.pack(number), head + name + (value or b"")


def restore(path: Path, content: Iterable[tuple[bytes, bytes]]) -> None:
    """Write the content of the bucket to a database without v2 keys. struct.error if it is none of ours."""
    with schema.upgraded(path) as connection:
        for key, packed in content:
            (number,) = _NUMBER.unpack(key)
            if number == ROOT:
                (index,) = _NUMBER.unpack(packed)
                state = (0, index, index, Statistics().text())
                connection.execute("INSERT INTO v2_state VALUES (?, ?, ?, ?, ?)", schema.checksummed(state))
                continue
            parent, created, modified, expires_ns, is_dir, name_bytes = _NODE.unpack_from(packed)
            value_at = _NODE.size + name_bytes
            name, value = packed[_NODE.size : value_at], None if is_dir else packed[value_at:]
            row = schema.checksummed((number, parent, name, created, modified, expires_ns, value))
            connection.execute("INSERT INTO v2_node VALUES (?, ?, ?, ?, ?, ?, ?, ?)", row)
