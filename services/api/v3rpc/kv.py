"""etcdserverpb.KV: range, put, delete, txn, compact. The request's bytes go to storage unchanged."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from quorate.api.calls.dispatch import CallClass, CallLimits, Context, Responses, Route, StreamRoute
from quorate.api.calls.identities import Callers
from quorate.api.calls.lanes import Lane
from quorate.api.calls.limiter import is_health_key
from quorate.api.calls.protocols import (
    SMALL_PARTS,
    CallStream,
    Cancel,
    Done,
    StreamDone,
    accepting_parts,
    accepts_parts,
)
from quorate.api.calls.ring import Ring
from quorate.api.v3rpc.quota import Quota
from quorate.api.v3rpc.range_stream import SMALL_PART_BYTES, RangeStream
from quorate.proto.rpc_pb2 import CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest
from quorate.wire import errors
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.identity import NODE
from quorate.wire.messages import Op
from quorate.wire.requests import (
    check_delete,
    check_put,
    check_range,
    check_txn,
    is_plain_put,
    is_plain_range,
    is_read_only,
    plain_range_key,
    put_cost,
    txn_cost,
)

_PUT: Final = int(Op.PUT)  # looking up a member of an enum is slow in Python 3.11
_RANGE: Final = int(Op.RANGE)
_WRITE, _READ, _LIST, _PROBE = map(int, CallClass)


def _write(_body: bytes) -> int:
    return _WRITE


def _read_or_list(body: bytes) -> int:
    key = plain_range_key(body)
    if not key:
        return _LIST
    return _PROBE if is_health_key(key) else _READ


def is_serializable(request: TxnRequest) -> bool:
    """Whether a read-only transaction needs no read index, because none of its operations asks for a linearizable
    answer.
    """
    return all(op.request_range.serializable for op in request.success) and all(
        op.request_range.serializable for op in request.failure
    )


class KvService:
    """Sends reads over the lane for their consistency, and writes through the log."""

    def __init__(self, ring: Ring, limits: CallLimits, quota: Quota, callers: Callers) -> None:
        self._ring = ring
        self._callers = callers
        self._limits = limits
        self._quota = quota

    def routes(self) -> dict[str, Route]:
        return {
            "/etcdserverpb.KV/Range": Route(self.range, serves_learner=True, work_of=_read_or_list),
            "/etcdserverpb.KV/Put": Route(self.put, work_of=_write),
            "/etcdserverpb.KV/DeleteRange": Route(self.delete_range, work_of=_write),
            "/etcdserverpb.KV/Txn": Route(self.txn, work_of=_write),
            "/etcdserverpb.KV/Compact": Route(self.compact),
        }

    def streams(self) -> dict[str, StreamRoute]:
        return {"/etcdserverpb.KV/RangeStream": StreamRoute(self.range_stream, serves_learner=True)}

    def range_stream(self, context: Context, responses: Responses, done: StreamDone) -> CallStream:
        part_bytes = SMALL_PART_BYTES if SMALL_PARTS in context.metadata else self._limits.request_bytes_max
        return RangeStream(self._ring, self._callers, context, responses, done, part_bytes)

    def range(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel | None:
        ring = self._ring
        request = None if is_plain_range(body) else RangeRequest.FromString(body)
        is_serializable = request is not None and request.serializable
        if ring.is_learner and not is_serializable:
            raise CallFailed(errors.NOT_SUPPORTED_FOR_LEARNER)
        if request is not None:
            check_range(request)
        lane = ring.local if is_serializable else ring.reads
        if context.identity:
            read = self._read_in_parts if accepts_parts(done) else self._read
            done = partial(read, lane, Op.RANGE, body, context, done, expires_at)
        add = ring.add if request is None else ring.add_large
        return add(lane, _RANGE, body, done, expires_at, context.identity)

    def put(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel | None:
        quota = self._quota
        request = None if is_plain_put(body) and not quota.is_near else PutRequest.FromString(body)
        if request is not None:
            check_put(request)
        self._limits.check_size(body)
        if (
            request is not None
            and quota.is_near
            and quota.refuses(put_cost(request.key, request.value), done, expires_at)
        ):
            return None
        return self._ring.add(self._ring.writes, _PUT, body, done, expires_at, context.identity)

    def delete_range(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel | None:
        check_delete(DeleteRangeRequest.FromString(body))
        self._limits.check_size(body)
        return self._ring.add(self._ring.writes, Op.DELETE_RANGE, body, done, expires_at, context.identity)

    def txn(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel | None:
        request = TxnRequest.FromString(body)
        check_txn(request, self._limits.txn_ops_max)
        ring = self._ring
        if not is_read_only(request):
            self._limits.check_size(body)
            if self._quota.is_near and self._quota.refuses(txn_cost(request), done, expires_at):
                return None
            lane = ring.writes
        else:
            lane = ring.local if is_serializable(request) else ring.reads
            if context.identity:
                done = partial(self._read, lane, Op.TXN, body, context, done, expires_at)
        return ring.add(lane, Op.TXN, body, done, expires_at, context.identity)

    @accepting_parts
    def _read_in_parts(self, *arguments: Any) -> None:
        """`_read` for a `done` that accepts parts. It passes the response on unread."""
        self._read(*arguments)

    def _read(
        self,
        lane: Lane,
        op: Op,
        body: bytes,
        context: Context,
        done: Done,
        expires_at: float | None,
        error: EtcdError | None,
        response: bytes,
    ) -> None:
        """Complete a caller's read. If users or roles changed while it was in transit, identify the caller again and
        repeat the read once. Like etcd, this checks permissions as of the time of the answer.
        """
        if error is None or error != errors.AUTH_OLD_REVISION:
            done(error, response)
            return

        def again(error: EtcdError | None) -> None:
            if error:
                done(error, b"")
                return
            try:
                self._ring.add(lane, op, body, done, expires_at, context.identity)
            except CallFailed as failed:
                done(failed.error, b"")

        self._callers.identify(context, again)

    def compact(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel | None:
        request = CompactionRequest.FromString(body)
        if request.physical:
            done = partial(self._when_compacted, request.revision, done, expires_at)
        return self._ring.add(self._ring.writes, Op.COMPACT, body, done, expires_at, context.identity)

    def _when_compacted(
        self, revision: int, done: Done, expires_at: float | None, error: EtcdError | None, response: bytes
    ) -> None:
        """Wait until a compaction has finished. Ordering the compaction has the usual time limit. The wait afterwards
        ends only at the client's deadline, as in etcd.
        """
        if error:
            done(error, response)
            return

        def compacted(error: EtcdError | None, _nothing: bytes) -> None:
            done(error, b"" if error else response)

        try:
            body = revision.to_bytes(8, "little")
            self._ring.add(self._ring.slow_reads, Op.COMPACTED, body, compacted, expires_at, NODE)
        except CallFailed as failed:
            done(failed.error, b"")
