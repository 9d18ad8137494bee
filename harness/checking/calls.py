"""The requests for the checked calls, and what a history keeps of their answers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from google.protobuf.message import Message

from harness.checking.history import Kind, Txn
from quorate.proto import rpc_pb2 as rpc
from quorate.proto.kv_pb2 import KeyValue


class Action(NamedTuple):
    """The part of an `Operation` that its client chooses."""

    kind: Kind
    key: bytes
    value: bytes = b""
    expected: int = 0

    @property
    def is_write(self) -> bool:
        return self.kind in (Kind.PUT, Kind.DELETE, Kind.CAS)

    def request(self) -> Message:
        kind, key, value, expected = self
        match kind:
            case Kind.PUT:
                return rpc.PutRequest(key=key, value=value)
            case Kind.DELETE:
                return rpc.DeleteRangeRequest(key=key)
            case Kind.CAS:
                return rpc.TxnRequest(
                    compare=[_stands_at(key, expected)], success=[put(key, value)], failure=[_get(key)]
                )
            case Kind.PAST_GET:
                return rpc.RangeRequest(key=key, revision=expected)
            case _:
                return rpc.RangeRequest(key=key, serializable=kind is Kind.STALE_GET)

    def result(self, answer: Any) -> tuple[int, bool, bytes | None, int]:
        """The fields of the `Operation` from `revision` on."""
        revision = answer.header.revision
        match self.kind:
            case Kind.PUT:
                return revision, False, None, 0
            case Kind.DELETE:
                return revision, answer.deleted > 0, None, 0
            case Kind.CAS if answer.succeeded:
                return revision, True, None, 0
            case Kind.CAS:
                return revision, False, *_seen(answer.responses[0].response_range.kvs)
            case _:
                return revision, False, *_seen(answer.kvs)


def txn_request(txn: Txn, lease: int) -> rpc.TxnRequest:
    """The request for a transaction that puts its keys under this lease, or under none for 0."""
    reads = [_get(key) for key in txn.reads]
    writes = [_delete(key) if value is None else put(key, value, lease) for key, value in txn.writes]
    compares = [_stands_at(key, revision) for key, revision in txn.compares]
    return rpc.TxnRequest(compare=compares, success=[*writes, *reads], failure=reads)


def with_result(txn: Txn, answer: rpc.TxnResponse) -> Txn:
    """The transaction with the fields from `revision` on."""
    writes = txn.writes if answer.succeeded else ()
    seen = tuple(_seen(part.response_range.kvs) for part in answer.responses[len(writes) :])
    parts = zip(writes, answer.responses, strict=False)
    changed = any(value is not None or part.response_delete_range.deleted for (_, value), part in parts)
    return txn._replace(revision=answer.header.revision, succeeded=answer.succeeded, seen=seen, changed=changed)


def put(key: bytes, value: bytes = b"", lease: int = 0) -> rpc.RequestOp:
    return rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value, lease=lease))


def _delete(key: bytes) -> rpc.RequestOp:
    return rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=key))


def _get(key: bytes) -> rpc.RequestOp:
    return rpc.RequestOp(request_range=rpc.RangeRequest(key=key))


def _stands_at(key: bytes, revision: int) -> rpc.Compare:
    return rpc.Compare(key=key, target=rpc.Compare.MOD, mod_revision=revision)


def _seen(kvs: Sequence[KeyValue]) -> tuple[bytes | None, int]:
    return (kvs[0].value, kvs[0].mod_revision) if kvs else (None, 0)
