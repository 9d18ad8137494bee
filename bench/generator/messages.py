"""The few etcd messages that the load generator sends and reads, encoded by hand.

A request must cost no more than a concatenation. Field numbers are those of etcd's rpc.proto.
"""

from collections.abc import Iterable
from typing import Final

from quorate.wire.varints import all_fields, varint

KV_PUT: Final = "/etcdserverpb.KV/Put"
KV_RANGE: Final = "/etcdserverpb.KV/Range"
KV_TXN: Final = "/etcdserverpb.KV/Txn"
KV_COMPACT: Final = "/etcdserverpb.KV/Compact"
STATUS: Final = "/etcdserverpb.Maintenance/Status"
SNAPSHOT: Final = "/etcdserverpb.Maintenance/Snapshot"
DEFRAGMENT: Final = "/etcdserverpb.Maintenance/Defragment"
WATCH: Final = "/etcdserverpb.Watch/Watch"
LEASE_GRANT: Final = "/etcdserverpb.Lease/LeaseGrant"
LEASE_KEEP_ALIVE: Final = "/etcdserverpb.Lease/LeaseKeepAlive"

fields = all_fields


def number(field: int, value: int) -> bytes:
    """An integer field; zero is omitted, as in proto3."""
    return varint(field << 3) + varint(value) if value else b""


def blob(field: int, value: bytes) -> bytes:
    """A bytes, string or message field, sent even when empty."""
    return varint(field << 3 | 2) + varint(len(value)) + value


def put(key: bytes, value: bytes) -> bytes:
    """PutRequest."""
    return blob(1, key) + blob(2, value)


def range_(key: bytes, range_end: bytes = b"", limit: int = 0, *, keys_only: bool = False) -> bytes:
    """RangeRequest, linearizable."""
    return blob(1, key) + (blob(2, range_end) if range_end else b"") + number(3, limit) + number(8, keys_only)


def txn_puts(keys: Iterable[bytes], value: bytes) -> bytes:
    """TxnRequest that puts every key (at most 128, etcd's default limit)."""
    return b"".join(blob(2, blob(2, put(key, value))) for key in keys)


def watch_create(key: bytes, range_end: bytes = b"") -> bytes:
    """WatchRequest with a create_request."""
    return blob(1, blob(1, key) + (blob(2, range_end) if range_end else b""))


def lease_grant(ttl_seconds: int, lease_id: int) -> bytes:
    """LeaseGrantRequest with a chosen id."""
    return number(1, ttl_seconds) + number(2, lease_id)


def lease_keep_alive(lease_id: int) -> bytes:
    """LeaseKeepAliveRequest."""
    return number(1, lease_id)


def first_number(message: bytes, field: int) -> int:
    """The first value of an integer field, 0 when absent."""
    return next((v for f, v in fields(message) if f == field and isinstance(v, int)), 0)


def header_revision(response: bytes) -> int:
    """The revision of a response's header (field 1 of every etcd response)."""
    header = next((v for f, v in fields(response) if f == 1 and isinstance(v, bytes)), b"")
    return first_number(header, 3)
