"""The express lanes of a node. Replaces `socket` and `select` in `wire.express`.

As with the kernel's sockets, bytes arrive in order, a send may accept only a part of them, and the end of the other
side is visible after all bytes that had arrived. If a sender ends, the bytes on their way may be cut at any place.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from harness.simulation.whole.system.bus import HOP_MIN, HOPS, Inbox, buses
from harness.simulation.whole.system.world import Process, below, current

# The kernel's numbers of these events.
EPOLLIN: Final = 1
EPOLLOUT: Final = 4


class Link:
    """A socket: a listener, or one end of a connection."""

    def __init__(self, _family: int = 0, _kind: int = 0) -> None:
        bus = buses[0]
        bus.next_descriptor += 1
        self.descriptor = bus.next_descriptor
        self.process = current()
        self.life = self.process.life
        self.loop: Epoll | None = None
        self.path = ""
        self.callers: deque[Link] = deque()  # for a listener: connections that it has not accepted yet
        self.peer: Link | None = None
        self.inbound = bytearray()  # bytes that have arrived
        self._outbound: deque[tuple[int, bytes]] = deque()  # (arrival time, bytes) on their way to the peer
        self._is_closed = False
        bus.by_descriptor[self.descriptor] = self

    @property
    def is_alive(self) -> bool:
        return not self._is_closed and self.process.life == self.life

    @property
    def has_ended(self) -> bool:
        """The other side has ended, and all its bytes have been read."""
        peer = self.peer
        return peer is not None and not peer.is_alive and not peer._outbound

    @property
    def room(self) -> int:
        """How many bytes the connection accepts now."""
        peer = self.peer
        assert peer is not None
        return buses[0].lane_bytes - sum(len(data) for _, data in self._outbound) - len(peer.inbound)

    def events(self, wanted: int) -> int:
        """Those of the `wanted` events that a poll would report now."""
        peer = self.peer
        if peer is None:
            return EPOLLIN if self.callers else 0
        events = 0
        if wanted & EPOLLIN and (self.inbound or (not peer._outbound and not peer.is_alive)):
            events = EPOLLIN
        if wanted & EPOLLOUT and self.room > 0:
            events |= EPOLLOUT
        return events

    def fileno(self) -> int:
        return self.descriptor

    def setblocking(self, _is_blocking: bool) -> None:
        return

    def setsockopt(self, _level: int, _option: int, _value: int) -> None:
        return

    def bind(self, path: str) -> None:
        self.path = path

    def listen(self, _callers_max: int) -> None:
        buses[0].listeners[self.path] = self

    def connect(self, path: str) -> None:
        listener = buses[0].listeners.get(path)
        if listener is None or not listener.is_alive:
            raise ConnectionRefusedError(path)
        other = Link()
        other.process, other.life = listener.process, listener.life
        self.peer, other.peer = other, self
        listener.callers.append(other)
        listener.tell()

    def accept(self) -> tuple[Link, str]:
        if not self.callers:
            raise BlockingIOError
        caller = self.callers.popleft()
        self.tell()
        return caller, ""

    def send(self, data: bytes | memoryview) -> int:
        peer = self.peer
        assert peer is not None
        if not peer.is_alive:
            raise BrokenPipeError
        taken = bytes(data[: max(0, self.room)])
        if data and not taken:
            raise BlockingIOError
        self.process.step()
        hop = (HOP_MIN + below(self.process.rng, HOPS)) * buses[0].slowness
        arrives_at = self.process.true_now + hop
        if self._outbound:
            arrives_at = max(arrives_at, self._outbound[-1][0])
        else:
            self.process.world.at(arrives_at, self._arrive)
        self._outbound.append((arrives_at, taken))
        return len(taken)

    def recv(self, size: int) -> bytes:
        if self.inbound:
            data = bytes(self.inbound[:size])
            del self.inbound[:size]
            assert self.peer is not None
            self.peer.tell()
            self.tell()
            return data
        if self.has_ended:
            return b""
        raise BlockingIOError

    def close(self) -> None:
        self._is_closed = True
        if self.path and buses[0].listeners.get(self.path) is self:
            del buses[0].listeners[self.path]

    def tell(self) -> None:
        """Wake the process if it waits for this socket."""
        loop = self.loop
        if loop is not None and self.is_alive and self.events(loop.wanted.get(self.descriptor, 0)):
            loop.notify()

    def _arrive(self) -> None:
        peer = self.peer
        assert peer is not None
        outbound, world = self._outbound, self.process.world
        if self.process.life != self.life:  # the sender ended
            data = b"".join(data for _, data in outbound)
            peer.inbound += data[: below(self.process.rng, 1 + len(data))]
            outbound.clear()
        while outbound and outbound[0][0] <= world.now:
            peer.inbound += outbound.popleft()[1]
        if outbound:
            world.at(outbound[0][0], self._arrive)
        peer.tell()


class Epoll:
    """`select.epoll` for sockets and for libzmq's inbox."""

    def __init__(self) -> None:
        bus = buses[0]
        bus.next_descriptor += 1
        self.descriptor = bus.next_descriptor
        self.wanted: dict[int, int] = {}
        self.notify: Callable[[], None] = lambda: None
        self._process: Process = current()
        bus.by_descriptor[self.descriptor] = self

    def fileno(self) -> int:
        return self.descriptor

    def register(self, descriptor: int, events: int) -> None:
        self.wanted[descriptor] = events
        there = buses[0].by_descriptor[descriptor]
        if isinstance(there, Inbox):
            there.notify = self._told
        elif isinstance(there, Link):
            there.loop = self
            there.tell()

    modify = register

    def unregister(self, descriptor: int) -> None:
        del self.wanted[descriptor]

    def poll(self, timeout_s: float) -> list[tuple[int, int]]:
        found = []
        by_descriptor = buses[0].by_descriptor
        for descriptor, wanted in list(self.wanted.items()):
            there = by_descriptor[descriptor]
            if isinstance(there, Link):
                if there._is_closed:
                    del self.wanted[descriptor]
                    continue
                events = there.events(wanted)
            else:
                assert isinstance(there, Inbox)
                events = EPOLLIN if there.frames else 0
            if events:
                found.append((descriptor, events))
        if not found and timeout_s * 1000 > self._process.waits_ms:
            self._process.waits_ms = int(timeout_s * 1000)
        return found

    def close(self) -> None:
        self.wanted.clear()

    def _told(self) -> None:
        self.notify()


class Sometimes:
    """Replaces `express.IS_ON`. Only some lives of a process support lanes, as while the parts of another version are
    started one by one.
    """

    def __bool__(self) -> bool:
        return below(current().rng, 3) > 0
