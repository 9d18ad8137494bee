"""KV.RangeStream of etcd 3.7: a range in parts. Each part is read from storage once the caller can accept more.

The first part fixes the revision of all parts. The last part carries the header, `more` and `count`, so that the merged
parts equal the answer of Range. A compaction beyond that revision ends the stream with an error, as in etcd.
"""

from __future__ import annotations

from typing import Final

from quorate.api.calls.dispatch import Context, Responses
from quorate.api.calls.identities import Callers
from quorate.api.calls.protocols import StreamDone
from quorate.api.calls.ring import Ring
from quorate.proto.rpc_pb2 import RangeRequest, RangeResponse
from quorate.wire import errors
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.messages import Op
from quorate.wire.ranges import RangeChunk
from quorate.wire.requests import check_range
from quorate.wire.varints import varint

FIRST_KEYS: Final = 10  # etcd's value; `next_limit` adapts it as etcd does
SMALL_PART_BYTES: Final = 100_000  # storage and api each pass it on within a millisecond
FIELD: Final = b"\x0a"  # `range_response` of a RangeStreamResponse


def check(request: RangeRequest) -> None:
    """Raises CallFailed for a range that cannot be read in parts."""
    check_range(request)
    if request.sort_order != RangeRequest.NONE and (
        request.sort_target != RangeRequest.KEY or request.sort_order != RangeRequest.ASCEND
    ):
        raise CallFailed(errors.RANGE_STREAM_SORT)
    if (
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    ):
        raise CallFailed(errors.RANGE_STREAM_FILTER)


def _is_one_part(request: RangeRequest) -> bool:
    """Whether Range answers the request: a count, or keys that are sorted by another target."""
    return request.count_only or request.sort_target != RangeRequest.KEY


def next_limit(limit: int, size: int, wanted_bytes: int) -> int:
    """The number of keys for the next part, chosen so that its size approaches `wanted_bytes`."""
    if size < wanted_bytes // 2:
        return limit * 2
    return max(1, limit // 2) if size > wanted_bytes * 2 else limit


class RangeStream:
    """One RangeStream call."""

    def __init__(
        self,
        ring: Ring,
        callers: Callers,
        context: Context,
        responses: Responses,
        done: StreamDone,
        part_bytes: int,
    ) -> None:
        self._ring = ring
        self._callers = callers
        self._context = context
        self._responses = responses
        self._done = done
        self._part_bytes = part_bytes
        self._request: RangeRequest | None = None
        self._limit = 0  # of the whole answer, 0 for none
        self._keys = 0  # keys sent so far
        self._header = b""  # of the first part
        self._last = b""  # the last part, until the keys behind it are counted
        self._has_retried = False  # the caller was identified a second time
        self._is_paused = False
        self._is_waiting = False  # until the caller can accept more
        self._is_over = False

    def send(self, body: bytes) -> None:
        if self._request is not None:
            return
        try:
            request = RangeRequest.FromString(body)
            check(request)
            if self._ring.is_learner and not request.serializable:
                raise CallFailed(errors.NOT_SUPPORTED_FOR_LEARNER)
        except CallFailed as failed:
            self._request = RangeRequest()
            self._ring.soon(self._end, failed.error)
            return
        self._request = request
        self._limit = max(0, request.limit)
        if not _is_one_part(request):
            request.limit = min(FIRST_KEYS, self._limit or FIRST_KEYS)
        self._callers.identify(self._context, self._identified)

    def half_close(self) -> None:
        """The single request was sent."""

    def cancel(self) -> None:
        self._is_over = True

    def pause(self) -> None:
        self._is_paused = True

    def resume(self) -> None:
        self._is_paused = False
        if self._is_waiting:
            self._is_waiting = False
            self._ring.soon(self._request_part)

    def _identified(self, error: EtcdError | None) -> None:
        self._ring.soon(*((self._end, error) if error else (self._request_part,)))

    def _request_part(self) -> None:
        """Request the next part. Only the first part may need a read index, as the others are read at its revision."""
        request = self._request
        assert request is not None
        if self._is_over:
            return
        is_local = request.serializable or self._header
        lane = self._ring.local if is_local else self._ring.reads
        op, then = (Op.RANGE, self._counted) if _is_one_part(request) else (Op.RANGE_CHUNK, self._answered)
        try:
            self._ring.add(lane, op, request.SerializeToString(), then, identity=self._context.identity)
        except CallFailed as failed:
            self._ring.soon(self._end, failed.error)

    def _answered(self, error: EtcdError | None, body: bytes) -> None:
        if error:
            self._fail(error)
            return
        request = self._request
        assert request is not None
        part = RangeChunk.unpack(body)
        if not self._header:
            self._header = part.header
            request.revision = request.revision if request.revision > 0 else part.revision
        self._keys += part.keys
        if part.has_more and self._keys != self._limit:
            self._send_response(part.pairs)
            request.key = part.last_key + b"\0"
            limit = next_limit(request.limit, len(part.pairs), self._part_bytes)
            request.limit = min(limit, self._limit - self._keys) if self._limit else limit
            if self._is_paused:
                self._is_waiting = True
            else:
                self._request_part()
        elif part.has_more:
            request.key = part.last_key + b"\0"
            request.count_only, request.limit = True, 0
            self._last = part.pairs
            self._request_part()
        else:
            self._finish(part.pairs, RangeResponse(count=self._keys))

    def _counted(self, error: EtcdError | None, body: bytes) -> None:
        """Handle the count of the keys behind the limit, or the answer of a request with one part."""
        if error:
            self._fail(error)
        elif self._header:
            count = self._keys + RangeResponse.FromString(body).count
            self._finish(self._last, RangeResponse(more=True, count=count))
        else:
            self._send_response(body)
            self._end(None)

    def _finish(self, pairs: bytes, end: RangeResponse) -> None:
        self._send_response(self._header + pairs + end.SerializeToString())
        self._end(None)

    def _fail(self, error: EtcdError) -> None:
        """End with an error. If users or roles changed before anything was sent, identify the caller again and retry
        once.
        """
        if error == errors.AUTH_OLD_REVISION and not self._is_over and not self._has_retried:
            self._has_retried = True
            self._callers.identify(self._context, self._identified)
        else:
            self._end(error)

    def _send_response(self, response: bytes) -> None:
        if not self._is_over:
            self._responses.send(b"".join((FIELD, varint(len(response)), response)))

    def _end(self, error: EtcdError | None) -> None:
        if not self._is_over:
            self._is_over = True
            self._done(error)
