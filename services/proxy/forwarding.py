"""The gRPC server of the proxy: a handler for every method, including methods of later etcd versions."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from typing import Any, Final

import grpc

from quorate.proto import health_pb2, rpc_pb2, v3election_pb2, v3lock_pb2
from quorate.proxy.grpc.exchange import Exchange
from quorate.proxy.grpc.upstream import Metadata
from quorate.wire.errors import CallFailed

NOT_PASSED_ON: Final = ("grpc-", ":", "user-agent", "content-type")  # headers of a connection, not of a call
CODES: Final = {code.value[0]: code for code in grpc.StatusCode}


def _unary_paths() -> frozenset[str]:
    return frozenset(
        f"/{service.full_name}/{method.name}"
        for file in (rpc_pb2, v3lock_pb2, v3election_pb2, health_pb2)
        for service in file.DESCRIPTOR.services_by_name.values()
        for method in service.methods
        if not (method.client_streaming or method.server_streaming)
    )


UNARY: Final = _unary_paths()


class Forwarding(grpc.GenericRpcHandler):  # type: ignore[misc]  # grpcio has no types
    """Passes calls to the exchange."""

    def __init__(self, exchange: Exchange) -> None:
        self._exchange = exchange

    def service(self, details: Any) -> Any:
        """Return the handler for a request's path; called by grpcio."""
        path: str = details.method
        if path in UNARY:
            return grpc.unary_unary_rpc_method_handler(self._ask(path))
        return grpc.stream_stream_rpc_method_handler(self._converse(path))

    def _ask(self, path: str) -> Callable[[bytes, Any], Awaitable[bytes]]:
        async def ask(request: bytes, context: Any) -> bytes:
            try:
                return await self._exchange.ask(path, request, passed_on(context), context.time_remaining())
            except CallFailed as failure:
                await context.abort(CODES[failure.error.code], failure.error.text)
                raise

        return ask

    def _converse(self, path: str) -> Callable[[AsyncIterator[bytes], Any], AsyncIterator[bytes]]:
        async def converse(requests: AsyncIterator[bytes], context: Any) -> AsyncIterator[bytes]:
            answers = self._exchange.converse(path, requests, passed_on(context), context.time_remaining())
            async with aclosing(answers):
                try:
                    async for answer in answers:
                        yield answer
                except CallFailed as failure:
                    await context.abort(CODES[failure.error.code], failure.error.text)

        return converse


def passed_on(context: Any) -> Metadata:
    """The client's own metadata of a call, such as its token, hasleader and its version."""
    return [(key, value) for key, value in context.invocation_metadata() or () if not key.startswith(NOT_PASSED_ON)]
