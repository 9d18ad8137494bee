"""Sockets between members: blocking handshakes in threads, then non-blocking streams in the loop.

Handshakes are rare and wait for the other side, so they run in threads with blocking calls and deadlines. Afterwards
the loop owns the socket and never blocks on it. The loop uses raw sockets, not transports: a transport of uvloop sends
at the end of the loop's turn, and the leader's messages must leave *before* its own disk write.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import socket
import ssl
from collections.abc import Callable, Mapping
from http import HTTPStatus
from struct import Struct
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from quorate.consensus.peers.frames import FrameDamaged, FrameDecoder, PeerMessage
from quorate.consensus.peers.handshake import HEAD_BYTES_MAX, BadRequest, Hello, pack_hello, parse_status
from quorate.node import listen_sockets
from quorate.node.process.lifecycle import OperatorError
from quorate.node.tls.failures import CLOSED, explain
from quorate.wire import system

if TYPE_CHECKING:
    from quorate.node.http_calls import HttpAnswer

HANDSHAKE_RECORD: Final = b"\x16"  # first byte of a TLS connection
BODY_BYTES_MAX: Final = 4096  # of a plain request
REASON_BYTES_MAX: Final = 512  # of the response to a refused connection
SILENCE_S_MAX: Final = 5  # until a new connection sends data
LINGER_S: Final = 1.0
RECEIVE_BYTES: Final = 256 * 1024
RECEIVES_MAX: Final = 8  # receives from one connection in a row, so that the others are served too
_RTT: Final = Struct("=I")
_RTT_OFFSET: Final = 68  # tcpi_rtt in Linux' struct tcp_info, microseconds
Contexts = Callable[[], ssl.SSLContext]
VerifyPeer = Callable[[ssl.SSLSocket, str | None], object]  # raises PeerRefused; the address is None for outgoing ones


class DialRefused(Exception):
    """The other member refused the connection."""

    def __init__(self, status: HTTPStatus, reason: str = "") -> None:
        super().__init__(f"the peer answered {status.value} {status.phrase}" + f": {reason}" * bool(reason))
        self.status = status


def ask_peer(
    url: str,
    timeout_s: float,
    context: Contexts,
    method: str,
    path: str,
    headers: Mapping[str, str] | None = None,
    bytes_max: int | None = None,
) -> HttpAnswer:
    """A plain request to a peer url; `context` is for https. Raises OSError, or ValueError if the answer is no HTTP."""
    from http.client import HTTPException  # only members that join or heal need it

    from quorate.node import http_calls

    connection = http_calls.connection_to(url, timeout_s, context)
    try:
        return http_calls.call(connection, method, path, headers, bytes_max=bytes_max)
    except HTTPException as error:
        raise ValueError(f"{url} does not answer as a member: {str(error) or type(error).__name__}") from error


def tune(connection: socket.socket, silence_ms: int) -> None:
    """Send small messages at once, and drop the connection if the peer does not respond for `silence_ms`."""
    if connection.family == socket.AF_UNIX:
        return
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    seconds = max(1, silence_ms // 1000 // 4)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, seconds)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, seconds)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, silence_ms)


def read_head(connection: socket.socket, deadline: float) -> bytes:
    """Read an HTTP head, including its empty line. Reads byte by byte, because frames may follow directly."""
    head = bytearray()
    while not head.endswith(b"\r\n\r\n"):
        left = deadline - system.clock.monotonic()
        if left <= 0:
            raise TimeoutError("no whole request in time")
        connection.settimeout(left)
        data = connection.recv(1)
        if not data or len(head) >= HEAD_BYTES_MAX:
            raise BadRequest(CLOSED if not data else "no whole request")
        if not head and data == HANDSHAKE_RECORD:
            raise BadRequest("a TLS handshake on a port without TLS")
        head += data
    return bytes(head)


def read_body(connection: socket.socket, length: str, deadline: float) -> bytes:
    """Read a request's body by its Content-Length; an empty length means no body. Raises OSError or BadRequest."""
    if not length:
        return b""
    if not length.isdigit() or int(length) > BODY_BYTES_MAX:
        raise BadRequest("a body that is too large")
    body = b""
    while len(body) < int(length):
        connection.settimeout(max(deadline - system.clock.monotonic(), 0.001))
        data = connection.recv(int(length) - len(body))
        if not data:
            raise BadRequest(CLOSED)
        body += data
    return body


def dial(
    url: str, hello: Hello, context: Contexts, verify_peer: VerifyPeer, timeout_s: float, local_host: str = ""
) -> socket.socket:
    """Connect to another member and return the accepted connection; blocks. `local_host` is the source address, if
    given.

    Raises OSError, ValueError, BadRequest, DialRefused or PeerRefused.
    """
    parts = urlsplit(url)
    deadline = system.clock.monotonic() + timeout_s
    connection: socket.socket
    if parts.scheme in ("unix", "unixs"):
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        connection.settimeout(timeout_s)
        connection.connect(listen_sockets.unix_path(url))
    else:
        source = (local_host, 0) if local_host else None
        connection = socket.create_connection((parts.hostname or "", parts.port or 80), timeout_s, source)
    try:
        if parts.scheme in ("https", "unixs"):
            encrypted = context().wrap_socket(connection, server_hostname=parts.hostname or "localhost")
            connection = encrypted
            verify_peer(encrypted, None)
        with contextlib.suppress(ConnectionError):  # the peer may have refused already; read its reason below
            connection.sendall(pack_hello(hello, parts.netloc))
        status = parse_status(read_head(connection, deadline))
        if status is not HTTPStatus.SWITCHING_PROTOCOLS:
            raise DialRefused(status, _reason_of(connection, deadline))
    except BaseException:
        connection.close()
        raise
    return connection


def _reason_of(connection: socket.socket, deadline: float) -> str:
    """The first line of a refusal; empty if it does not arrive in time."""
    body = bytearray()
    with contextlib.suppress(OSError):
        while b"\n" not in body and len(body) < REASON_BYTES_MAX and (left := deadline - system.clock.monotonic()) > 0:
            connection.settimeout(left)
            data = connection.recv(REASON_BYTES_MAX)
            if not data:
                break
            body += data
    line = body[:REASON_BYTES_MAX].partition(b"\n")[0].decode("ascii", "replace")
    return "".join(filter(str.isprintable, line)).strip()


def shake_hands(connection: socket.socket, context: ssl.SSLContext) -> ssl.SSLSocket:
    """Run the server's side of a TLS handshake; blocks. Before it raises OSError, the client gets time to read the
    alert.
    """
    encrypted = context.wrap_socket(connection, server_side=True, do_handshake_on_connect=False)
    try:
        encrypted.do_handshake()
    except ssl.SSLError:
        _let_read(encrypted)
        encrypted.close()
        raise
    except BaseException:
        encrypted.close()
        raise
    return encrypted


def _let_read(connection: socket.socket) -> None:
    """Close the sending side and wait until the client closes too. If the socket were closed while the client still
    sends, the kernel would discard the alert.
    """
    deadline = system.clock.monotonic() + LINGER_S
    with contextlib.suppress(OSError):
        socket.socket.shutdown(connection, socket.SHUT_WR)
        while (left := deadline - system.clock.monotonic()) > 0:
            connection.settimeout(left)
            if not socket.socket.recv(connection, 4096):
                return


def listen(url: str, reuse_port: bool = False) -> list[socket.socket]:
    """Non-blocking listening sockets for a peer url. OperatorError if they cannot be opened."""
    parts = urlsplit(url)
    listeners: list[socket.socket] = []
    try:
        if parts.scheme in ("unix", "unixs"):
            listeners = [listen_sockets.bind_unix(url)]
        else:
            listeners = listen_sockets.bind(parts.hostname or "", parts.port or 0, reuse_port=reuse_port)
        for listener in listeners:
            if listener.family != socket.AF_UNIX:  # accept a connection only once data has arrived
                listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, SILENCE_S_MAX)
            listener.listen(128)
            listener.setblocking(False)
    except OSError as error:
        for listener in listeners:
            listener.close()
        reason = "address already in use" if error.errno == errno.EADDRINUSE else error.strerror
        raise OperatorError(f"listen tcp {parts.netloc}: bind: {reason}") from error
    return listeners


class PeerStream:
    """An accepted connection: sends frames, receives messages.

    Frames beyond `buffer_bytes_max` are dropped; Raft repeats them.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        connection: socket.socket,
        decoder: FrameDecoder,
        buffer_bytes_max: int,
        on_messages: Callable[[list[PeerMessage]], None],
        on_close: Callable[[PeerStream, str], None],
    ) -> None:
        """`on_close` gets the reason, which is empty if this side closed the connection."""
        connection.setblocking(False)
        self.sent_bytes = 0
        self.received_bytes = 0
        self.decoder = decoder
        self._loop = loop
        self._connection = connection
        self._is_encrypted = isinstance(connection, ssl.SSLSocket)
        self._buffer_bytes_max = buffer_bytes_max
        self._on_messages = on_messages
        self._on_close = on_close
        self._queue: list[bytes] = []
        self._queued_bytes = 0
        self._blocked = memoryview(b"")  # data that the socket did not accept; written when it is writable
        self._open = True
        loop.add_reader(connection, self._receive)
        loop.call_soon(self._receive)  # TLS may have buffered data during the handshake

    def round_trip_s(self) -> float | None:
        """The kernel's estimate of the round-trip time in seconds; None if it has none."""
        if not self._open or self._connection.family == socket.AF_UNIX:
            return None
        (microseconds,) = _RTT.unpack_from(
            self._connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _RTT_OFFSET + _RTT.size), _RTT_OFFSET
        )
        return float(microseconds) / 1e6 if microseconds else None

    def send(self, frame: bytes) -> bool:
        """Queue `frame` for the next flush; False if it was dropped."""
        if self._queued_bytes and self._queued_bytes + len(self._blocked) + len(frame) > self._buffer_bytes_max:
            return False
        self._queue.append(frame)
        self._queued_bytes += len(frame)
        return True

    def flush(self) -> None:
        """Write queued frames to the socket, as far as it accepts them."""
        if self._blocked or not self._queue or not self._open:
            return
        queue = self._queue
        data = queue[0] if len(queue) == 1 else b"".join(queue)
        self._queue = []
        self._queued_bytes = 0
        self._push(data)
        if self._blocked and self._open:
            self._loop.add_writer(self._connection, self._resume)

    def close(self, reason: str = "") -> None:
        """Close the connection and call `on_close`, once."""
        if not self._open:
            return
        self._open = False
        self._loop.remove_reader(self._connection)
        self._loop.remove_writer(self._connection)
        with contextlib.suppress(OSError):
            self._connection.close()
        self._on_close(self, reason)

    def _push(self, data: bytes | memoryview) -> None:
        rest = memoryview(data)
        try:
            while rest:
                sent = self._connection.send(rest)
                self.sent_bytes += sent
                rest = rest[sent:]
                if not self._is_encrypted:  # TLS accepts one record at a time, a plain socket as much as fits
                    break
        except (BlockingIOError, InterruptedError, ssl.SSLWantWriteError, ssl.SSLWantReadError):
            pass
        except OSError as error:
            self.close(explain(error))
            return
        self._blocked = rest

    def _resume(self) -> None:
        self._push(self._blocked)
        if not self._blocked and self._open:
            self._loop.remove_writer(self._connection)
            self.flush()

    def _receive(self) -> None:
        for _ in range(RECEIVES_MAX):
            if not self._open:
                return
            try:
                data = self._connection.recv(RECEIVE_BYTES)
            except (BlockingIOError, InterruptedError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
                return
            except OSError as error:
                self.close(explain(error))
                return
            if not data:
                self.close("closed by the peer")
                return
            self.received_bytes += len(data)
            try:
                messages = self.decoder.feed(data)
            except FrameDamaged as damage:
                self.close(str(damage))
                return
            if messages:
                self._on_messages(messages)
            if len(data) < RECEIVE_BYTES and not self._is_encrypted:
                return
        if self._is_encrypted:  # TLS may hold more decrypted data, which the socket does not report
            self._loop.call_soon(self._receive)
