"""Makes a database from another store's records, with the same history, key by key and revision by revision.

Records come in the order of revisions. Each KeyValue is copied byte by byte, so that hashes of the history do not
change.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Mapping
from contextlib import closing
from pathlib import Path
from typing import Final, NamedTuple

from quorate.proto import auth_pb2, kv_pb2, rpc_pb2
from quorate.storage.db import schema
from quorate.storage.db.records import BLOB_TAG, message_field, tombstone_blob
from quorate.wire.messages import record_id

BYTES_AT_ONCE: Final = 1 << 18
_INSERT: Final = "INSERT INTO history VALUES (?, ?, ?, ?, ?)"


class EtcdRecord(NamedTuple):
    """One change of one key as etcd stores it. The KeyValue of a tombstone holds only the key."""

    main: int
    sub: int
    is_tombstone: bool
    key_value: bytes


class AuthData(NamedTuple):
    """All data of the Auth service."""

    enabled: bool
    revision: int
    users: list[auth_pb2.User]
    roles: list[auth_pb2.Role]


class TimeToLive(NamedTuple):
    """The TTL of a lease, in seconds."""

    granted: int
    remaining: int  # after a restart


class CompactRevisions(NamedTuple):
    """Compact revisions, -1 if there was no compaction."""

    scheduled_compact: int
    finished_compact: int


def write(
    path: Path,
    records: Iterable[EtcdRecord],
    leases: Mapping[int, TimeToLive],
    users: AuthData,
    revisions: CompactRevisions,
) -> None:
    """Write everything to a new database. `leases` maps ids to times to live."""
    with closing(schema.open_writer(path)) as connection:
        # Nobody else reads the file, and the caller syncs it or deletes it. So there is no journal, and pages
        # leave the memory before the only transaction ends.
        connection.execute("PRAGMA journal_mode = OFF")
        connection.execute("PRAGMA synchronous = OFF")
        connection.execute("PRAGMA cache_spill = ON")
        connection.execute("BEGIN IMMEDIATE")
        newest, lease_of, revision = _write_history(connection, records)
        connection.executemany(
            "INSERT INTO lease VALUES (?, ?, ?, ?)",
            [schema.checksummed((lease, *ttl)) for lease, ttl in leases.items()],
        )
        attached = [
            schema.checksummed((key, lease))
            for key, lease in lease_of.items()
            if lease in leases and not newest[key] & 1
        ]
        connection.executemany("INSERT INTO attachment VALUES (?, ?, ?)", attached)
        connection.executemany("INSERT INTO auth VALUES (?, ?, ?, ?)", map(schema.checksummed, _auth_rows(users)))
        connection.execute(
            "UPDATE state SET revision = ?, scheduled_compact_revision = ?, finished_compact_revision = ?",
            (max(1, revision, revisions.scheduled_compact), *revisions),
        )
        schema.seal(connection)
        connection.execute("COMMIT")


def _write_history(
    connection: sqlite3.Connection, records: Iterable[EtcdRecord]
) -> tuple[dict[bytes, int], dict[bytes, int], int]:
    newest: dict[bytes, int] = {}
    lease_of: dict[bytes, int] = {}
    rows: list[tuple[int, int, int, bytes, bytes]] = []
    main = held_bytes = 0
    for main, sub, is_tombstone, key_value in records:
        pair = kv_pb2.KeyValue.FromString(key_value)
        key = pair.key
        if not key:
            continue  # etcd's mark for a revision that was raised by hand
        record = record_id(main, sub, is_tombstone)
        blob = tombstone_blob(key, main) if is_tombstone else message_field(BLOB_TAG, key_value)
        previous = newest.get(key, 0)
        rows.append((record, previous, schema.history_crc(record, previous, blob), key, blob))
        newest[key] = record
        if pair.lease:
            lease_of[key] = pair.lease
        else:
            lease_of.pop(key, None)
        held_bytes += len(blob)
        if held_bytes >= BYTES_AT_ONCE:
            connection.executemany(_INSERT, rows)
            rows.clear()
            held_bytes = 0
    connection.executemany(_INSERT, rows)
    return newest, lease_of, main


def _auth_rows(users: AuthData) -> list[tuple[str, str, bytes]]:
    state = rpc_pb2.AuthStatusResponse(enabled=users.enabled, authRevision=users.revision)
    return [
        ("state", "", state.SerializeToString()),
        *(("user", user.name.decode(), user.SerializeToString()) for user in users.users),
        *(("role", role.name.decode(), role.SerializeToString()) for role in users.roles),
    ]
