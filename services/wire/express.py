"""The express lane: connections between neighbours that each process's own event loop reads and writes.

libzmq passes each message through an I/O thread on both sides, so one hop wakes three threads. The express lane sends
the same frames over a Unix socket that the event loop serves itself, in ZeroMQ's protocol (`zmtp`). Each process
listens beside its inbox as a PULL socket; `Outlet` is a PUSH socket.

The lane has no handshake of its own and no rules about incarnations or order. `sockets` decides which frames use it,
and falls back to libzmq when there is no lane. QUORATE_EXPRESS_LANE=off disables the lane in a process.

Errors. Only the end of the stream means that the neighbour has ended. After any error of `send` or `recv`, such as
ENOBUFS while memory is short, the same bytes are tried again in the next turn, so no frame is dropped. If the errors
last, `Express.receive` raises BrokenLink. The process then ends, and its neighbours recover as after any restart.
"""

from __future__ import annotations

import os
import select
import socket
from collections.abc import Callable
from pathlib import Path
from typing import Final

from quorate.wire import system, zmtp

IS_ON: Final = os.environ.get("QUORATE_EXPRESS_LANE", "on") != "off"
KERNEL_BYTES: Final = 212_992  # requested for each direction; Linux' default limit, net.core.wmem_max
READ_BYTES: Final = 65_536  # per read; a larger buffer would be mapped and unmapped each time
LARGE_READ_BYTES: Final = 1 << 20  # the same while a large frame is incomplete
NEIGHBOURS_MAX: Final = 64  # backlog of connections that are not accepted yet
ERRORS_S_MAX: Final = 2.0  # of consecutive errors; the loop does not sleep between the attempts


class BrokenLink(Exception):
    """Frames between two running processes cannot be delivered. This process has to end."""


class Errors:
    """The consecutive errors of one system call on one connection."""

    def __init__(self, call: str) -> None:
        self.since: float | None = None  # reset to None by a call that succeeds
        self._call = call
        self._last = ""

    def add(self, error: OSError) -> None:
        self._last = error.strerror or str(error)
        if self.since is None:
            self.since = system.clock.monotonic()

    def check(self) -> None:
        """Raise BrokenLink if the errors have lasted too long."""
        if self.since is not None and system.clock.monotonic() - self.since > ERRORS_S_MAX:
            raise BrokenLink(f"{self._call} on a local socket keeps failing: {self._last}")


class Outlet:
    """Our connection to a neighbour. Frames may use it once `is_open` is true."""

    def __init__(self, link: socket.socket, loop: select.epoll) -> None:
        self.is_open = False  # the neighbour has completed the handshake
        self.is_lost = False  # the neighbour has ended, so frames are lost; found when receiving or sending
        self._connection = zmtp.ZmtpConnection(zmtp.PUSH, zmtp.PULL)
        self.link = link
        self._loop = loop
        self._rest = memoryview(b"")  # rest of a frame that the kernel has not accepted yet
        self._send_errors, self._read_errors = Errors("send"), Errors("recv")
        link.send(self._connection.opening)

    def send(self, size: int, parts: list[bytes]) -> bool:
        """Send `parts`, `size` bytes in all, as one frame. Returns False and sends nothing while an earlier frame is
        still being written. The endpoint's descriptor becomes readable when there is room.
        """
        if self.is_lost:
            return True  # the neighbour ended; its frames are lost with it
        if self._rest:
            return False
        data = b"".join((zmtp.pack_header(zmtp.MESSAGE, size), *parts))
        sent = self._write(data)
        if sent < len(data):
            self._rest = memoryview(data)[sent:]
            self._loop.modify(self.link.fileno(), select.EPOLLIN | select.EPOLLOUT)
        return True

    def _write(self, data: bytes | memoryview) -> int:
        try:
            sent = self.link.send(data)
        except BlockingIOError:
            sent = 0
        except OSError as error:
            self._send_errors.add(error)
            # Twice: the kernel reports ECONNRESET once before the end of the stream.
            self.is_lost = any(_read(self.link, READ_BYTES, self._read_errors) == b"" for _ in range(2))
            return 0
        self._send_errors.since = None
        return sent

    def on_event(self, events: int) -> bool:
        """Write the rest of a frame and read the neighbour's handshake. Returns False when the neighbour has ended.
        Raises BrokenLink.
        """
        if events & ~select.EPOLLOUT:
            data = _read(self.link, READ_BYTES, self._read_errors)
            if data is None:
                self._read_errors.check()
                return True
            if not data:
                return False
            self._connection.feed(data)
            self.is_open = self._connection.is_ready
        if events & select.EPOLLOUT and self._rest:
            self._rest = self._rest[self._write(self._rest) :]
            if self.is_lost:
                return False
            self._send_errors.check()
            if not self._rest:
                self._loop.modify(self.link.fileno(), select.EPOLLIN)
        return True


class Inlet:
    """A neighbour's connection to us."""

    def __init__(self, link: socket.socket) -> None:
        self.link = link
        self.waiting: list[zmtp.Frame] = []  # frames that arrived before their predecessors
        self._connection = zmtp.ZmtpConnection(zmtp.PULL, zmtp.PUSH)
        self._errors = Errors("recv")
        link.send(self._connection.opening)

    def read(self) -> list[zmtp.Frame] | None:
        """The frames that have arrived; None when the neighbour has ended or is no PUSH socket. Raises BrokenLink."""
        size = max(READ_BYTES, min(self._connection.missing, LARGE_READ_BYTES))
        data = _read(self.link, size, self._errors)
        if data is None:
            self._errors.check()
            return []
        try:
            return self._connection.feed(data) if data else None
        except zmtp.ZmtpError as error:
            if self._connection.is_ready:
                raise BrokenLink(f"a neighbour's frame is unreadable: {error}") from error
            return None


class Express:
    """The express lanes of one process. One descriptor covers them and the inbox of libzmq."""

    def __init__(self, path: Path, inbox: int) -> None:
        """Listen at `path`; OSError if that fails."""
        self._listener = system.sockets.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        try:
            self._listener.bind(str(path))
            self._listener.listen(NEIGHBOURS_MAX)
        except OSError:
            self._listener.close()
            raise
        self._listener.setblocking(False)
        self._inbox = inbox
        self._loop = system.polls.epoll()
        self._loop.register(inbox, select.EPOLLIN)
        self._loop.register(self._listener.fileno(), select.EPOLLIN)
        self._events: list[tuple[int, int]] = []  # reported by epoll and not handled yet
        self._ends: dict[int, Inlet | Outlet] = {}  # by descriptor
        self._held: list[Inlet] = []  # not read until the missing earlier frames arrive

    def fileno(self) -> int:
        return self._loop.fileno()

    def connect(self, path: Path) -> Outlet | None:
        """Connect to the neighbour that listens at `path`; None if that fails."""
        try:
            link = system.sockets.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        except OSError:
            return None
        try:
            link.setblocking(False)
            link.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, KERNEL_BYTES)
            link.connect(str(path))
            outlet = Outlet(link, self._loop)
        except OSError:
            link.close()
            return None
        self._ends[link.fileno()] = outlet
        self._loop.register(link.fileno(), select.EPOLLIN)
        return outlet

    def disconnect(self, outlet: Outlet) -> None:
        """Close a connection that `connect` returned."""
        del self._ends[outlet.link.fileno()]
        outlet.link.close()

    def wait(self, timeout_ms: int) -> bool:
        """Block until there is an event or the time is over."""
        if not self._events:
            self._events = self._loop.poll(timeout_ms / 1000)
        return bool(self._events)

    def poll_inbox(self) -> bool:
        """Collect pending events. Returns True if the inbox of libzmq has one."""
        if not self._events:
            self._events = self._loop.poll(0)
        return self._inbox in dict(self._events)

    def receive(self, accept: Callable[[zmtp.Frame], bool]) -> None:
        """Pass every frame that has arrived to `accept`. `accept` returns False for a frame whose predecessors are
        missing. That frame and those behind it are passed again next time, and until then nothing more is read from the
        neighbour. Raises BrokenLink.
        """
        if self._held:
            held, self._held = self._held, []
            for inlet in held:
                frames, inlet.waiting = inlet.waiting, []
                if self._pass(inlet, frames, accept):
                    self._loop.register(inlet.link.fileno(), select.EPOLLIN)
        events, self._events = self._events, []
        for descriptor, kinds in events:
            end = self._ends.get(descriptor)
            if isinstance(end, Inlet):
                self._read(end, accept)
            elif end is not None:
                self._serve(end, kinds)
            elif descriptor == self._listener.fileno():
                self._accept()

    def close(self) -> None:
        self._listener.close()
        for end in self._ends.values():
            end.link.close()
        self._loop.close()

    def _read(self, inlet: Inlet, accept: Callable[[zmtp.Frame], bool]) -> None:
        frames = inlet.read()
        if frames is None:
            del self._ends[inlet.link.fileno()]
            inlet.link.close()
        elif frames and not self._pass(inlet, frames, accept):
            self._loop.unregister(inlet.link.fileno())

    def _pass(self, inlet: Inlet, frames: list[zmtp.Frame], accept: Callable[[zmtp.Frame], bool]) -> bool:
        for position, frame in enumerate(frames):
            if not accept(frame):
                inlet.waiting = frames[position:]
                self._held.append(inlet)
                return False
        return True

    def _serve(self, outlet: Outlet, kinds: int) -> None:
        try:
            lives = outlet.on_event(kinds)
        except zmtp.ZmtpError:
            lives = False
        if not lives:
            outlet.is_lost = True
            self._loop.unregister(outlet.link.fileno())  # disconnected when its next incarnation says hello

    def _accept(self) -> None:
        """Accept a neighbour's connection. If the process has no descriptor left, close the listener: neighbours see
        their connections fail and use libzmq.
        """
        try:
            link = self._listener.accept()[0]
        except BlockingIOError:
            return
        except OSError:
            self._loop.unregister(self._listener.fileno())
            self._listener.close()
            return
        link.setblocking(False)
        try:
            self._ends[link.fileno()] = Inlet(link)
        except OSError:
            link.close()
            return
        self._loop.register(link.fileno(), select.EPOLLIN)


def _read(link: socket.socket, size: int, errors: Errors) -> bytes | None:
    """Read what has arrived: empty if the other end is closed, None if there is no data or an error."""
    try:
        data = link.recv(size)
    except BlockingIOError:
        errors.since = None
        return None
    except OSError as error:
        errors.add(error)
        return None
    errors.since = None
    return data
