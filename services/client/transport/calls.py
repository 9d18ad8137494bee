"""One gRPC call on a connection: its messages in both directions, and its result."""

from __future__ import annotations

import asyncio
from collections import deque
from contextlib import suppress
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from quorate.client import errors
from quorate.client.errors import EtcdError

if TYPE_CHECKING:
    from quorate.client.transport.channel import Channel

PREFIX_BYTES: Final = 5  # compressed or not, and the length of the message

# gRPC codes for a reset stream and for a non-gRPC answer, from its tables (doc/http-grpc-status-mapping.md,
# PROTOCOL-HTTP2.md). The server never processed a refused stream.
REFUSED_STREAM: Final = 7
RESET_CODES: Final = {7: errors.UNAVAILABLE, 8: errors.CANCELLED, 11: errors.RESOURCE_EXHAUSTED, 12: 7}
HTTP_CODES: Final = {"400": 13, "401": 16, "403": 7, "404": 12, **dict.fromkeys(("429", "502", "503", "504"), 14)}


class Lost(EtcdError):
    """A call that ended without a status from the server. `unsent` means that the server cannot have executed it."""

    def __init__(self, code: int, text: str, unsent: bool = False) -> None:
        super().__init__(code, text)
        self.unsent = unsent


def is_passing(error: EtcdError) -> bool:
    """Whether a call that changes nothing may succeed if it is repeated. Proxies end calls in all of these ways."""
    return error.code == errors.UNAVAILABLE or (
        isinstance(error, Lost) and error.code in (errors.INTERNAL, errors.CANCELLED)
    )


def is_grpc(headers: dict[str, str]) -> bool:
    """Whether the first headers of an answer announce gRPC messages, and not a web page."""
    return headers.get(":status") == "200" and headers.get("content-type", "").startswith("application/grpc")


class Call:
    """The messages of one call. `receive` returns them in order, and None when the call succeeded and is over."""

    __slots__ = ("_channel", "_ended", "_held", "_messages", "_partial", "_waiter", "keeps_all", "stream_id")

    def __init__(self, channel: Channel, stream_id: int, keeps_all: bool) -> None:
        self.stream_id = stream_id
        self.keeps_all = keeps_all  # its reader consumes everything at once: no need to slow the server
        self._channel = channel
        self._partial = bytearray()
        self._messages: deque[bytes] = deque()
        self._held = 0  # bytes of unread messages; above a limit the server has to wait
        self._ended: EtcdError | bool = False  # True: succeeded
        self._waiter: asyncio.Future[None] | None = None

    def send(self, message: bytes, ends: bool = False) -> None:
        """Send a message; `ends` marks the last one."""
        self._channel.send(self.stream_id, b"\0" + len(message).to_bytes(4) + message, ends)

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
        if not self._messages and self._held:
            self._channel.consumed(self.stream_id, self._held)
            self._held = 0
        return message

    async def answer(self) -> bytes:
        """The answer of a call that has exactly one."""
        message = await self.receive()
        if message is None:
            raise Lost(errors.INTERNAL, "the server ended the call without an answer")
        while await self.receive() is not None:
            pass
        return message

    def cancel(self) -> None:
        """Cancel the call. If it is still open, the server is notified."""
        if self._ended is False:
            self._channel.forget(self.stream_id, reset=True)
            self.end(EtcdError(errors.CANCELLED, "the call was cancelled"))

    def abandon(self) -> None:
        """Cancel the call when its owner is garbage-collected, in any thread."""
        if self._ended is False:
            with suppress(RuntimeError):  # the loop is closed, and the connection with it
                self._channel.loop.call_soon_threadsafe(self.cancel)

    def take(self, payload: bytes, size: int) -> None:
        """Process received bytes of the answer."""
        self._partial += payload
        while len(self._partial) >= PREFIX_BYTES:
            end = PREFIX_BYTES + int.from_bytes(self._partial[1:PREFIX_BYTES])
            if end - PREFIX_BYTES > self._channel.receive_bytes_max:
                text = f"Received message larger than max ({end - PREFIX_BYTES} vs. {self._channel.receive_bytes_max})"
                self._channel.forget(self.stream_id, reset=True)
                self.end(EtcdError(errors.RESOURCE_EXHAUSTED, text))
                return
            if len(self._partial) < end:
                break
            if self._partial[0]:
                self._channel.forget(self.stream_id, reset=True)
                self.end(EtcdError(errors.INTERNAL, "the server compressed an answer, which nobody asked for"))
                return
            self._messages.append(bytes(self._partial[PREFIX_BYTES:end]))
            del self._partial[:end]
        if self.keeps_all or not self._messages:
            self._channel.consumed(self.stream_id, size)
        else:
            self._held += size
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
