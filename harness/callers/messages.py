"""Paths and encoded requests for `blocking.py` and the benchmark."""

from collections.abc import Iterable
from typing import Final

from quorate.proto import rpc_pb2 as rpc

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


def put(key: bytes, value: bytes) -> bytes:
    return rpc.PutRequest(key=key, value=value).SerializeToString()


def range_(key: bytes, range_end: bytes = b"", limit: int = 0, *, keys_only: bool = False) -> bytes:
    return rpc.RangeRequest(key=key, range_end=range_end, limit=limit, keys_only=keys_only).SerializeToString()


def txn_puts(keys: Iterable[bytes], value: bytes) -> bytes:
    """A transaction that puts every key (at most 128, etcd's default limit)."""
    puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value)) for key in keys]
    return rpc.TxnRequest(success=puts).SerializeToString()


def watch_create(key: bytes, range_end: bytes = b"") -> bytes:
    return rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=key, range_end=range_end)).SerializeToString()
