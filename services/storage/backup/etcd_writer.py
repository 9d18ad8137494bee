"""The database as an etcd database file, as `Maintenance.Snapshot` sends it. etcd's own tools and members can read it.

Buckets and records are those of etcd's schema package. The file contains no cluster version: a restored cluster decides
it anew, and an older etcd would refuse to start from a newer version.
"""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Iterable
from struct import Struct
from typing import Any, Final

from quorate.proto import rpc_pb2
from quorate.storage.backup import moments_backup, v2_backup
from quorate.storage.backup.bbolt.writer import Bucket, NewBboltFile, bucket_of, leaves
from quorate.storage.db import schema
from quorate.storage.db.database import damaged
from quorate.storage.db.records import integer_field
from quorate.wire.backups import STORAGE_VERSION
from quorate.wire.messages import MAIN_SHIFT, SUBS_MAX

REVISION: Final = Struct(">QcQ")
NUMBER: Final = Struct(">Q")
TOMBSTONE: Final = b"t"
_VARINT_BYTES_MAX: Final = 5  # of the length of any blob: SQLite's limit is 2 GiB
LEASE_ID_TAG, TTL_TAG, REMAINING_TAG = b"\x08", b"\x10", b"\x18"  # in etcd's leasepb.Lease
LEASE_ROWS: Final = "SELECT id, granted_ttl, remaining_ttl, crc FROM lease"


def _varint_bytes(size: str, *, is_framed: bool = False) -> str:
    """SQL for the number of bytes of a field's length. `size` is that of its content, or with `is_framed` that of the
    whole field.
    """
    cases = (
        f"WHEN {size} < {(1 << 7 * count) + is_framed * (1 + count)} THEN {count}"
        for count in range(1, _VARINT_BYTES_MAX)
    )
    return f"CASE {' '.join(cases)} ELSE {_VARINT_BYTES_MAX} END"


# The position of the KeyValue in a blob, counted from 1, depends on the blob's size: see `records.frame_bytes`.
_START: Final = f"2 + {_varint_bytes('length(kv)', is_framed=True)}"
# For a tombstone etcd stores only the key: the first field of the KeyValue, after a tag and a length.
_KEY_FIELD: Final = f"length(key) + 1 + {_varint_bytes('length(key)')}"
_SIZES: Final = f"""
SELECT {REVISION.size} + (id & 1), CASE id & 1 WHEN 0 THEN length(kv) - ({_START}) + 1 ELSE {_KEY_FIELD} END
FROM history ORDER BY id
"""  # noqa: S608 - numbers of ours
_ROWS: Final = f"SELECT id, prev, crc, kv, {_START} - 1, {_KEY_FIELD} FROM history ORDER BY id"  # noqa: S608 - as above


def etcd_file(connection: sqlite3.Connection, members: rpc_pb2.MemberListResponse) -> NewBboltFile:
    """The file with the state that the connection sees. Keep a transaction open until all pages are written.

    DamagedDatabase, also while pages are written, if the content is not what was stored.
    """
    marks = schema.marks(connection)
    return NewBboltFile(
        [
            Bucket(b"key", list(leaves(connection.execute(_SIZES))), _History(connection).read),
            bucket_of(b"meta", _meta(marks, members)),
            bucket_of(b"lease", leases(connection.execute(LEASE_ROWS))),
            bucket_of(b"alarm", _alarms(connection)),
            bucket_of(b"members", {_member_key(one): _member(one) for one in members.members}),
            bucket_of(b"members_removed", {}),
            bucket_of(b"cluster", {}),
            *(bucket_of(name, content) for name, content in auth(connection).items()),
            *moments_backup.buckets(connection),
            *v2_backup.buckets(connection),
        ]
    )


class _History:
    """The records in the order of revisions, each with the key and value that etcd stores."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._rows = connection.cursor()
        self._is_begun = False

    def read(self, count: int) -> tuple[list[bytes], list[bytes]]:
        if not self._is_begun:
            self._rows.execute(_ROWS)
            self._is_begun = True
        keys: list[bytes] = []
        values: list[bytes] = []
        pack = REVISION.pack
        for record, previous, crc, blob, start, key_field_bytes in self._rows.fetchmany(count):
            if schema.history_crc(record, previous, blob) != crc:
                raise damaged(record)
            key = pack(record >> MAIN_SHIFT, b"_", record >> 1 & SUBS_MAX - 1)
            if record & 1:
                keys.append(key + TOMBSTONE)
                values.append(blob[start : start + key_field_bytes])
            else:
                keys.append(key)
                values.append(blob[start:])
        return keys, values


def _meta(marks: tuple[int, int, int, int, int], members: rpc_pb2.MemberListResponse) -> dict[bytes, bytes]:
    applied_index, applied_term, _, scheduled, finished = marks
    conf_state: dict[str, Any] = {"voters": [one.ID for one in members.members if not one.isLearner]}
    if learners := [one.ID for one in members.members if one.isLearner]:
        conf_state["learners"] = learners
    content = {
        b"consistent_index": NUMBER.pack(applied_index),
        b"term": NUMBER.pack(applied_term),
        b"confState": _json(conf_state | {"auto_leave": False}),
        b"storageVersion": STORAGE_VERSION.encode(),
    }
    for name, revision in ((b"scheduledCompactRev", scheduled), (b"finishedCompactRev", finished)):
        if revision >= 0:
            content[name] = REVISION.pack(revision, b"_", 0)
    return content


def leases(rows: Iterable[tuple[Any, ...]]) -> dict[bytes, bytes]:
    """Rows of `LEASE_ROWS` by id: ID (1), TTL (2) and, if less time was left, RemainingTTL (3)."""
    return {
        lease_key(lease): integer_field(LEASE_ID_TAG, lease)
        + integer_field(TTL_TAG, granted_ttl)
        + integer_field(REMAINING_TAG, remaining_ttl if remaining_ttl < granted_ttl else 0)
        for lease, granted_ttl, remaining_ttl in schema.verified(rows)
    }


def lease_key(lease: int) -> bytes:
    return lease.to_bytes(8, "big", signed=True)


def _alarms(connection: sqlite3.Connection) -> dict[bytes, bytes]:
    """Alarms. The alarm is the key; the value is empty."""
    rows = schema.verified(connection.execute("SELECT kind, member_id, crc FROM alarm"))
    return {
        rpc_pb2.AlarmMember(memberID=member_id & (1 << 64) - 1, alarm=kind).SerializeToString(): b""
        for kind, member_id in rows
    }


def auth(connection: sqlite3.Connection) -> dict[bytes, dict[bytes, bytes]]:
    """Users, roles and whether auth is enabled. Tokens are left out, because etcd's members keep their own."""
    status = rpc_pb2.AuthStatusResponse(authRevision=1)
    content: dict[str, dict[bytes, bytes]] = {"user": {}, "role": {}, "token": {}}
    for kind, name, value in schema.verified(connection.execute("SELECT kind, name, value, crc FROM auth")):
        if kind == "state":
            status = rpc_pb2.AuthStatusResponse.FromString(value)
        else:
            content[kind][name.encode()] = value
    state = {b"authEnabled": bytes([status.enabled]), b"authRevision": NUMBER.pack(status.authRevision)}
    return {b"auth": state, b"authUsers": content["user"], b"authRoles": content["role"]}


def _member_key(member: rpc_pb2.Member) -> bytes:
    return f"{member.ID:x}".encode()


def _member(member: rpc_pb2.Member) -> bytes:
    fields: dict[str, Any] = {"id": member.ID, "peerURLs": list(member.peerURLs)}
    if member.isLearner:
        fields["isLearner"] = True
    if member.name:
        fields["name"] = member.name
    if member.clientURLs:
        fields["clientURLs"] = list(member.clientURLs)
    return _json(fields)


def _json(fields: dict[str, Any]) -> bytes:
    return json.dumps(fields, separators=(",", ":"), ensure_ascii=False).encode()
