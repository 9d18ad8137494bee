"""Drive many connections from one thread with epoll: closed loop, open loop, and single calls.

It uses epoll directly, without an event loop library. So each call costs one `recv` and one `send`.
"""

import select
import socket
import ssl
import time
from array import array
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from bench.generator import http2

RECV_BYTES: Final = 16_384
LARGE_RECV_BYTES: Final = 100_000  # below the size from which glibc maps each buffer
CONNECT_TIMEOUT_S: Final = 10.0
STALL_S: Final = 30.0  # a run without any answer for this long is aborted
NEVER: Final = 2**62


@dataclass(slots=True)
class Channel:
    """A connected socket and its protocol state."""

    sock: socket.socket
    client: http2.Connection
    began: int = 0  # the time at which its open call was (or should have been) sent
    unsent: bytes = b""


@dataclass(slots=True)
class Outcome:
    """The result of a run. Latencies are in nanoseconds, and only of calls that began after the warm-up."""

    latencies: "array[int]"
    seconds: float
    errors: int
    first_error: str


def dial(host: str, port: int, context: ssl.SSLContext | None, timeout_s: float) -> socket.socket:
    """Open a connection, encrypted if a context is given."""
    sock = socket.create_connection((host, port), timeout_s)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock if context is None else context.wrap_socket(sock, server_hostname=host)


def connect(host: str, port: int, client: http2.Connection) -> Channel:
    """A non-blocking connection on which the HTTP/2 preface has been sent."""
    sock = dial(host, port, None, CONNECT_TIMEOUT_S)
    sock.sendall(client.take_out())
    sock.setblocking(False)
    return Channel(sock, client)


def send(channel: Channel, data: bytes, poller: select.epoll) -> None:
    """Send bytes. The part that the socket does not accept is sent when epoll reports room."""
    if channel.unsent:
        channel.unsent += data
        return
    try:
        sent = channel.sock.send(data)
    except BlockingIOError:
        sent = 0
    if sent < len(data):
        channel.unsent = data[sent:]
        poller.modify(channel.sock.fileno(), select.EPOLLIN | select.EPOLLOUT)


def flush(channel: Channel, poller: select.epoll) -> None:
    """Send the rest of an earlier `send`."""
    with suppress(BlockingIOError):
        channel.unsent = channel.unsent[channel.sock.send(channel.unsent) :]
    if not channel.unsent:
        poller.modify(channel.sock.fileno(), select.EPOLLIN)


class Engine:
    """The channels of one run, each with at most one open call. Leaving the context closes every socket."""

    def __init__(self, channels: list[Channel], body: Callable[[], bytes]) -> None:
        self.channels = channels
        self.poller = select.epoll()
        self._body = body
        self._by_fd: dict[int, Channel] = {}
        for channel in channels:
            self._by_fd[channel.sock.fileno()] = channel
            self.poller.register(channel.sock.fileno(), select.EPOLLIN)

    def __enter__(self) -> "Engine":
        return self

    def __exit__(self, *_: object) -> None:
        self.poller.close()
        for channel in self.channels:
            channel.sock.close()

    def closed_loop(self, seconds: float, warmup: float) -> Outcome:
        """Send the next call on each connection as soon as its last one has ended."""
        now = last_answer = time.perf_counter_ns()
        measured_from = now + int(warmup * 1e9)
        latencies = array("q")
        for channel in self.channels:
            self._issue(channel, now)
        while now < measured_from + seconds * 1e9:
            for channel in self._ended(0.1):
                last_answer = time.perf_counter_ns()
                if channel.began >= measured_from:
                    latencies.append(last_answer - channel.began)
                self._issue(channel, last_answer)
            now = time.perf_counter_ns()
            if now - last_answer > STALL_S * 1e9:
                raise http2.ProtocolError(f"no answer for {STALL_S} s: {self._errors()[1]}")
        return Outcome(latencies, (now - measured_from) / 1e9, *self._errors())

    def open_loop(self, rate: float, seconds: float, warmup: float, is_over: Callable[[], bool] = bool) -> Outcome:
        """Send at a fixed rate, independent of the answers. Latency counts from the time at which a call was due.

        A call waits for an idle connection, and this time is part of its latency. `is_over` ends the run early.
        """
        now = due = time.perf_counter_ns()
        measured_from = now + int(warmup * 1e9)
        latencies = array("q")
        idle = deque(self.channels)
        while now < measured_from + seconds * 1e9 and not is_over():
            while idle and due <= now:
                self._issue(idle.popleft(), due)
                due += int(1e9 / rate)
            wait_s = max(0.0, (due - time.perf_counter_ns()) / 1e9) if idle else 0.05
            for channel in self._ended(min(wait_s, 0.05)):
                idle.append(channel)
                if channel.began >= measured_from:
                    latencies.append(time.perf_counter_ns() - channel.began)
            now = time.perf_counter_ns()
        return Outcome(latencies, (now - measured_from) / 1e9, *self._errors())

    def _issue(self, channel: Channel, began: int) -> None:
        """One small call at a time cannot exhaust the server's window."""
        channel.began = began
        send(channel, channel.client.request(self._body()), self.poller)

    def _ended(self, timeout_s: float) -> Iterator[Channel]:
        """Serve the sockets once, and yield the channels whose call has succeeded. A failed call is repeated."""
        for fd, event in self.poller.poll(timeout_s):
            channel = self._by_fd[fd]
            client = channel.client
            if event & select.EPOLLOUT:
                flush(channel, self.poller)
            if not event & ~select.EPOLLOUT:
                continue
            if not (data := channel.sock.recv(RECV_BYTES)):
                raise http2.ProtocolError(f"closed by the server: {client.first_error}")
            if client.receive(data):
                yield channel
            elif client.failed:
                client.failed.clear()
                self._issue(channel, channel.began)
            if client.out:
                send(channel, client.take_out(), self.poller)

    def _errors(self) -> tuple[int, str]:
        errors = sum(channel.client.errors for channel in self.channels)
        first = next((c.client.first_error for c in self.channels if c.client.first_error), "")
        return errors, first


def pipeline(
    host: str,
    port: int,
    path: str,
    messages: Iterator[bytes],
    window: int,
    timeout_s: float = 60.0,
    context: ssl.SSLContext | None = None,
) -> Iterator[bytes]:
    """Many unary calls on one connection, `window` at a time. Returns the answers in the order of their arrival.

    Raises `http2.ProtocolError` with the server's status, `OSError` if there is no connection.
    """
    parts: dict[int, list[bytes]] = {}

    def collect(stream_id: int, data: bytes) -> None:
        parts.setdefault(stream_id, []).append(data)

    client = http2.Connection(path, f"{host}:{port}", collect)
    in_flight = 0
    with dial(host, port, context, timeout_s) as sock:
        waiting = next(messages, None)
        while waiting is not None or in_flight:
            out = [client.take_out()]
            while waiting is not None and in_flight < window and client.can_send(len(waiting) + 5):
                out.append(client.request(http2.grpc_message(waiting)))
                in_flight += 1
                waiting = next(messages, None)
            sock.sendall(b"".join(out))
            data = sock.recv(RECV_BYTES)
            if not data:
                raise http2.ProtocolError("closed by the server")
            for stream_id in client.receive(data):
                in_flight -= 1
                yield b"".join(parts.pop(stream_id, []))[5:]
            if client.errors:
                raise http2.ProtocolError(client.first_error)


def call(
    host: str, port: int, path: str, message: bytes, timeout_s: float = 30.0, context: ssl.SSLContext | None = None
) -> bytes:
    """One blocking unary call on a connection of its own: the response message. Raises as `pipeline` does."""
    return next(pipeline(host, port, path, iter([message]), 1, timeout_s, context))


def download(host: str, port: int, path: str, message: bytes) -> int:
    """Like `call`, but return only the size of the response. Joining a large one takes longer than serving it."""
    sizes: list[int] = []
    client = http2.Connection(path, f"{host}:{port}", lambda _, data: sizes.append(len(data)))
    with dial(host, port, None, STALL_S) as sock:
        sock.sendall(client.take_out() + client.request(http2.grpc_message(message)))
        while data := sock.recv(LARGE_RECV_BYTES):
            if client.receive(data):
                return sum(sizes) - len(http2.grpc_message(b""))
            if client.errors:
                raise http2.ProtocolError(client.first_error)
            if client.out:
                sock.sendall(client.take_out())
    raise http2.ProtocolError("closed by the server")
