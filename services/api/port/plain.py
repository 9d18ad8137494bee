"""Plain requests over HTTP/2. Each is one call of the ASGI application that also serves HTTP/1.1.

The stream's window stays closed until the application reads the body, so an unread body occupies no more than one
window. `send` waits while the client does not read the answer.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Final
from urllib.parse import unquote
from wsgiref.handlers import format_date_time

from quorate.api.calls import faults
from quorate.api.http.asgi import App, Disconnected, Header, Message, Scope, ends_with_client, respond_text
from quorate.api.http2.answers import http_refusal, literal
from quorate.api.http2.connection import Http2Connection
from quorate.api.http2.events import CANCELLED, HALF_CLOSED, MESSAGE, OPENED, Event
from quorate.api.http2.heads import RequestHead
from quorate.proto.frames import INTERNAL_ERROR

_STATUS: Final = 8  # entries of HPACK's static table: the name, and the name with its most usual values
_STATUSES: Final = {200: b"\x88", 204: b"\x89", 206: b"\x8a", 304: b"\x8b", 400: b"\x8c", 404: b"\x8d", 500: b"\x8e"}
_OF_HTTP1: Final = frozenset((b"connection", b"keep-alive", b"proxy-connection", b"transfer-encoding", b"upgrade"))
_WITHOUT_BODY: Final = frozenset((204, 304))
_NO_APP: Final = http_refusal(415, 'invalid gRPC request content-type ""')


class PlainRequests:
    """The plain requests of one connection."""

    def __init__(
        self,
        engine: Http2Connection,
        app: App | None,
        scope: Scope,
        flush_soon: Callable[[], None],
        on_end: Callable[[], None],
    ) -> None:
        """`scope` holds the fields that the scopes of all requests share. Without `app` every request is refused.

        `on_end` is called once for each request.
        """
        self.engine = engine
        self.flush_soon = flush_soon
        self._app = app
        self._scope = scope
        self._on_end = on_end
        self._requests: dict[int, PlainRequest] = {}

    def on_event(self, event: Event) -> None:
        """Handle an event of a plain request."""
        kind, stream_id, head, body = event
        if kind == OPENED:
            if self._app is None:
                self.engine.sender.start_plain(stream_id, _NO_APP, ends=True)
                self.flush_soon()
                self._on_end()
                return
            request = self._requests[stream_id] = PlainRequest(self, stream_id, {**self._scope, **scope_of(head)})
            request.run(self._app)
            return
        found = self._requests.get(stream_id)
        if found is None:
            return
        if kind == MESSAGE:
            found.add(body)
        elif kind == HALF_CLOSED:
            found.end_body()
        elif kind == CANCELLED:
            found.lose()

    def resume(self, stream_id: int) -> None:
        """Resume sending: the client reads the answer again."""
        request = self._requests.get(stream_id)
        if request is not None:
            request.has_room.set()

    def forget(self, stream_id: int) -> None:
        self._requests.pop(stream_id, None)
        self._on_end()

    def abort(self) -> None:
        """Cancel the application's work on all requests."""
        for request in list(self._requests.values()):
            request.abort()


class PlainRequest:
    """One request, from its head to the end of its answer."""

    def __init__(self, requests: PlainRequests, stream_id: int, scope: Scope) -> None:
        self._requests = requests
        self._stream_id = stream_id
        self._scope = scope
        self._body: list[bytes] = []  # not read yet
        self._is_whole = False  # the client has sent the whole body
        self._is_read = False  # the application has received the end of the body
        self._is_started = False  # the head of the answer was sent
        self._is_over = False  # the answer was sent, or the client disconnected
        self._is_lost = False  # the client disconnected
        self._is_running = False  # the application was called
        self._wakeup = asyncio.Event()
        self.has_room = asyncio.Event()  # the client reads the answer
        self.has_room.set()
        self._task: asyncio.Task[None] | None = None

    def run(self, app: App) -> None:
        self._task = asyncio.get_running_loop().create_task(self._run(app))

    def add(self, piece: bytes) -> None:
        self._body.append(piece)
        self._wakeup.set()

    def end_body(self) -> None:
        self._is_whole = True
        self._wakeup.set()

    def lose(self) -> None:
        """Handle a disconnect. The application learns of it from `receive` and `send`, or is cancelled."""
        if not self._is_over and self._is_running and ends_with_client(self._scope):
            self.abort()
        self._is_over = self._is_lost = True
        self._wakeup.set()
        self.has_room.set()

    def abort(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def _run(self, app: App) -> None:
        try:
            if not self._is_lost:  # a flood of requests that are reset at once costs nothing
                self._is_running = True
                await app(self._scope, self._receive, self._send)
        except Disconnected:
            pass
        except Exception as fault:  # any fault here affects this request only
            faults.report(fault, path=self._scope["path"])
        finally:
            self._requests.forget(self._stream_id)
        if not self._is_over and not self._is_started:
            await respond_text(self._send, 500, "Internal Server Error")
        elif not self._is_over:  # a truncated answer must not look complete
            self._requests.engine.sender.reset(self._stream_id, INTERNAL_ERROR)
            self._requests.flush_soon()

    async def _receive(self) -> Message:
        while not self._is_over and (self._is_read or not (self._body or self._is_whole)):
            self._wakeup.clear()
            await self._wakeup.wait()
        if self._is_over:
            return {"type": "http.disconnect"}
        body = b"".join(self._body)
        self._body.clear()
        self._is_read = self._is_whole
        if body:
            self._requests.engine.receiver.consumed(self._stream_id, len(body))
            self._requests.flush_soon()
        return {"type": "http.request", "body": body, "more_body": not self._is_whole}

    async def _send(self, message: Message) -> None:
        if not self.has_room.is_set():
            await self.has_room.wait()
        if self._is_lost:
            raise Disconnected
        if self._is_over:  # an answer to HEAD has no body
            return
        engine = self._requests.engine
        if message["type"] == "http.response.start":
            self._is_started = True
            self._is_over = self._scope["method"] == "HEAD" or message["status"] in _WITHOUT_BODY
            engine.sender.start_plain(self._stream_id, head_block(message), ends=self._is_over)
        else:
            body = bytes(message.get("body", b""))
            if body and not engine.sender.send_framed(self._stream_id, body):
                self.has_room.clear()
            if not message.get("more_body", False):
                self._is_over = True
                engine.sender.finish_plain(self._stream_id)
        if self._is_over:
            self._wakeup.set()
        self._requests.flush_soon()


def scope_of(head: RequestHead) -> Scope:
    """Build the ASGI scope of a request from its head."""
    pseudo: dict[bytes, bytes] = {}
    headers: list[Header] = []
    for name, value in head.fields:
        if name.startswith(b":"):
            pseudo[name] = value
        else:
            headers.append((name, value))
    if authority := pseudo.get(b":authority"):  # :authority takes precedence over Host (RFC 9113, 8.3.1)
        headers = [(b"host", authority), *(field for field in headers if field[0] != b"host")]
    raw_path, _, query = pseudo[b":path"].partition(b"?")
    return {
        "type": "http",
        "method": pseudo[b":method"].decode("latin-1"),
        "path": unquote(raw_path.decode("latin-1")),
        "raw_path": raw_path,
        "query_string": query,
        "headers": headers,
    }


def head_block(message: Message) -> bytes:
    """Encode the header block of an answer."""
    headers: Iterable[Header] = message.get("headers", ())
    status = message["status"]
    block = _STATUSES.get(status) or literal(_STATUS, b"%d" % status)
    for name, value in ((b"date", format_date_time(None).encode()), *headers):
        lower = name.lower()
        if lower not in _OF_HTTP1:
            block += literal(lower, value)
    return block
