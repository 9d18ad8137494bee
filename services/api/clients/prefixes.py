"""Finds the prefix that a request concerns: the first two folders of its first key."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Final

from google.protobuf.message import DecodeError
from google.protobuf.wrappers_pb2 import BytesValue

from quorate.proto import rpc_pb2 as rpc

PREFIX_BYTES_MAX: Final = 96
_FOLDERS: Final = re.compile(rb"/?(?:[^/]*/){0,2}")


def prefix_of(key: bytes) -> bytes:
    """`/registry/pods/` for `/registry/pods/default/web`. A key without a slash is its own prefix."""
    key = key[:PREFIX_BYTES_MAX]
    found = _FOLDERS.match(key)
    return found[0] if found and found[0] else key


def key_in(method: bytes, request: bytes) -> bytes:
    """The first key of a gRPC request; empty if it has none or cannot be read."""
    read = _READERS.get(method)
    try:
        return read(request) if read else b""
    except DecodeError:
        return b""


def _first_field(request: bytes) -> bytes:
    return bytes(BytesValue.FromString(request).value)


def _of_txn(request: bytes) -> bytes:
    txn = rpc.TxnRequest.FromString(request)
    if txn.compare:
        return txn.compare[0].key
    for op in txn.success[:1] or txn.failure[:1]:
        return op.request_put.key or op.request_range.key or op.request_delete_range.key
    return b""


def _of_watch(request: bytes) -> bytes:
    return rpc.WatchRequest.FromString(request).create_request.key


_READERS: Final[Mapping[bytes, Callable[[bytes], bytes]]] = {
    b"/etcdserverpb.KV/Range": _first_field,
    b"/etcdserverpb.KV/RangeStream": _first_field,
    b"/etcdserverpb.KV/Put": _first_field,
    b"/etcdserverpb.KV/DeleteRange": _first_field,
    b"/etcdserverpb.KV/Txn": _of_txn,
    b"/etcdserverpb.Watch/Watch": _of_watch,
    b"/v3lockpb.Lock/Lock": _first_field,
    b"/v3lockpb.Lock/Unlock": _first_field,
    b"/v3electionpb.Election/Campaign": _first_field,
    b"/v3electionpb.Election/Leader": _first_field,
    b"/v3electionpb.Election/Observe": _first_field,
}
