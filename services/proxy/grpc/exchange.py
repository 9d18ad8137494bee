"""The calls of all clients, whether they come over gRPC or as JSON: forwarded as bytes, or answered by the proxy.

Messages are decoded only where the proxy needs their content: with a namespace, for serializable reads, for writes that
may change a kept answer, and for watches.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from typing import Final

from quorate.client import methods
from quorate.proto import rpc_pb2 as rpc
from quorate.proxy.grpc.cache import Cache, KeyInterval, written_by
from quorate.proxy.grpc.metrics import ProxyMetrics
from quorate.proxy.grpc.namespace import Rewriter
from quorate.proxy.grpc.upstream import READS, Headers, Upstream
from quorate.proxy.grpc.watches import ProxyWatches

UNCHANGED: Final = Rewriter(bytes, bytes)

Local = Callable[[bytes], Awaitable[bytes]]  # a method the proxy answers itself


class Exchange:
    """All calls. They raise CallFailed, or DecodeError for an unreadable request."""

    def __init__(
        self, upstream: Upstream, rewriters: Mapping[str, Rewriter], local: Mapping[str, Local], *, is_ordered: bool
    ) -> None:
        """`is_ordered`: a serializable read never returns an older state than the previous one."""
        self._upstream = upstream
        self._rewriters = rewriters
        self._local = local
        self._is_ordered = is_ordered
        self._newest = 0  # revision of the serializable reads
        self._cache = Cache()
        self._watches = ProxyWatches(upstream)
        self.metrics = ProxyMetrics(self._cache, self._watches)

    async def unary(self, path: str, request: bytes, headers: Headers, timeout_s: float | None) -> bytes:
        """The answer to a unary call."""
        with self.metrics.call(path):
            if path in self._local:
                return await self._local[path](request)
            if path == methods.RANGE.path:
                return await self._read(request, headers, timeout_s)
            if path in READS:
                return await self._forward(path, request, headers, timeout_s)
            try:
                return await self._forward(path, request, headers, timeout_s)
            finally:  # also after an error, as the write may have happened
                self._forget(path, request)

    async def stream(self, path: str, headers: Headers, requests: AsyncIterator[bytes]) -> AsyncGenerator[bytes, None]:
        """The answers to a stream of requests."""
        rewriter = self._rewriters.get(path, UNCHANGED)
        inward = (rewriter.request(request) async for request in requests)
        with self.metrics.call(path):
            if path == methods.WATCH_PATH:
                answers = self._watches.stream(inward, _caller_of(headers))
            else:
                answers = self._upstream.stream(path, inward, headers)
            async with contextlib.aclosing(answers):
                async for answer in answers:
                    yield rewriter.answer(answer)

    async def _forward(self, path: str, request: bytes, headers: Headers, timeout_s: float | None) -> bytes:
        rewriter = self._rewriters.get(path, UNCHANGED)
        return rewriter.answer(await self._upstream.forward(path, rewriter.request(request), headers, timeout_s))

    async def _read(self, octets: bytes, headers: Headers, timeout_s: float | None) -> bytes:
        """Answer a Range. A serializable one may be answered from the cache."""
        path = methods.RANGE.path
        request = rpc.RangeRequest.FromString(octets)
        caller = _caller_of(headers)
        if not request.serializable or any(name == "hasleader" for name, _ in caller):
            return await self._forward(path, octets, headers, timeout_s)
        if self._is_ordered:
            return await self._read_in_order(request, headers, timeout_s)
        cache_key = octets, caller
        kept = self._cache.get(cache_key, time.monotonic())
        if kept is not None:
            return kept
        begun = self._cache.begin(cache_key, KeyInterval.of(request), time.monotonic())
        answer = await self._forward(path, octets, headers, timeout_s)
        self._cache.finish(cache_key, begun, answer)
        return answer

    async def _read_in_order(self, request: rpc.RangeRequest, headers: Headers, timeout_s: float | None) -> bytes:
        """Answer a serializable Range, by the cluster if the member is behind an earlier answer."""
        path = methods.RANGE.path
        answer = await self._forward(path, request.SerializeToString(), headers, timeout_s)
        revision = rpc.RangeResponse.FromString(answer).header.revision
        if revision < self._newest:
            request.serializable = False
            return await self._forward(path, request.SerializeToString(), headers, timeout_s)
        self._newest = revision
        return answer

    def _forget(self, path: str, request: bytes) -> None:
        """Remove the kept answers that a write may have changed."""
        match path:
            case methods.PUT.path:
                self._cache.invalidate(KeyInterval.of(rpc.PutRequest.FromString(request)))
            case methods.DELETE_RANGE.path:
                self._cache.invalidate(KeyInterval.of(rpc.DeleteRangeRequest.FromString(request)))
            case methods.TXN.path:
                self._cache.invalidate(*written_by(rpc.TxnRequest.FromString(request)))
            case methods.LEASE_GRANT.path:
                pass
            case _:
                self._cache.clear()


def _caller_of(headers: Headers) -> Headers:
    """The part of the metadata that decides what a caller may see."""
    return tuple(sorted((name, value) for name, value in headers if name in ("authorization", "token", "hasleader")))
