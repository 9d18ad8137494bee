"""HTTP/1.1 with uvicorn, plus three guarantees: every request keeps its body, gets one answer, and has a bounded head.

uvicorn itself limits neither the time nor the size of a request's head, which permits slowloris attacks. The limits
here cost two assignments for a usual head.

httptools ends a request after its head when the client offers another protocol, as Java's HttpClient and `curl --http2`
do with every request. A server may ignore such an offer (RFC 9110, 7.8), as Go's does. Here the head is parsed again
without the offer, and the body follows. Only WebSocket is accepted.
"""

from __future__ import annotations

import asyncio
import re
from email.utils import formatdate
from functools import partial
from typing import Any, Final

import httptools
import uvicorn
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol, RequestResponseCycle
from uvicorn.server import ServerState

from quorate.api.clients.connections import ClientConnection
from quorate.api.http.asgi import App, Message, Receive, Scope, Send, ends_with_client

HEAD_BYTES_MAX: Final = 64 * 1024  # request line and headers; as much as on HTTP/2
HEAD_TIMEOUT_S: Final = 30.0  # from the first byte of a head to its end
JOINED_BYTES_MAX: Final = 64 * 1024  # a longer body needs several reads anyway
INVALID: Final = "Invalid HTTP request received."
_REQUEST_LINE: Final = re.compile(rb"[\w!#$%&'*+.^`|~-]+ \S+ HTTP/1\.")  # with any method that HTTP allows
_NOT_ALLOWED: Final = (
    b"HTTP/1.1 405 Method Not Allowed\r\nallow: GET\r\ncontent-type: text/plain; charset=utf-8\r\n"
    b"content-length: 19\r\nconnection: close\r\n\r\nMethod Not Allowed\n"
)
_TOO_LARGE: Final = (
    b"HTTP/1.1 431 Request Header Fields Too Large\r\ncontent-type: text/plain; charset=utf-8\r\n"
    b"content-length: 26\r\nconnection: close\r\n\r\nrequest headers too large\r\n"
)


class Http1(HttpToolsProtocol):
    """One HTTP/1.1 connection."""

    _is_in_head = False
    _head_bytes = 0
    _head_timer: asyncio.TimerHandle | None = None
    _earlier: tuple[RequestResponseCycle, ...] = ()  # unanswered requests before the newest
    _writing: asyncio.Task[None] | None = None  # runs an unanswered request that ends with its client

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self.app_state["connection"] = ClientConnection(transport)

    def data_received(self, data: bytes) -> None:
        self._unset_keepalive_if_required()
        try:
            self._parse(data)
        except httptools.HttpParserInvalidMethodError:
            self._refuse(_NOT_ALLOWED if _REQUEST_LINE.match(data) else b"")
        except httptools.HttpParserError:
            self._refuse()
        if not self._is_in_head or self.transport.is_closing():
            return
        self._head_bytes += len(data)
        if self._head_bytes > HEAD_BYTES_MAX:
            self.transport.write(_TOO_LARGE)
            self.transport.close()
        elif self._head_timer is None:
            self._head_timer = self.loop.call_later(HEAD_TIMEOUT_S, self.transport.abort)

    def on_message_begin(self) -> None:
        super().on_message_begin()
        self._is_in_head = True
        self._head_bytes = 0

    def on_headers_complete(self) -> None:
        self._is_in_head = False
        if self._head_timer is not None:
            self._stop_timer()
        if self.parser.should_upgrade() and not self._should_upgrade():
            if self.parser.get_method() == b"CONNECT":
                raise ValueError("this server is no proxy")  # answered with 400
            return  # the same request is parsed again without its offer
        before = self.cycle
        super().on_headers_complete()
        if self.pipeline:
            self._earlier = tuple(cycle for cycle in (*self._earlier, before) if not cycle.response_complete)

    def on_message_complete(self) -> None:
        if not self.parser.should_upgrade():
            super().on_message_complete()

    def connection_lost(self, exc: Exception | None) -> None:
        self._stop_timer()
        for cycle in self._earlier:  # uvicorn notifies only the newest request of a disconnect
            cycle.disconnected = True
            cycle.message_event.set()
        super().connection_lost(exc)
        if self._writing is not None:
            self._writing.cancel()

    def on_response_complete(self) -> None:
        self._writing = None
        super().on_response_complete()

    # --- differences from uvicorn -------------------------------------------------------------------------------------

    def _parse(self, data: bytes) -> None:
        while data:
            try:
                self.parser.feed_data(data)
                return
            except httptools.HttpParserUpgrade as offer:
                if self._should_upgrade():
                    self.handle_websocket_upgrade()
                    return
                head = self._head_without_offer()
                self.parser = httptools.HttpRequestParser(self)
                self.parser.set_dangerous_leniencies(lenient_data_after_close=True)  # the same as in uvicorn
                self.parser.feed_data(head)
                data = data[offer.args[0] :]

    def _head_without_offer(self) -> bytes:
        lines = [b"%s %s HTTP/%s" % (self.parser.get_method(), self.url, self.parser.get_http_version().encode())]
        lines += [b"%s: %s" % field for field in self.headers if field[0] != b"upgrade"]
        return b"\r\n".join((*lines, b"", b""))

    def _should_upgrade(self) -> bool:
        """Whether the client asks for a WebSocket and has sent nothing that the upgrade would lose."""
        if not super()._should_upgrade() or self.parser.get_method() != b"GET":
            return False
        if self.cycle is not None and not self.cycle.response_complete:
            return False
        return not any(
            name == b"transfer-encoding" or (name == b"content-length" and value != b"0")
            for name, value in self.headers
        )

    def _refuse(self, answer: bytes = b"") -> None:
        """Answer bytes that are not a request with an error, by default 400. A complete request before them is
        answered first.
        """
        newest = self.cycle
        if answer and (newest is None or newest.response_complete):
            self.transport.write(answer)
            self.transport.close()
        elif newest is None or newest.response_complete:
            self.send_400_response(INVALID)
        elif not newest.more_body:
            newest.keep_alive = False
        elif newest.response_started or self.pipeline:
            self.transport.close()
        else:
            newest.disconnected = True  # the client has its answer, whatever the application does with half a body
            newest.message_event.set()
            self.send_400_response(INVALID)

    def _start_asgi_task(self, cycle: RequestResponseCycle, app: App) -> None:  # type: ignore[override]
        cycle.transport = _HeadWithBody(self.transport, self.loop)  # type: ignore[assignment]
        if cycle.scope["http_version"] == "1.0":
            app = _until_closed(cycle, app)
        if ends_with_client(cycle.scope):  # type: ignore[arg-type]
            app = partial(self._run_while_connected, cycle, app)
        super()._start_asgi_task(cycle, app)  # type: ignore[arg-type]

    async def _run_while_connected(
        self, cycle: RequestResponseCycle, app: App, scope: Scope, receive: Receive, send: Send
    ) -> None:
        self._writing = asyncio.current_task()
        try:
            await app(scope, receive, send)
        except asyncio.CancelledError:
            if not cycle.disconnected:  # else uvicorn would log the cancellation as a fault of the application
                raise

    def _stop_timer(self) -> None:
        if self._head_timer is not None:
            self._head_timer.cancel()
            self._head_timer = None


class _HeadWithBody:
    """The transport of one response. Its head waits for the body until the end of the loop's turn.

    uvicorn writes them apart, and some health checkers read only once.
    """

    def __init__(self, transport: asyncio.Transport, loop: asyncio.AbstractEventLoop) -> None:
        self._transport = transport
        self._loop = loop
        self._head: bytes | None = None  # empty after it was sent

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)

    def write(self, data: bytes) -> None:
        if self._head is None:
            self._head = data
            self._loop.call_soon(self._send_head)
        elif self._head and len(data) <= JOINED_BYTES_MAX:
            data, self._head = self._head + data, b""
            self._transport.write(data)
        else:
            self._send_head()
            self._transport.write(data)

    def close(self) -> None:
        self._send_head()
        self._transport.close()

    def _send_head(self) -> None:
        head, self._head = self._head, b""
        if head and not self._transport.is_closing():
            self._transport.write(head)


def _web_socket(**arguments: Any) -> asyncio.Protocol:
    """Create uvicorn's protocol of a WebSocket. Few nodes see one, and its library would delay the first probe."""
    from uvicorn.protocols.websockets.auto import AutoWebSocketsProtocol

    assert AutoWebSocketsProtocol is not None, "websockets is a dependency"
    return AutoWebSocketsProtocol(**arguments)


def _until_closed(cycle: RequestResponseCycle, app: App) -> App:
    """Wrap `app` for HTTP/1.0 clients, which do not support chunks. The end of the connection marks the end of a body
    of unknown length.
    """

    async def run(scope: Scope, receive: Receive, send: Send) -> None:
        async def send_as_it_is(message: Message) -> None:
            cycle.chunked_encoding = False
            cycle.expected_content_length = len(message.get("body", b""))
            await send(message)

        await app(scope, receive, send_as_it_is)

    return run


class Uvicorn:
    """State shared by all HTTP/1.1 connections to one application. It replaces uvicorn's own server."""

    def __init__(self, app: App) -> None:
        self.config = uvicorn.Config(
            app,
            http="httptools",
            ws=_web_socket,  # type: ignore[arg-type]
            lifespan="off",
            log_config=None,
            access_log=False,
            proxy_headers=False,
            server_header=False,
            timeout_keep_alive=3600,
        )
        self.config.load()
        self.state = ServerState()
        self.tick()

    def protocol(self, common_name: str = "") -> asyncio.Protocol:
        """Create the protocol of a connection. `common_name`, from the client's certificate, is in the state of each
        request's scope.
        """
        app_state = {"common_name": common_name}
        return Http1(config=self.config, server_state=self.state, app_state=app_state)

    def tick(self) -> None:
        """Update the Date header."""
        date = (b"date", formatdate(usegmt=True).encode())
        self.state.default_headers = [date, *self.config.encoded_headers]

    def drain(self) -> None:
        """Close idle connections now, and the others after the response in progress."""
        for connection in list(self.state.connections):
            connection.shutdown()

    def abort(self) -> None:
        """Close the remaining connections."""
        for task in list(self.state.tasks):
            task.cancel()
        for connection in list(self.state.connections):
            transport = getattr(connection, "transport", None)
            if transport is not None:
                transport.abort()
