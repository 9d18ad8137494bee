"""Users: a name with its password, and the token that all connections of the user share."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import grpc

from harness.checking.client import TOKEN_TROUBLE
from quorate.proto import rpc_pb2
from quorate.wire import errors

Login = Callable[[rpc_pb2.AuthenticateRequest, float], Awaitable[rpc_pb2.AuthenticateResponse]]

PASSWORD: Final = "secret"


class User:
    """A user. Sends no token until a server demands one."""

    def __init__(self, name: str, token: str = "") -> None:
        self.name = name
        self.token = token
        self._is_asked = False
        self._login = asyncio.Lock()

    @property
    def metadata(self) -> tuple[tuple[str, str], ...]:
        return (("token", self.token),) if self.token else ()

    async def log_in(self, login: Login, timeout_s: float) -> None:
        """Log in if a token is needed. Raises `grpc.RpcError` if the member does not issue one."""
        if self.token or not self._is_asked:
            return
        async with self._login:
            if self.token or not self._is_asked:
                return
            request = rpc_pb2.AuthenticateRequest(name=self.name, password=PASSWORD)
            try:
                self.token = (await login(request, timeout_s)).token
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

    async def log_in(self, login: Login, timeout_s: float) -> None:
        return

    def refused(self, token: str, text: str) -> None:
        return
