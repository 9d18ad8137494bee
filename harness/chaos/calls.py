"""Asynchronous calls of etcd's API, with one channel per endpoint that reconnects at once after any failure."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from typing import Any, Final

import grpc
from google.protobuf.message import Message

from harness.callers.rpc import described, method_for, method_of
from harness.chaos.users import User
from quorate.proto import rpc_pb2

OPTIONS: Final = [
    ("grpc.max_receive_message_length", -1),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 500),
    ("grpc.enable_retries", 0),
]


class AsyncCaller:
    """Calls one endpoint; a request's type selects the method. `grpc.RpcError` has the server's code and text."""

    def __init__(self, endpoint: str, user: User) -> None:
        self.endpoint = endpoint
        self.user = user
        self._channel = grpc.aio.insecure_channel(endpoint, options=OPTIONS)
        self._unary: dict[type[Message], Any] = {}

    async def close(self) -> None:
        await self._channel.close()

    async def unary(self, request: Message, timeout_s: float) -> Any:
        """The answer to one call."""
        await self.user.log_in(self.login, timeout_s)
        token = self.user.token
        try:
            return await self._method(request)(request, timeout=timeout_s, metadata=self.user.metadata)
        except grpc.aio.AioRpcError as error:
            self.user.refused(token, error.details() or "")
            raise

    async def login(self, request: rpc_pb2.AuthenticateRequest, timeout_s: float) -> Any:
        """The answer to a call that is sent without a token."""
        return await self._method(request)(request, timeout=timeout_s)

    def stream(self, name: str, requests: AsyncIterator[Message] | Iterable[Message], timeout_s: float | None) -> Any:
        """A bidirectional stream: iterate it for the answers, and end it with `cancel()`."""
        call = self._channel.stream_stream(*described(method_of(name)))
        return call(requests, timeout=timeout_s, metadata=self.user.metadata)

    def told(self, request: Message, timeout_s: float) -> Any:
        """A call with one request and a stream of answers."""
        call = self._channel.unary_stream(*described(method_for(request.DESCRIPTOR)))
        return call(request, timeout=timeout_s, metadata=self.user.metadata)

    def _method(self, request: Message) -> Any:
        if type(request) not in self._unary:
            self._unary[type(request)] = self._channel.unary_unary(*described(method_for(request.DESCRIPTOR)))
        return self._unary[type(request)]
