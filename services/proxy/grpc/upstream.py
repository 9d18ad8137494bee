"""The cluster behind the proxy: the connections of the client library, used round-robin for calls in bytes."""

from __future__ import annotations

import asyncio
import errno
import ssl
import time
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Sequence
from contextlib import contextmanager
from math import inf
from pathlib import Path
from typing import Final

from cryptography.x509.oid import NameOID
from google.protobuf.message import DecodeError

from quorate.client import methods
from quorate.client.endpoints import ChannelOptions, parse_all
from quorate.client.errors import LEARNER_TEXT, ConnectError, EtcdError, NoEndpointsError
from quorate.client.methods import A, Method, Q
from quorate.client.tls import ALPN, TlsFiles
from quorate.client.transport.channel import Call, Lost
from quorate.client.transport.pool import Pool
from quorate.node import logs
from quorate.node.tls import certificates
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.errors import CONTEXT_DEADLINE_EXCEEDED, MALFORMED_REQUEST, CallFailed, Code

log = logs.named("upstream")

Headers = tuple[tuple[str, str], ...]  # the metadata of a call, as it is sent

OWN_CALL_S: Final = 5.0
READS: Final = frozenset(
    method.path for method in vars(methods).values() if isinstance(method, Method) and method.is_read
)


def check_nameless(tls: TlsFiles | None) -> None:
    """ValueError if the proxy's certificate has a common name, or is none. OSError if it cannot be read.

    A member takes that name for the user of each call without a token, so all clients would get its permissions.
    """
    if tls is None or not tls.cert:
        return
    try:
        subject = certificates.load(Path(tls.cert).read_bytes()).subject
    except ValueError:
        raise ValueError(f"open {tls.cert}: no certificate in pem") from None
    for name in subject.get_attributes_for_oid(NameOID.COMMON_NAME):
        if name.value:
            raise ValueError(
                f"cert has non empty Common Name ({name.value!s}): {tls.cert}; clients without a token would act as "
                "this user, so issue --cert without a name: `quorateutl cert issue DIRECTORY proxy --profile client "
                "--no-cn`"
            )


class NamelessFiles(TlsFiles):
    """The proxy's files. A certificate that is renewed with a common name counts as unusable."""

    def context(self, alpn: Sequence[str] = ALPN) -> ssl.SSLContext:
        loaded = super().context(alpn)
        try:
            check_nameless(self)
        except ValueError as error:
            raise OSError(errno.EINVAL, str(error), self.cert) from None
        return loaded


class Upstream:
    """The endpoints in round-robin order; unreachable ones are skipped. Every failure of a call is a CallFailed."""

    def __init__(self, endpoints: Sequence[str], tls: NamelessFiles | None, options: ChannelOptions) -> None:
        self.endpoints = list(endpoints)
        self._pool = Pool(parse_all(endpoints), tls, options)
        self._dial_s = options.dial_timeout_s

    async def forward(self, path: str, request: bytes, headers: Headers, timeout_s: float | None) -> bytes:
        """The answer to a unary call. If the call certainly had no effect, it is retried at the other endpoints.

        `timeout_s` is passed on to the member; the caller has to enforce it.
        """
        deadline = inf if timeout_s is None else time.monotonic() + timeout_s
        with _as_call_failed():
            for _ in self._pool.links[1:]:
                try:
                    return await self._attempt(path, request, headers, deadline)
                except EtcdError as error:
                    is_unsent = error.text == LEARNER_TEXT or (isinstance(error, Lost) and error.unsent)
                    if not is_unsent and not (error.code == Code.UNAVAILABLE and path in READS):
                        raise
            return await self._attempt(path, request, headers, deadline)

    async def call(self, method: Method[Q, A], request: Q, headers: Headers = (), timeout_s: float = OWN_CALL_S) -> A:
        """The answer to a call that the proxy makes itself."""
        try:
            async with asyncio.timeout(timeout_s):
                return method.decode(await self.forward(method.path, request.SerializeToString(), headers, timeout_s))
        except TimeoutError:
            raise CallFailed(CONTEXT_DEADLINE_EXCEEDED) from None

    async def stream(self, path: str, requests: AsyncIterator[bytes], headers: Headers) -> AsyncGenerator[bytes, None]:
        """The answers to a stream of requests. The member waits while they are not read."""
        with _as_call_failed():
            call = await self._pool.stream(path, headers, time.monotonic() + self._dial_s)
            sending = asyncio.create_task(_send(requests, call))
            try:
                while (answer := await call.receive()) is not None:
                    yield answer
            finally:
                sending.cancel()
                call.cancel()

    async def follow_members(self, interval_s: float) -> None:
        """Update the endpoints from the members' client URLs at intervals, for ever."""
        while True:
            await asyncio.sleep(interval_s)
            try:
                answer = await self.call(methods.MEMBER_LIST, rpc.MemberListRequest(), timeout_s=self._dial_s)
                found = [url for member in answer.members if not member.isLearner for url in member.clientURLs]
                if found and found != self.endpoints:
                    self._pool.replace(parse_all(found))
                    self.endpoints = found
                    log.info("endpoints changed", endpoints=found)
            except (CallFailed, EtcdError) as error:
                log.warn("failed to list the members", error=str(error))

    def close(self) -> None:
        """Close all connections; calls still running fail."""
        self._pool.close()

    async def _attempt(self, path: str, request: bytes, headers: Headers, deadline: float) -> bytes:
        channel = (await self._pool.next(time.monotonic() + self._dial_s)).ready
        assert channel is not None, "the pool returns a connected link"
        call = await channel.call(path, headers, deadline, keeps_all=True)
        try:
            call.send(request, ends=True)
            return await call.answer()
        finally:
            call.cancel()


@contextmanager
def _as_call_failed() -> Iterator[None]:
    """Convert the errors of the library: what the cluster returned, or that no member can be reached."""
    try:
        yield
    except (EtcdError, OSError) as error:
        if not isinstance(error, EtcdError):
            log.error("the TLS files cannot be used", error=str(error))
        known = error if isinstance(error, EtcdError) and not isinstance(error, ConnectError) else NoEndpointsError()
        raise CallFailed.of(known.code if known.code <= max(Code) else Code.UNKNOWN, known.text) from None


async def _send(requests: AsyncIterator[bytes], call: Call) -> None:
    try:
        async for request in requests:
            call.send(request)
            await call.drain()
        call.half_close()
    except DecodeError:  # of a request that was to get a prefix
        call.cancel(EtcdError(MALFORMED_REQUEST.code, MALFORMED_REQUEST.text))
