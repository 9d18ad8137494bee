"""The calls of all clients, whether they come over gRPC or as JSON: forwarded as bytes, or answered by the proxy.

Messages are decoded only where the proxy needs their content: with a namespace, for serializable reads, for writes that
may change a kept answer, and for watches.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterator, Mapping
from typing import Any, Final

import grpc
from google.protobuf.message import DecodeError

from quorate.client import methods
from quorate.client.errors import NoEndpointsError
from quorate.proto import rpc_pb2 as rpc
from quorate.proxy.grpc.cache import Cache, Interval, written_by
from quorate.proxy.grpc.metrics import Figures, Tallies
from quorate.proxy.grpc.namespace import Rewriter
from quorate.proxy.grpc.sources import WATCH
from quorate.proxy.grpc.upstream import READS, Metadata, Upstream, failed
from quorate.proxy.grpc.watches import Watches
from quorate.wire.errors import MALFORMED_REQUEST, CallFailed, Code

UNCHANGED: Final = Rewriter(bytes, bytes)
IDENTITY: Final = ("authorization", "token", "hasleader")  # the metadata that decides what a caller may see

Local = Callable[[bytes], Awaitable[bytes]]  # a method the proxy answers itself


class Exchange:
    """All calls. CallFailed has the code and the text for the client."""

    def __init__(
        self,
        upstream: Upstream,
        rewriters: Mapping[str, Rewriter],
        local: Mapping[str, Local],
        tallies: Tallies,
        *,
        is_ordered: bool = False,
    ) -> None:
        """`is_ordered`: a serializable read never returns an older state than the previous one."""
        self._upstream = upstream
        self._rewriters = rewriters
        self._local = local
        self._tallies = tallies
        self._is_ordered = is_ordered
        self._newest = 0  # revision of the serializable reads
        self._cache = Cache()
        self._watches = Watches(upstream)
        tallies.registry.register(Figures(self._cache, self._watches))

    async def ask(self, path: str, request: bytes, metadata: Metadata, timeout_s: float | None) -> bytes:
        """The answer to a unary call."""
        with self._counted(path):
            if path in self._local:
                return await self._local[path](request)
            if path == methods.RANGE.path:
                return await self._read(request, metadata, timeout_s)
            if path in READS:
                return await self._forward(path, request, metadata, timeout_s)
            try:
                return await self._forward(path, request, metadata, timeout_s)
            finally:  # also after an error, as the write may have happened
                self._forget(path, request)

    async def converse(
        self, path: str, requests: AsyncIterator[bytes], metadata: Metadata, timeout_s: float | None
    ) -> AsyncGenerator[bytes, None]:
        """The answers to a stream of requests."""
        rewriter = self._rewriters.get(path, UNCHANGED)
        inward = (rewriter.request(request) async for request in requests)
        with self._counted(path):
            if path == WATCH:
                answers = self._watches.converse(inward, identity(metadata))
            else:
                answers = self._stream(path, inward, metadata, timeout_s)
            async with contextlib.aclosing(answers):
                async for answer in answers:
                    yield rewriter.answer(answer)

    async def _forward(self, path: str, request: bytes, metadata: Metadata, timeout_s: float | None) -> bytes:
        rewriter = self._rewriters.get(path, UNCHANGED)
        return rewriter.answer(await self._upstream.ask(path, rewriter.request(request), metadata, timeout_s))

    async def _read(self, octets: bytes, metadata: Metadata, timeout_s: float | None) -> bytes:
        """Answer a Range. A serializable one may be answered from the cache."""
        path = methods.RANGE.path
        request = rpc.RangeRequest.FromString(octets)
        caller = identity(metadata)
        if not request.serializable or any(name == "hasleader" for name, _ in caller):
            return await self._forward(path, octets, metadata, timeout_s)
        if self._is_ordered:
            return await self._read_in_order(request, metadata, timeout_s)
        question = octets, tuple(caller)
        kept = self._cache.get(question, time.monotonic())
        if kept is not None:
            return kept
        begun = self._cache.begin(question, Interval.of(request), time.monotonic())
        answer = await self._forward(path, octets, metadata, timeout_s)
        self._cache.finish(question, begun, answer)
        return answer

    async def _read_in_order(self, request: rpc.RangeRequest, metadata: Metadata, timeout_s: float | None) -> bytes:
        """Answer a serializable Range, by the cluster if the member is behind an earlier answer."""
        path = methods.RANGE.path
        answer = await self._forward(path, request.SerializeToString(), metadata, timeout_s)
        revision = rpc.RangeResponse.FromString(answer).header.revision
        if revision < self._newest:
            request.serializable = False
            return await self._forward(path, request.SerializeToString(), metadata, timeout_s)
        self._newest = revision
        return answer

    def _forget(self, path: str, request: bytes) -> None:
        """Remove the kept answers that a write may have changed."""
        match path:
            case methods.PUT.path:
                self._cache.invalidate(Interval.of(rpc.PutRequest.FromString(request)))
            case methods.DELETE_RANGE.path:
                self._cache.invalidate(Interval.of(rpc.DeleteRangeRequest.FromString(request)))
            case methods.TXN.path:
                self._cache.invalidate(*written_by(rpc.TxnRequest.FromString(request)))
            case methods.LEASE_GRANT.path:
                pass
            case _:
                self._cache.clear()

    async def _stream(
        self, path: str, requests: AsyncIterator[bytes], metadata: Metadata, timeout_s: float | None
    ) -> AsyncGenerator[bytes, None]:
        call = await self._upstream.stream(path, metadata, timeout_s)
        sending = asyncio.ensure_future(_send(requests, call))
        try:
            async for answer in call:
                yield answer
        finally:
            sending.cancel()
            call.cancel()

    @contextlib.contextmanager
    def _counted(self, path: str) -> Iterator[None]:
        """Count a call, and convert its errors to CallFailed."""
        with self._tallies.call(path) as outcome:
            try:
                yield
            except (grpc.aio.AioRpcError, NoEndpointsError, DecodeError, CallFailed) as error:
                failure = _failure(error)
                outcome.code = Code(failure.error.code)
                raise failure from None


def _failure(error: grpc.aio.AioRpcError | NoEndpointsError | DecodeError | CallFailed) -> CallFailed:
    match error:
        case CallFailed():
            return error
        case DecodeError():
            return CallFailed(MALFORMED_REQUEST)
        case _:
            return failed(error)


async def _send(requests: AsyncIterator[bytes], call: Any) -> None:
    """Forward requests until the upstream call ends. The task that reads the answers reports the error."""
    try:
        async for request in requests:
            await call.write(request)
        await call.done_writing()
    except (grpc.aio.AioRpcError, asyncio.InvalidStateError):
        return


def identity(metadata: Metadata) -> Metadata:
    """The part of the metadata that decides what a caller may see."""
    return sorted((name, value) for name, value in metadata if name in IDENTITY)
