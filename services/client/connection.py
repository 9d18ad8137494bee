"""Calls to a cluster, with or without a user: tokens, and a pool of connections for each event loop."""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from typing import Final, Self, TypeVar

from google.protobuf.message import DecodeError, Message

from quorate.client import errors, methods
from quorate.client.endpoints import ChannelOptions, Endpoint
from quorate.client.errors import ClosedError, EtcdError

# names of 0.1.0
from quorate.client.errors import OutcomeUnknownError as OutcomeUnknownError
from quorate.client.methods import A, Method, Q
from quorate.client.tls import TlsFiles
from quorate.client.transport import attempts
from quorate.client.transport.attempts import UnaryRequest
from quorate.client.transport.channel import Call
from quorate.client.transport.pool import FOREVER, Pool, seconds_until
from quorate.proto import rpc_pb2 as rpc

T = TypeVar("T", bound=Message)
Metadata = tuple[tuple[str, str], ...]

REFUSALS_MAX: Final = 3  # retries with a new token in one call: users may change while it is fetched
API_VERSION: Final = ("client-api-version", "3.7")
HAS_LEADER: Final = ("hasleader", "true")  # makes a member without a leader reject the call at once
TOKEN_REFUSED: Final = frozenset({errors.INVALID_TOKEN_TEXT, errors.OLD_REVISION_TEXT})


class Connection:
    """Calls to a cluster. Usable from any number of event loops; each has connections of its own."""

    def __init__(
        self,
        endpoints: Sequence[Endpoint],
        tls: TlsFiles | None = None,
        options: ChannelOptions | None = None,
        user: str | None = None,
        password: str | None = None,
        timeout_s: float | None = None,
        token: str | None = None,
    ) -> None:
        """`token` is sent in place of the token of a user, and is never renewed."""
        self._endpoints = endpoints
        self._tls = tls
        self._options = options or ChannelOptions()
        self._user = user
        self._password = password or ""
        self._timeout_s = timeout_s
        self._token = token
        # By event loop. After a fork the parent's stay here unused: closing them would disturb the parent.
        self._pools: dict[asyncio.AbstractEventLoop, Pool] = {}
        self._is_closed = False

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    @property
    def endpoints(self) -> list[str]:
        """The endpoints as the caller wrote them."""
        return [endpoint.text for endpoint in self._endpoints]

    def deadline(self, timeout_s: float | None) -> float:
        """The moment at which a call must be finished; None means the client's default limit."""
        limit_s = timeout_s if timeout_s is not None else self._timeout_s
        return FOREVER if limit_s is None else time.monotonic() + limit_s

    async def call(self, method: Method[Q, A], request: Q, timeout_s: float | None = None) -> A:
        """The answer to one call; EtcdError if there is none in time."""
        body = request.SerializeToString()
        if len(body) > self._options.send_bytes_max:
            text = f"trying to send message larger than max ({len(body)} vs. {self._options.send_bytes_max})"
            raise EtcdError(errors.RESOURCE_EXHAUSTED, text)
        extra = (HAS_LEADER,) if methods.wants_leader(method, request) else ()
        deadline = self.deadline(timeout_s)
        refusals = 0
        while True:
            token = await self.sign_in(deadline)
            try:
                return await self._send(method, body, (*_metadata(token), *extra), deadline)
            except EtcdError as error:
                if not self._is_token_refused(error, token) or refusals == REFUSALS_MAX:
                    raise
                refusals += 1
                self._forget(token)

    async def sign_in(self, deadline: float | None = None) -> str | None:
        """The user's token, fetched if necessary; None without a user or while the cluster has auth disabled."""
        if self._user is None or self._token is not None:
            return self._token or None
        deadline = FOREVER if deadline is None else deadline
        signing_in = self._pool().signing_in
        try:
            async with asyncio.timeout(seconds_until(deadline)):  # another call may sign in, with a later deadline
                await signing_in.acquire()
        except TimeoutError:
            raise errors.ConnectError(self._pool().reasons()) from None
        try:
            if self._token is None:
                self._token = await self._authenticate(deadline)
        finally:
            signing_in.release()
        return self._token or None

    async def connect(self, deadline: float) -> None:
        """Wait until an endpoint is connected; ConnectError if none is before the deadline."""
        await self._pool().next(deadline)

    async def stream(self, path: str, hasleader: bool = False, timeout_s: float | None = None) -> Call:
        """Start a stream in both directions, at the next endpoint."""
        deadline = self.deadline(timeout_s)
        metadata = _metadata(await self.sign_in(deadline))
        return await self._pool().stream(path, (*metadata, HAS_LEADER) if hasleader else metadata, deadline)

    def encode_watch(self, request: rpc.WatchRequest) -> bytes:
        """Encode a request of a watcher."""
        return request.SerializeToString()

    def decode_watch(self, message: bytes) -> rpc.WatchResponse:
        """Decode a response to a watcher."""
        return rpc.WatchResponse.FromString(message)

    async def download(
        self, path: str, request: bytes, decode: Callable[[bytes], T], timeout_s: float | None = None
    ) -> AsyncIterator[T]:
        """The answers of a streaming call. The server waits while they are not read."""
        ends_at = None if timeout_s is None else asyncio.get_running_loop().time() + timeout_s
        return _messages(await self.stream(path, timeout_s=timeout_s), request, decode, ends_at)

    def forget_token(self, error: EtcdError) -> bool:
        """Handle a failed stream: drop the token if it was the reason. Returns whether to retry with a new one."""
        refused = self._is_token_refused(error, self._token)
        if refused:
            self._forget(self._token)
        return refused

    async def close(self) -> None:
        """Close the connections of every event loop; calls still running fail."""
        self._is_closed = True
        here = asyncio.get_running_loop()
        for loop, pool in self._pools.items():
            if loop is here:
                pool.close()
                await asyncio.sleep(0)  # the loop closes the sockets in its next turn
            elif not loop.is_closed() and pool.pid == os.getpid():
                with suppress(RuntimeError):  # closed meanwhile
                    loop.call_soon_threadsafe(pool.close)

    def _pool(self) -> Pool:
        if self._is_closed:
            raise ClosedError
        loop = asyncio.get_running_loop()
        pool = self._pools.get(loop)
        if pool is None:
            for ended in [each for each in self._pools if each.is_closed()]:
                del self._pools[ended]
            pool = self._pools[loop] = Pool(self._endpoints, self._tls, self._options)
        return pool

    async def _send(self, method: Method[Q, A], body: bytes, metadata: Metadata, deadline: float) -> A:
        request = UnaryRequest(method.path, body, metadata, method.is_stream)
        attempt = attempts.read if method.is_read else attempts.write
        try:
            return method.decode(await attempt(self._pool(), request, deadline))
        except DecodeError:
            raise EtcdError(errors.INTERNAL, "the server's answer is no message of etcd's API") from None
        except EtcdError:
            if self._is_closed:
                raise ClosedError from None
            raise

    async def _authenticate(self, deadline: float) -> str:
        request = rpc.AuthenticateRequest(name=self._user or "", password=self._password)
        while True:
            try:
                return (
                    await self._send(methods.AUTHENTICATE, request.SerializeToString(), (API_VERSION,), deadline)
                ).token
            except EtcdError as error:
                if error.text == errors.AUTH_NOT_ENABLED_TEXT:
                    return ""
                if error.text != errors.OLD_REVISION_TEXT:  # else users changed meanwhile
                    raise

    def _is_token_refused(self, error: EtcdError, token: str | None) -> bool:
        if self._user is None:
            return False
        return error.text in TOKEN_REFUSED or (error.text == errors.USER_EMPTY_TEXT and not token)

    def _forget(self, token: str | None) -> None:
        if (self._token or None) == token:  # else another call has fetched a new one already
            self._token = None


async def _messages(
    call: Call, request: bytes, decode: Callable[[bytes], T], ends_at: float | None
) -> AsyncIterator[T]:
    try:
        call.send(request, ends=True)
        while True:
            async with asyncio.timeout_at(ends_at):
                message = await call.receive()
            if message is None:
                return
            yield decode(message)
    except TimeoutError:
        raise errors.LateError from None
    finally:
        call.cancel()


def _metadata(token: str | None) -> Metadata:
    return (API_VERSION, ("token", token)) if token else (API_VERSION,)
