"""Asynchronous calls of etcd's API, by users with tokens. Each channel reconnects at once after any failure."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any, Final

import grpc
from google.protobuf.message import Message

from harness.callers.rpc import described, method_for
from harness.checking.client import TOKEN_TROUBLE
from quorate.proto import rpc_pb2
from quorate.wire import errors

PASSWORD: Final = "secret"
LOGIN_S: Final = 3.0  # before a stream
OPTIONS: Final = [
    ("grpc.max_receive_message_length", -1),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 500),
    ("grpc.enable_retries", 0),
]


class User:
    """A user, and the token that all its connections share. Sends no token until a server demands one."""

    def __init__(self, name: str, token: str = "") -> None:
        self.name = name
        self.token = token
        self._is_asked = False
        self._login = asyncio.Lock()

    @property
    def metadata(self) -> tuple[tuple[str, str], ...]:
        return (("token", self.token),) if self.token else ()

    async def log_in(self, caller: AsyncCaller, timeout_s: float) -> None:
        """Log in if a token is needed. Raises `grpc.RpcError` if the member does not issue one."""
        if self.token or not self._is_asked:
            return
        async with self._login:
            if self.token or not self._is_asked:
                return
            request = rpc_pb2.AuthenticateRequest(name=self.name, password=PASSWORD)
            try:
                self.token = (await caller.method(request)(request, timeout=timeout_s)).token
            except grpc.aio.AioRpcError as error:
                if error.details() != errors.AUTH_NOT_ENABLED.text:
                    raise
                self._is_asked = False

    def refused(self, token: str, text: str) -> None:
        """Record why a call with this token was rejected."""
        if text in TOKEN_TROUBLE:
            self._is_asked = True
            if token == self.token:
                self.token = ""


class Anonymous(User):
    """A caller who keeps an invalid token and never logs in."""

    def refused(self, token: str, text: str) -> None:
        return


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
        await self.user.log_in(self, timeout_s)
        with self._noting_refusal():
            return await self.method(request)(request, timeout=timeout_s, metadata=self.user.metadata)

    @asynccontextmanager
    async def stream(self, request: Message, timeout_s: float | None) -> AsyncIterator[Any]:
        """A bidirectional stream with this one request. It stays open until the end of the block."""
        ended = asyncio.Event()

        async def requests() -> AsyncIterator[Message]:
            yield request
            await ended.wait()

        await self.user.log_in(self, LOGIN_S)
        method = self._channel.stream_stream(*described(method_for(request.DESCRIPTOR)))
        call = method(requests(), timeout=timeout_s, metadata=self.user.metadata)
        try:
            with self._noting_refusal():
                yield call
        finally:
            ended.set()
            call.cancel()

    def told(self, request: Message, timeout_s: float) -> Any:
        """A call with one request and a stream of answers."""
        call = self._channel.unary_stream(*described(method_for(request.DESCRIPTOR)))
        return call(request, timeout=timeout_s, metadata=self.user.metadata)

    @contextmanager
    def _noting_refusal(self) -> Iterator[None]:
        token = self.user.token
        try:
            yield
        except grpc.aio.AioRpcError as error:
            self.user.refused(token, error.details() or "")
            raise

    def method(self, request: Message) -> Any:
        """The unary method for such requests. It adds no token."""
        if type(request) not in self._unary:
            self._unary[type(request)] = self._channel.unary_unary(*described(method_for(request.DESCRIPTOR)))
        return self._unary[type(request)]
