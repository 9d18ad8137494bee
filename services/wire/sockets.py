"""Batching links between the processes of one node. Only this module uses ZeroMQ sockets.

Every process binds one inbox (a PULL socket on ``ipc://<run directory>/<part>.<number>.sock``) and holds one channel
per neighbour (a PUSH socket to the neighbour's inbox). All messages for a neighbour from one turn of the event loop
leave as ONE frame when the process calls `flush`. So an idle node answers at once, and a busy node batches by itself.

Handshake. A process draws a random incarnation at its start. A channel opens when both sides have said hello *to this
incarnation of the other*. The receiver drops and counts frames that arrive on a closed channel or were meant for an
earlier incarnation. So a restarted process never acts on messages to its predecessor. The neighbour learns of the
restart from the hello and decides what to send again. Within a pair of incarnations nothing is lost and order is kept;
a gap in the sequence numbers would be our own bug and is asserted.

Express lane. A hello says whether its sender also listens on an express lane (`express`). If so, frames use the lane as
soon as the neighbour has accepted the connection. The sequence numbers keep the order: a frame that overtook another
waits at the receiver, at most `GAP_S_MAX`. Without a lane all frames use libzmq.

Bounds. libzmq queues at most `FRAMES_MAX` frames a direction. An express lane queues one frame beside the kernel's
buffer. Beyond that a channel keeps its messages itself, merges them into larger frames, and reports `full` above
`backlog_bytes_max`. The caller decides how to react: refuse requests, stop reading, or fall back to history.
"""

from __future__ import annotations

import os
import select
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from struct import Struct
from typing import NamedTuple

import zmq

from quorate.wire import express, system, zmtp
from quorate.wire.messages import Part

FRAMES_MAX = 16  # per direction and socket: enough to overlap two processes, small enough that load turns into batches
BACKLOG_BYTES_MAX = 64 * 1024 * 1024
GAP_S_MAX = 10.0  # for a frame that was overtaken; it needs milliseconds unless it is lost
GAP_STEP_S_MAX = 1.5  # counted between two checks; a longer time means that this process did not run
IPC_PATH_BYTES_MAX = 107  # sun_path of Linux' sockaddr_un, less the terminating zero

_READABLE = int(zmq.POLLIN)
_MAGIC = 0x51
_HELLO = 0
_DATA = 1
_FRAME = Struct(
    "<BBBBHxxIIQ"
)  # magic, kind, part, abilities, number, incarnation of sender, of receiver, sequence number
_MESSAGE = Struct("<BI")  # type, body length

# Abilities of the sender of a hello. Older versions leave the field 0.
_HAS_LANE = 1
_KNOWS_DIRECT_READS = 2
_KNOWS_RESULT_PARTS = 4
_KNOWS_RESULT_ROOM = 8

Message = tuple[int, bytes]


class Address(NamedTuple):
    """A process of this node. `number` distinguishes api workers and is 0 for the other parts."""

    part: Part
    number: int = 0

    def __str__(self) -> str:
        return f"{self.part.name.lower()}.{self.number}"


def express_path(inbox: Path) -> Path:
    """The path of the express lane listener that belongs to an inbox."""
    return inbox.with_suffix(".lane")


def socket_path(run_directory: Path, address: Address) -> Path:
    """The path of the inbox of `address`; ValueError if it is too long for a socket address."""
    path = run_directory / f"{address}.sock"
    if len(os.fsencode(path)) > IPC_PATH_BYTES_MAX:
        raise ValueError(f"run directory {run_directory} is too long for a socket: use a shorter --run-dir")
    return path


class Channel:
    """The link to one neighbour: its queued messages, and whether the neighbour is ready to receive."""

    def __init__(self, endpoint: Endpoint, peer: Address, hello: Callable[[], bytes]) -> None:
        self.peer = peer
        self.peer_incarnation = 0  # 0 until the neighbour's first hello
        self.opened = False
        self.knows_direct_reads = False
        self.knows_result_parts = False
        self.knows_result_room = False
        self.backlog_bytes = 0
        self.backlog_bytes_max = BACKLOG_BYTES_MAX
        self._endpoint = endpoint
        self._hello = hello
        self._parts: list[bytes] = []
        self._sequence = 0
        self._received = 0
        self._monitor: zmq.Socket[bytes] | None = None
        self._is_watched = False
        self._is_gone = False
        self._outlet: express.Outlet | None = None
        self._socket = self._connect()

    @property
    def full(self) -> bool:
        """Whether the backlog exceeds its limit. Send nothing more until this is false again."""
        return self.backlog_bytes > self.backlog_bytes_max

    def send(self, kind: int, *parts: bytes) -> None:
        """Queue one message for the next flush. When the channel opens, messages queued before are dropped: only the
        hello defines what both sides know.
        """
        length = 0
        for part in parts:
            length += len(part)
        queued = self._parts
        queued.append(_MESSAGE.pack(kind, length))
        queued += parts
        self.backlog_bytes += length + 5

    def flush(self) -> bool:
        """Send the queued messages as one frame. Returns False if the neighbour cannot accept it yet: call again soon
        afterwards.
        """
        if not self._parts:
            return True
        if not self.opened:
            return True
        endpoint = self._endpoint
        header = _FRAME.pack(
            _MAGIC,
            _DATA,
            endpoint.address.part,
            0,
            endpoint.address.number,
            endpoint.incarnation,
            self.peer_incarnation,
            self._sequence,
        )
        outlet = self._outlet
        if outlet is not None and outlet.is_open:
            if not outlet.send(_FRAME.size + self.backlog_bytes, [header, *self._parts]):
                return False
        else:
            try:
                self._socket.send(b"".join([header, *self._parts]), zmq.NOBLOCK)
            except zmq.Again:
                return False
        self._sequence += 1
        self._parts = []
        self.backlog_bytes = 0
        return True

    def watch_for_loss(self) -> None:
        """Make `gone` report the end of the neighbour before its successor says hello."""
        self._is_watched = True
        self._monitor = self._socket.get_monitor_socket(zmq.EVENT_DISCONNECTED)

    def gone(self) -> bool:
        """Whether this incarnation of the neighbour has ended, so that messages are lost. Needs `watch_for_loss`."""
        if self._outlet is not None and self._outlet.is_open:
            return self._is_gone or self._outlet.is_lost  # the handshake may be read after the neighbour ended
        if not self._is_gone and self._monitor is not None and int(self._monitor.get(zmq.EVENTS)) & zmq.POLLIN:
            self._is_gone = True
        return self._is_gone

    def close(self) -> None:
        self._disconnect()

    def _disconnect(self) -> None:
        if self._outlet is not None and self._endpoint.express is not None:
            self._endpoint.express.disconnect(self._outlet)
            self._outlet = None
        if self._monitor is not None:
            self._socket.disable_monitor()
            self._monitor = None
        self._socket.close(0)

    def _connect(self) -> zmq.Socket[bytes]:
        socket = self._endpoint.context.socket(zmq.PUSH)
        socket.set(zmq.SNDHWM, FRAMES_MAX)
        socket.set(zmq.LINGER, 0)
        socket.set(zmq.RECONNECT_IVL, 10)
        socket.set(zmq.RECONNECT_IVL_MAX, 100)
        socket.connect(f"ipc://{socket_path(self._endpoint.run_directory, self.peer)}")
        return socket

    def _send_hello(self) -> None:
        endpoint = self._endpoint
        header = _FRAME.pack(
            _MAGIC,
            _HELLO,
            endpoint.address.part,
            _KNOWS_RESULT_ROOM | _KNOWS_RESULT_PARTS | _KNOWS_DIRECT_READS | (endpoint.express is not None),
            endpoint.address.number,
            endpoint.incarnation,
            self.peer_incarnation,
            0,
        )
        self._socket.send(header + self._hello(), zmq.NOBLOCK)

    def _open(self, abilities: int) -> None:
        """Open the channel: the neighbour knows our incarnation, so messages reach it from now on."""
        self.opened = True
        self.knows_direct_reads = bool(abilities & _KNOWS_DIRECT_READS)
        self.knows_result_parts = bool(abilities & _KNOWS_RESULT_PARTS)
        self.knows_result_room = bool(abilities & _KNOWS_RESULT_ROOM)
        self._parts = []
        self.backlog_bytes = 0
        lanes = self._endpoint.express
        if abilities & _HAS_LANE and lanes is not None:
            self._outlet = lanes.connect(express_path(socket_path(self._endpoint.run_directory, self.peer)))

    def _begin_incarnation(self, incarnation: int) -> None:
        """Start a channel to a new incarnation of the neighbour. Drops the messages for its predecessor."""
        self._disconnect()
        self._socket = self._connect()
        self._is_gone = False
        if self._is_watched:
            self.watch_for_loss()
        self.peer_incarnation = incarnation
        self.opened = False
        self._parts = []
        self.backlog_bytes = 0
        self._sequence = 0
        self._received = 0


class _Gap(NamedTuple):
    """A frame that has not arrived although a later one has."""

    place: tuple[int, int]  # incarnation of the sender, sequence number
    checked_at: float
    waited_s: float


class Endpoint:
    """This process on the node's ring: one inbox and the channels to its neighbours.

    `on_open(channel, hello)` is called with the bytes of the neighbour's hello when a channel opens, and again after
    each restart of that neighbour. From then on messages flow both ways.
    """

    def __init__(self, run_directory: Path, address: Address) -> None:
        self.run_directory = run_directory
        self.address = address
        self.incarnation = int.from_bytes(system.random_bytes(4), "little") | 1
        self.context = system.zmq_context()
        self.channels: dict[Address, Channel] = {}
        self._senders: dict[int, Channel] = {}  # the same by `_sender_of`, to avoid making an address
        self.dropped_frames = 0
        self._gaps: dict[Channel, _Gap] = {}
        self._accept: Callable[[Address], Callable[[], bytes] | None] = lambda _address: None
        self._on_open: Callable[[Channel, bytes], None] = lambda _channel, _hello: None
        self.express: express.Express | None = None
        path = socket_path(run_directory, address)
        self._path = path
        self._inbox = self.context.socket(zmq.PULL)
        self._inbox.set(zmq.RCVHWM, FRAMES_MAX)
        self._inbox.set(zmq.LINGER, 0)
        mask = os.umask(0o177)
        try:
            path.unlink(missing_ok=True)
            self._inbox.bind(f"ipc://{path}")
            if express.IS_ON:
                express_path(path).unlink(missing_ok=True)
                with suppress(OSError):
                    self.express = express.Express(express_path(path), int(self._inbox.get(zmq.FD)))
        finally:
            os.umask(mask)
        self.has_more = True  # frames may be in the inbox although its descriptor does not say so
        self._sleeper = system.polls.poll()
        self._sleeper.register(self.fileno(), select.POLLIN)

    def when_opened(self, on_open: Callable[[Channel, bytes], None]) -> None:
        self._on_open = on_open

    def accept(self, hello_for: Callable[[Address], Callable[[], bytes] | None]) -> None:
        """Accept neighbours that were not named beforehand (api workers). `hello_for(address)` returns the function
        that makes our hello to them, or None to ignore them.
        """
        self._accept = hello_for

    def connect(self, peer: Address, hello: Callable[[], bytes] = bytes) -> Channel:
        """Open a channel to `peer`. `hello()` makes our hello, at each handshake."""
        channel = Channel(self, peer, hello)
        self.channels[peer] = self._senders[_sender_of(*peer)] = channel
        channel._send_hello()
        return channel

    def fileno(self) -> int:
        """A descriptor that becomes readable when frames MAY have arrived. After it fires, call `receive`, and again
        as long as `has_more` is true.
        """
        return int(self._inbox.get(zmq.FD)) if self.express is None else self.express.fileno()

    def wait(self, timeout_ms: int) -> bool:
        """Block until a frame arrives or the time is over. May return False early if a neighbour connects or ends."""
        if self.express is not None:
            return self.has_more or self.express.wait(timeout_ms)
        inbox = self._inbox
        if int(inbox.get(zmq.EVENTS)) & _READABLE:
            return True
        if not timeout_ms:
            return False
        self._sleeper.poll(timeout_ms)
        return bool(int(inbox.get(zmq.EVENTS)) & _READABLE)

    def receive(self, frames_max: int = 64) -> list[tuple[Channel, list[Message]]]:
        """Receive about `frames_max` frames without blocking: a list of (channel, messages in order).

        Raises BrokenLink if frames cannot be delivered; the process must end then.
        """
        batches: list[tuple[Channel, list[Message]]] = []
        lanes = self.express
        if lanes is None:
            self._receive_mail(batches, frames_max)
            return batches
        if lanes.poll_inbox() or self.has_more:
            self._receive_mail(batches, frames_max)
        if len(batches) < frames_max:
            lanes.receive(lambda frame: self._accept_frame(frame, batches))
        if self._gaps:
            self.check_gaps()
        return batches

    def check_gaps(self) -> None:
        """Raise BrokenLink if a frame of a running neighbour is missing for too long. A process that calls `receive`
        only on input calls this once a second.
        """
        now = system.clock.monotonic()
        for channel, gap in list(self._gaps.items()):
            if gap.place != (channel.peer_incarnation, channel._received) or channel.gone():
                del self._gaps[channel]
                continue
            waited_s = gap.waited_s + min(now - gap.checked_at, GAP_STEP_S_MAX)
            if waited_s > GAP_S_MAX:
                raise express.BrokenLink(f"frame {channel._received} from {channel.peer} has not arrived")
            self._gaps[channel] = _Gap(gap.place, now, waited_s)

    def _receive_mail(self, batches: list[tuple[Channel, list[Message]]], frames_max: int) -> None:
        """Read up to `frames_max` frames from the inbox of libzmq."""
        inbox = self._inbox
        for _ in range(frames_max):
            if not int(inbox.get(zmq.EVENTS)) & _READABLE:  # cheaper than catching zmq.Again
                self.has_more = False
                return
            is_next = self._accept_frame(inbox.recv(zmq.NOBLOCK), batches)
            assert is_next, "libzmq keeps the order of frames"
        self.has_more = True

    def _accept_frame(self, frame: zmtp.Frame, batches: list[tuple[Channel, list[Message]]]) -> bool:
        """Add the messages of a frame to `batches`. Returns False if frames sent before it have not arrived yet."""
        magic, kind, part, abilities, number, sender, receiver, sequence = _FRAME.unpack_from(frame)
        assert magic == _MAGIC, "a frame of another protocol on a local socket"
        if kind == _HELLO:
            self._greet(Address(Part(part), number), abilities, sender, receiver, bytes(frame[_FRAME.size :]))
            return True
        channel = self._senders.get(_sender_of(part, number))
        if channel is None or receiver != self.incarnation or sender != channel.peer_incarnation:
            self.dropped_frames += 1
            return True
        expected = channel._received
        if sequence != expected or not channel.opened:
            assert sequence >= expected, f"frame {sequence} from {channel.peer}, not {expected}"
            if channel not in self._gaps or self._gaps[channel].place != (sender, expected):
                self._gaps[channel] = _Gap((sender, expected), system.clock.monotonic(), 0.0)
            return False
        channel._received = expected + 1
        batches.append((channel, _messages(frame)))
        return True

    def flush(self) -> bool:
        """Flush every channel. Returns False if a neighbour could not accept its frame."""
        flushed = True
        for channel in self.channels.values():
            if channel._parts and not channel.flush():
                flushed = False
        return flushed

    def close(self) -> None:
        for channel in self.channels.values():
            channel.close()
        if self.express is not None:
            self.express.close()
            express_path(self._path).unlink(missing_ok=True)
        self._inbox.close(0)
        self._path.unlink(missing_ok=True)
        self.context.term()

    def _greet(self, address: Address, abilities: int, sender: int, receiver: int, hello: bytes) -> None:
        channel = self.channels.get(address)
        if channel is None:
            make_hello = self._accept(address)
            if make_hello is None:
                self.dropped_frames += 1
                return
            channel = self.channels[address] = Channel(self, address, make_hello)
            self._senders[_sender_of(*address)] = channel
        if sender != channel.peer_incarnation:
            channel._begin_incarnation(sender)
            channel._send_hello()
        elif receiver != self.incarnation:
            channel._send_hello()
        if receiver == self.incarnation and not channel.opened:
            channel._open(abilities)
            self._on_open(channel, hello)


def _sender_of(part: int, number: int) -> int:
    """One number for a process. Hashing an address with an enum would cost as much as the rest of a small frame."""
    return part << 16 | number


def _messages(frame: zmtp.Frame) -> list[Message]:
    messages: list[Message] = []
    position = _FRAME.size
    end = len(frame)
    unpack = _MESSAGE.unpack_from
    while position < end:
        kind, length = unpack(frame, position)
        position += 5
        messages.append((kind, bytes(frame[position : position + length])))
        position += length
    assert position == end, "a frame is the sum of its messages"
    return messages
