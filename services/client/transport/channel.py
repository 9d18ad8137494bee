"""One connection to one endpoint, with concurrent calls. Pings detect a dead peer.

A frozen or disconnected peer does not close its connection, so only time reveals it. While calls are open, the client
pings a connection that was silent for `keepalive_time_s`, and closes it if the ping is not answered. etcd and Quorate
disconnect a client that pings more often than every 5 s, but any data from them allows one ping at once.
On a slow link a ping waits behind other bytes, so the time for its answer begins when those have passed.
"""

from __future__ import annotations

import asyncio
import ssl
import time
from collections import deque
from collections.abc import MutableSequence
from contextlib import suppress
from functools import partial
from math import ceil, inf
from typing import Any, Final, cast
from urllib.parse import unquote

from quorate.client import errors
from quorate.client.endpoints import ChannelOptions
from quorate.client.errors import EtcdError
from quorate.client.tls import explain
from quorate.client.transport import http2
from quorate.client.transport.http2 import (
    Data,
    GoAway,
    Headers,
    Http2Session,
    Pong,
    ProtocolError,
    Reset,
    SettingsReceived,
)
from quorate.proto.frames import FRAME_BYTES_DEFAULT, REFUSED_STREAM

USER_AGENT: Final = "quorate-client"
PING_MIN_S: Final = 5.1  # the servers' least time between two pings, and a margin
SLOWEST_BYTES_PER_S: Final = 32_000  # of a link that is not taken for dead while it sends a large request
TIMEOUT_UNITS: Final = (("m", 0.001), ("S", 1), ("M", 60), ("H", 3600))
TIMEOUT_AMOUNT_MAX: Final = 99_999_999  # grpc-timeout has at most eight digits
PREFIX_BYTES: Final = 5  # compressed or not, and the length of the message

# gRPC codes for a reset stream and for a non-gRPC answer, from its tables (doc/http-grpc-status-mapping.md,
# PROTOCOL-HTTP2.md). The server never processed a refused stream.
RESET_CODES: Final = {7: errors.UNAVAILABLE, 8: errors.CANCELLED, 11: errors.RESOURCE_EXHAUSTED, 12: 7}
HTTP_CODES: Final = {"400": 13, "401": 16, "403": 7, "404": 12, **dict.fromkeys(("429", "502", "503", "504"), 14)}


class Lost(EtcdError):
    """A call that ended without a status from the server. `unsent` means that the server cannot have executed it."""

    def __init__(self, code: int, text: str, unsent: bool = False) -> None:
        super().__init__(code, text)
        self.unsent = unsent


def is_transient(error: EtcdError) -> bool:
    """Whether a call that changes nothing may succeed if it is repeated. Proxies end calls in all of these ways."""
    return error.code == errors.UNAVAILABLE or (
        isinstance(error, Lost) and error.code in (errors.INTERNAL, errors.CANCELLED)
    )


def is_grpc(headers: dict[str, str]) -> bool:
    """Whether the first headers of an answer announce gRPC messages, and not a web page."""
    return headers.get(":status") == "200" and headers.get("content-type", "").startswith("application/grpc")


class Call:
    """The messages of one call. `receive` returns them in order, and None when the call succeeded and is over."""

    __slots__ = ("_channel", "_ended", "_messages", "_partial", "_unread_bytes", "_waiter", "keeps_all", "stream_id")

    def __init__(self, channel: Channel, stream_id: int, keeps_all: bool) -> None:
        self.stream_id = stream_id
        self.keeps_all = keeps_all  # its reader consumes everything at once: no need to slow the server
        self._channel = channel
        self._partial = bytearray()
        self._messages: deque[bytes] = deque()
        self._unread_bytes = 0  # bytes of unread messages; above a limit the server has to wait
        self._ended: EtcdError | bool = False  # True: succeeded
        self._waiter: asyncio.Future[None] | None = None

    def send(self, message: bytes, ends: bool = False) -> None:
        """Send a message; `ends` marks the last one."""
        self._channel.send(self.stream_id, b"\0" + len(message).to_bytes(4) + message, ends)

    async def drain(self) -> None:
        """Wait until the server's windows have admitted all messages, or the call is over."""
        await self._channel.drain(self.stream_id)

    def half_close(self) -> None:
        """Signal the end of the messages."""
        self._channel.send(self.stream_id, b"", ends=True)

    async def receive(self) -> bytes | None:
        """The next message; None at the end; EtcdError if the call failed."""
        while not self._messages:
            if self._ended is True:
                return None
            if isinstance(self._ended, EtcdError):
                raise self._ended
            self._waiter = asyncio.get_running_loop().create_future()
            try:
                await self._waiter
            finally:
                self._waiter = None
        message = self._messages.popleft()
        if not self._messages and self._unread_bytes:
            self._channel.consumed(self.stream_id, self._unread_bytes)
            self._unread_bytes = 0
        return message

    async def answer(self) -> bytes:
        """The answer of a call that has exactly one."""
        message = await self.receive()
        if message is None:
            raise Lost(errors.INTERNAL, "the server ended the call without an answer")
        while await self.receive() is not None:
            pass
        return message

    def cancel(self, error: EtcdError | None = None) -> None:
        """Cancel the call, with this error for its reader. If it is still open, the server is notified."""
        if self._ended is False:
            self._channel.forget(self.stream_id, reset=True)
            self.end(error or EtcdError(errors.CANCELLED, "the call was cancelled"))

    def abandon(self) -> None:
        """Cancel the call when its owner is garbage-collected, in any thread."""
        if self._ended is False:
            with suppress(RuntimeError):  # the loop is closed, and the connection with it
                self._channel.loop.call_soon_threadsafe(self.cancel)

    def feed(self, payload: bytes, size: int) -> None:
        """Process received bytes of the answer."""
        self._partial += payload
        while len(self._partial) >= PREFIX_BYTES:
            end = PREFIX_BYTES + int.from_bytes(self._partial[1:PREFIX_BYTES])
            if end - PREFIX_BYTES > self._channel.receive_bytes_max:
                text = f"Received message larger than max ({end - PREFIX_BYTES} vs. {self._channel.receive_bytes_max})"
                self.cancel(EtcdError(errors.RESOURCE_EXHAUSTED, text))
                return
            if len(self._partial) < end:
                break
            if self._partial[0]:
                self.cancel(EtcdError(errors.INTERNAL, "the server compressed an answer, which nobody asked for"))
                return
            self._messages.append(bytes(self._partial[PREFIX_BYTES:end]))
            del self._partial[:end]
        if self.keeps_all or not self._messages:
            self._channel.consumed(self.stream_id, size)
        else:
            self._unread_bytes += size
        self._wake()

    def finish(self, fields: dict[str, str]) -> None:
        """Process the trailers, which hold the server's status."""
        status = fields.get("grpc-status")
        if status is None:
            if is_grpc(fields) or ":status" not in fields:
                self.end(Lost(errors.INTERNAL, "the server ended the call without a status"))
            else:
                http = fields[":status"]
                self.end(
                    Lost(HTTP_CODES.get(http, errors.UNKNOWN), f"the server is no gRPC server: HTTP status {http}")
                )
        elif status == "0":
            self.end(Lost(errors.INTERNAL, "the server ended the call within a message") if self._partial else None)
        else:
            code = int(status) if status.isascii() and status.isdigit() else errors.UNKNOWN
            self.end(errors.named(code, unquote(fields.get("grpc-message", "")) or f"status {code}"))

    def reset(self, code: int) -> None:
        """The server has reset the stream."""
        text = f"the server dropped the call (HTTP/2 error {code})"
        self.end(Lost(RESET_CODES.get(code, errors.INTERNAL), text, unsent=code == REFUSED_STREAM))

    def end(self, error: EtcdError | None) -> None:
        """End the call; no more messages follow."""
        if self._ended is False:
            self._ended = error or True
            self._wake()

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)


class Channel(asyncio.Protocol):
    """A connection to `authority`. `is_open` from the server's first data until the connection is lost or closed."""

    def __init__(self, authority: str, secure: bool, options: ChannelOptions) -> None:
        self.is_open = False
        self.receive_bytes_max = options.receive_bytes_max
        self.received_at = time.monotonic()
        self.loop = asyncio.get_running_loop()
        self.opened: asyncio.Future[None] = self.loop.create_future()
        self._options = options
        self._secure = secure
        self._session = Http2Session()
        self._calls: dict[int, Call] = {}
        self._transport: asyncio.Transport | None = None
        self._fixed = ((":method", "POST"), (":scheme", "https" if secure else "http"), (":authority", authority))
        self._blocks: dict[tuple[str, tuple[tuple[str, str], ...]], bytes] = {}
        self._pinged_at: float | None = None  # when the unanswered ping was sent
        self._ping_again_at = 0.0
        self._sent_until = 0.0  # when the slowest link would have delivered all bytes that were written
        self._probes: list[asyncio.Future[None]] = []  # writes that wait for a sign of life
        self._keepalive: asyncio.TimerHandle | None = None
        self._queued: deque[asyncio.Future[None]] = deque()  # calls that wait at the limit of streams
        self._reason = "the connection was closed"
        self._goaway_text = ""  # the text of the server's GOAWAY

    # --- for callers ---

    @property
    def calls(self) -> int:
        """The number of open calls."""
        return len(self._calls)

    @property
    def calls_max(self) -> int:
        """The server's limit of open calls."""
        return self._session.streams_max

    async def call(
        self, path: str, metadata: tuple[tuple[str, str], ...], deadline: float = inf, keeps_all: bool = False
    ) -> Call:
        """Start a call that the server ends at the deadline. Raises Lost, with `unsent`, if the connection is closed or
        has no free stream in time.
        """
        while self.is_open and self.calls >= self.calls_max:
            await self._wait_for_stream(deadline)
        if not self.is_open:
            raise Lost(errors.UNAVAILABLE, self._reason, unsent=True)
        block = self._block(path, metadata)
        if deadline != inf:
            block += http2.header_block((("grpc-timeout", grpc_timeout(deadline - time.monotonic())),))
        call = Call(self, self._session.open(block), keeps_all)
        self._calls[call.stream_id] = call
        if self._keepalive is None:
            self._check_keepalive()
        if self._session.is_exhausted:
            self.retire("all its streams are used up")
        return call

    def send(self, stream_id: int, data: bytes, ends: bool) -> None:
        """Send bytes of a call's message."""
        self._session.send(stream_id, data, ends)
        self._flush()

    async def drain(self, stream_id: int) -> None:
        """Wait until a call has no unsent bytes."""
        while stream_id in self._calls and self._session.has_unsent(stream_id):
            self._probes.append(probe := self.loop.create_future())
            await probe

    def consumed(self, stream_id: int, size: int) -> None:
        """Record that a call's reader has consumed this many bytes."""
        self._session.consumed(stream_id, size)
        self._flush()

    def forget(self, stream_id: int, reset: bool = False) -> None:
        """Remove a finished call."""
        self._session.close(stream_id, reset)
        if self._calls.pop(stream_id, None) is not None:
            self._flush()
            self._wake_one()
        if not self._calls and not self.is_open and self._transport is not None:
            self._transport.close()

    async def responds(self, within_s: float) -> bool:
        """Whether the peer sends anything in time after a ping. While no ping is allowed, the last answer counts."""
        self.probe_soon()
        if self.is_open and self._pinged_at is not None:
            probe = self.loop.create_future()
            self._probes.append(probe)
            await asyncio.wait((probe,), timeout=within_s)
            return probe.done() and self.is_open
        return self.is_open

    def probe_soon(self) -> None:
        """Ping now if that is allowed, and close the connection if there is no answer."""
        if time.monotonic() >= self._ping_again_at and (self.is_open or self._calls):
            self._ping()

    def close(self, reason: str = "the client was closed") -> None:
        """End the connection and all calls on it."""
        self._end(reason)
        if self._transport is not None:
            self._transport.abort()

    # --- for the event loop ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's is none by name
        secured = transport.get_extra_info("ssl_object")
        if isinstance(secured, ssl.SSLObject) and secured.selected_alpn_protocol() != "h2":
            self.close("does not offer HTTP/2 over TLS")
            return
        self._flush()

    def data_received(self, data: bytes) -> None:
        self.received_at = time.monotonic()
        _release(self._probes)
        try:
            events = self._session.receive(data)
        except ProtocolError as error:
            self.close(str(error))
            return
        for event in events:
            self._handle(event)
        self._flush()

    def connection_lost(self, error: Exception | None) -> None:
        closed = "the server closed the connection"
        if not self.opened.done() and not self._secure:
            closed += " before it said anything; if it wants TLS, write https://"
        reason = explain(error) if isinstance(error, ssl.SSLError) else str(error or closed)
        self._end(self._session.leftover() or self._goaway_text or reason)

    def _handle(self, event: http2.Event) -> None:
        match event:
            case Data(stream_id, payload, size, ends):
                if (call := self._calls.get(stream_id)) is not None:
                    self._ping_again_at = 0.0  # received data allows a ping
                    call.feed(payload, size)
                    if ends:  # as HAProxy does when it loses the member
                        self.forget(stream_id, reset=True)
                        call.end(Lost(errors.INTERNAL, "server closed the stream without sending trailers"))
            case Headers(stream_id, fields, ends):
                if (call := self._calls.get(stream_id)) is not None:
                    self._ping_again_at = self._sent_until = 0.0
                    if ends or not is_grpc(fields):
                        self.forget(stream_id, reset=not ends)
                        call.finish(fields)
            case Reset(stream_id, code):
                if (call := self._calls.get(stream_id)) is not None:
                    self.forget(stream_id)
                    call.reset(code)
            case GoAway(last_stream_id, code, text):
                self._goaway_text = text
                self.retire(f"the server takes no more calls{f': {text}' if text else ''}")
                for stream_id in [each for each in self._calls if each > last_stream_id]:
                    call = self._calls[stream_id]
                    self.forget(stream_id)
                    call.end(Lost(errors.UNAVAILABLE, self._reason, unsent=True))
            case Pong():
                self._pinged_at = None
                self._sent_until = 0.0
            case SettingsReceived():
                self.is_open = self.is_open or not self.opened.done()
                if not self.opened.done():
                    self.opened.set_result(None)

    def retire(self, reason: str) -> None:
        """Accept no new calls, and close when the open ones are finished."""
        self.is_open = False
        self._reason = reason
        self._wake_all()
        if not self._calls and self._transport is not None:
            self._transport.close()

    def _end(self, reason: str) -> None:
        self.is_open = False
        self._reason = reason
        if not self.opened.done():
            self.opened.set_exception(ConnectionError(reason))
            self.opened.exception()  # the waiting call may be cancelled
        self._wake_all()
        calls, self._calls = list(self._calls.values()), {}
        for call in calls:
            call.end(Lost(errors.UNAVAILABLE, f"the connection was lost: {reason}"))
        if self._keepalive is not None:
            self._keepalive.cancel()
            self._keepalive = None

    async def _wait_for_stream(self, deadline: float) -> None:
        waiter = self.loop.create_future()
        self._queued.append(waiter)
        try:
            async with asyncio.timeout(None if deadline == inf else deadline - time.monotonic()):
                await waiter
        except BaseException as error:
            if not waiter.cancelled():  # the place was offered in the same turn
                self._wake_one()
            if isinstance(error, TimeoutError):
                raise Lost(errors.UNAVAILABLE, f"all {self.calls_max} streams are in use", unsent=True) from None
            raise

    def _wake_one(self) -> None:
        while self._queued:
            waiter = self._queued.popleft()
            if not waiter.done():  # else its caller has cancelled
                waiter.set_result(None)
                return

    def _wake_all(self) -> None:
        _release(self._queued)
        _release(self._probes)

    def _ping(self) -> None:
        if self._pinged_at is None:
            self._pinged_at = time.monotonic()
            self._ping_again_at = self._pinged_at + PING_MIN_S
            self._session.ping()
            self._flush()
            if self._keepalive is not None:
                self._keepalive.cancel()
            self._check_keepalive()

    def _check_keepalive(self) -> None:
        """Ping a connection after a time of silence, and close it if there is no answer."""
        now = time.monotonic()
        self._keepalive = None
        if self._pinged_at is not None:
            due_at = max(self._pinged_at, self.received_at, self._sent_until) + self._options.keepalive_timeout_s
            if now >= due_at:
                self.close(f"nothing came back for {now - self.received_at:.1f} s")
                return
        elif not self._calls:
            return
        else:
            due_at = max(self.received_at + self._options.keepalive_time_s, self._ping_again_at)
            if now >= due_at:
                self._ping()
                return
        self._keepalive = self.loop.call_at(self.loop.time() + due_at - now, self._check_keepalive)

    def _flush(self) -> None:
        out = self._session.output()
        if out and self._transport is not None and not self._transport.is_closing():
            self._transport.write(out)
            if len(out) >= FRAME_BYTES_DEFAULT:
                self._sent_until = max(self._sent_until, time.monotonic()) + len(out) / SLOWEST_BYTES_PER_S

    def _block(self, path: str, metadata: tuple[tuple[str, str], ...]) -> bytes:
        known = self._blocks.get((path, metadata))
        if known is None:
            if len(self._blocks) > 100:  # tokens change
                self._blocks.clear()
            content = (("content-type", "application/grpc"), ("user-agent", USER_AGENT), ("te", "trailers"))
            known = http2.header_block((*self._fixed, (":path", path), *content, *metadata))
            self._blocks[path, metadata] = known
        return known


def grpc_timeout(seconds: float) -> str:
    """A time limit in the finest unit that can express it."""
    for unit, unit_s in TIMEOUT_UNITS:
        if seconds / unit_s <= TIMEOUT_AMOUNT_MAX:
            return f"{max(ceil(seconds / unit_s), 1)}{unit}"
    return f"{TIMEOUT_AMOUNT_MAX}H"


def _release(waiters: MutableSequence[asyncio.Future[None]]) -> None:
    for waiter in waiters:
        if not waiter.done():
            waiter.set_result(None)
    waiters.clear()


async def connect(
    target: str, authority: str, tls: ssl.SSLContext | None, server_name: str | None, options: ChannelOptions
) -> Channel:
    """Open a connection and wait for the server's settings. OSError or TimeoutError with the reason if that fails."""
    loop = asyncio.get_running_loop()
    make = partial(Channel, authority, tls is not None, options)
    channel: Channel | None = None
    try:
        async with asyncio.timeout(options.dial_timeout_s):
            if target.startswith("unix:"):
                name = (server_name or "localhost") if tls else None
                _, channel = await loop.create_unix_connection(make, target[5:], ssl=tls, server_hostname=name)
            else:
                host, _, port = target.rpartition(":")
                name = (server_name or host.strip("[]")) if tls else None
                # Some addresses of a name may not answer; uvloop would try them only one after the other.
                side_by_side: Any = {} if "uvloop" in type(loop).__module__ else {"happy_eyeballs_delay": 0.25}
                _, channel = await loop.create_connection(
                    make, host.strip("[]"), int(port), ssl=tls, server_hostname=name, **side_by_side
                )
            await channel.opened
            return channel
    except BaseException:
        if channel is not None:
            channel.close()
        raise
