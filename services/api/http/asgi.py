"""The ASGI types used here, and functions that read a request and write a response with them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, MutableMapping
from importlib import import_module
from typing import Any

from quorate.wire.errors import CallFailed, Code, EtcdError

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[[Scope, Receive, Send], Awaitable[None]]
Header = tuple[bytes, bytes]

BODY_TIMEOUT_S = 60.0  # time limit for a body that did not arrive with its head


class BodyTooLarge(Exception):
    """The client sent more than the limit. `received_bytes` is the size received by then."""

    def __init__(self, received_bytes: int) -> None:
        super().__init__(f"{received_bytes} bytes")
        self.received_bytes = received_bytes


class BodyTooSlow(CallFailed):
    """The client began a body and did not finish it in time."""

    def __init__(self) -> None:
        text = f"the request body did not end within {BODY_TIMEOUT_S:g} s"
        super().__init__(EtcdError.of(Code.DEADLINE_EXCEEDED, text))


class Disconnected(Exception):
    """The client disconnected."""


async def read_body(receive: Receive, bytes_max: int) -> bytes:
    """Read the whole request body. Raises BodyTooLarge without reading further, BodyTooSlow, or Disconnected."""
    message = await receive()
    body: bytes = message.get("body", b"")
    if message.get("more_body"):
        try:
            async with asyncio.timeout(BODY_TIMEOUT_S):
                body, message = await _read_rest(receive, body, bytes_max)
        except TimeoutError:
            raise BodyTooSlow from None
    if message["type"] == "http.disconnect":
        raise Disconnected
    if len(body) > bytes_max:
        raise BodyTooLarge(len(body))
    return body


async def _read_rest(receive: Receive, body: bytes, bytes_max: int) -> tuple[bytes, Message]:
    """Read the rest of a body that begins like this. Returns it with the last message."""
    parts = [body]
    received = len(body)
    more = True
    message: Message = {}
    while more:
        message = await receive()
        parts.append(message.get("body", b""))
        received += len(parts[-1])
        if received > bytes_max:
            raise BodyTooLarge(received)
        more = message.get("more_body", False)
    return b"".join(parts), message


async def until_gone(receive: Receive) -> None:
    """Return when the client disconnects. Anything it still sends is dropped."""
    while (await receive())["type"] != "http.disconnect":
        pass


def ends_with_client(scope: Scope) -> bool:
    """Whether the port cancels the application when the client of this request disconnects.

    This holds for each request that may write: the client has given up, so the write must not wait for a leader.
    """
    return scope["method"] not in ("GET", "HEAD")


async def respond(send: Send, status: int, headers: Iterable[Header], body: bytes) -> None:
    """Send a whole response of known length."""
    length = (b"content-length", b"%d" % len(body))
    await send({"type": "http.response.start", "status": status, "headers": [*headers, length]})
    await send({"type": "http.response.body", "body": body})


TEXT: tuple[Header, ...] = (
    (b"content-type", b"text/plain; charset=utf-8"),
    (b"x-content-type-options", b"nosniff"),
)


async def respond_text(send: Send, status: int, text: str, headers: Iterable[Header] = ()) -> None:
    """Send a line of plain text, in the form of errors by Go's net/http."""
    await respond(send, status, [*TEXT, *headers], text.encode())


class OnDemand:
    """The application returned by `make`, which is called at the first request, after `module` was imported.

    FastAPI, pydantic and their dependencies take 20 MiB and a third of a second, and most clients of etcd need neither.
    The import runs in a thread, so that other calls continue.
    """

    def __init__(self, module: str, make: Callable[[], App]) -> None:
        self._module = module
        self._make = make
        self._made: App | None = None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if self._made is None:
            await asyncio.to_thread(import_module, self._module)
        if self._made is None:
            self._made = self._make()
        await self._made(scope, receive, send)
