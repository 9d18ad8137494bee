"""Fake neighbours of consensus with minimal behaviour: a storage that applies in memory, and an api worker."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sized
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from google.protobuf.message import Message as ProtoMessage

from harness.deadlines import until
from quorate.consensus.members.membership import Member, Membership
from quorate.consensus.peers.frames import PeerMessage
from quorate.consensus.peers.snapshot_transfer import Snapshot
from quorate.wire.messages import (
    APPLIED,
    CHUNK,
    CLUSTER_CALL,
    CLUSTER_REPLY,
    DIRECT,
    ENTRY,
    REFUSE,
    SNAPSHOT_POSITION,
    START,
    STORAGE_HELLO,
    AppliedKind,
    ClusterOp,
    Kind,
    Op,
    Origin,
    Part,
    RoleReport,
    chunks_of,
    pack_chunk,
    pack_command,
)
from quorate.wire.sockets import Address, Channel, Endpoint, Message


@dataclass
class Applied:
    """A command as storage received it."""

    index: int
    chunk: int
    body: bytes


class Neighbour:
    """A part of the node whose inbox is served by `poll`, or in a `with` block by the running event loop."""

    def __init__(self, run_directory: Path, address: Address) -> None:
        self.endpoint = Endpoint(run_directory, address)
        self.endpoint.when_opened(self.opened)
        self.channel = self.endpoint.connect(Address(Part.CONSENSUS), self.hello)
        self.roles: list[RoleReport] = []
        self._loop: asyncio.AbstractEventLoop | None = None
        self._open = True

    def __enter__(self) -> Self:
        self.attach(asyncio.get_running_loop())
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def hello(self) -> bytes:
        return b""

    def opened(self, _channel: Channel, _hello: bytes) -> None:
        return

    def attach(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        loop.add_reader(self.endpoint.fileno(), self.poll)
        loop.call_soon(self.poll)

    def poll(self) -> None:
        while batches := self.endpoint.receive():
            for channel, arrived in batches:
                for message in arrived:
                    if message[0] == Kind.ROLE:
                        self.roles.append(RoleReport.unpack(message[1]))
                    else:
                        self.take(channel, message)
        self.flush()

    def flush(self) -> None:
        """Send the queued messages, and retry while the other side is slow."""
        if self._open and not self.endpoint.flush() and self._loop is not None:
            self._loop.call_later(0.001, self.flush)

    def take(self, channel: Channel, message: Message) -> None:
        raise AssertionError(f"{self.endpoint.address} got {message} from {channel.peer}")

    def close(self) -> None:
        self._open = False
        if self._loop is not None:
            self._loop.remove_reader(self.endpoint.fileno())
        self.endpoint.close()


class FakeStorage(Neighbour):
    """Applies commands to a list. `state` outlives the process; `durable_index` says how much of it is durable."""

    def __init__(self, run_directory: Path, state: list[Applied], durable_index: int = 0) -> None:
        self.state = state
        self.applied_index = self.durable_index = durable_index
        del state[len([one for one in state if one.index <= durable_index]) :]
        self.reads: list[tuple[int, bytes]] = []  # (applied index at the time of the read, chunk)
        self.is_anew = False  # acts like a storage that replaced a damaged database
        self.is_lazy = False  # applies, but makes nothing durable
        self.image_lag = 0  # entries that arrive while a snapshot is being written
        self.kinds: list[int] = []
        self.starts: list[tuple[int, ...]] = []
        self.installed: list[tuple[int, int, str]] = []
        self.image_directory = run_directory
        super().__init__(run_directory, Address(Part.STORAGE))

    def hello(self) -> bytes:
        return STORAGE_HELLO.pack(self.durable_index, self.is_anew)

    def take(self, channel: Channel, message: Message) -> None:
        kind, body = message
        match kind:
            case Kind.START:
                self.starts.append(START.unpack_from(body))
            case Kind.ENTRY:
                self._apply(body)
                channel.send(Kind.APPLIED, APPLIED.pack(self.applied_index, self.durable_index))
            case Kind.READ:
                self.reads.append((self.applied_index, body))
            case Kind.DIRECT:
                if not DIRECT.unpack(body)[2]:
                    channel.send(Kind.DIRECT, body)
            case Kind.SNAPSHOT_REQUEST:
                self._take_image(channel)
            case Kind.SNAPSHOT_INSTALL:
                index, term = SNAPSHOT_POSITION.unpack_from(body)
                self.installed.append((index, term, body[SNAPSHOT_POSITION.size :].decode()))
            case _:
                super().take(channel, message)

    def _apply(self, body: bytes) -> None:
        index, _term, kind = ENTRY.unpack_from(body)
        if index <= self.applied_index:
            return  # repeated by a consensus that was restarted
        assert index == self.applied_index + 1, f"entry {index} after {self.applied_index}"
        self.applied_index = index
        if not self.is_lazy:
            self.durable_index = index
        self.kinds.append(kind)
        if kind == AppliedKind.BATCH:
            for chunk in chunks_of(body[ENTRY.size :]):
                self.state.append(Applied(index, chunk.number, chunk.commands))

    def _take_image(self, channel: Channel) -> None:
        index = self.applied_index - self.image_lag
        path = self.image_directory / f"image-{index}"
        held = [one for one in self.state if one.index <= index]
        lines = [b"%d %d %s" % (one.index, one.chunk, one.body.hex().encode()) for one in held]
        path.write_bytes(b"\n".join(lines))
        channel.send(Kind.SNAPSHOT_READY, SNAPSHOT_POSITION.pack(index, 1), str(path).encode())


def read_image(path: str) -> list[Applied]:
    """The state in a snapshot that a FakeStorage wrote."""
    lines = [line.split() for line in Path(path).read_bytes().split(b"\n") if line]
    return [Applied(int(index), int(chunk), bytes.fromhex(body.decode())) for index, chunk, body in lines]


class FakeApi(Neighbour):
    """An api worker that proposes and reads."""

    def __init__(self, run_directory: Path, number: int = 0) -> None:
        self.refusals: list[tuple[int, int]] = []  # (chunk, error id)
        self.replies: dict[int, tuple[int, bytes]] = {}
        self.stats: list[bytes] = []
        self.limits = b""  # the latest LIMITS
        self._writes: dict[bytes, bytes] = {}  # chunks by their header; their clients wait for ever
        self._chunk = 0
        self._call = 0
        super().__init__(run_directory, Address(Part.API, number))

    def take(self, channel: Channel, message: Message) -> None:
        kind, body = message
        match kind:
            case Kind.REFUSE:
                number, incarnation, error_id = REFUSE.unpack(body)
                assert incarnation == self.endpoint.incarnation
                self.refusals.append((number, error_id))
            case Kind.CLUSTER_REPLY:
                number, error_id = CLUSTER_REPLY.unpack_from(body)
                self.replies[number] = (error_id, body[CLUSTER_REPLY.size :])
            case Kind.METRICS:
                self.stats.append(body)
            case Kind.LIMITS:
                self.limits = body
            case Kind.WANTED:
                channel.send(Kind.WANTED, self._writes[body])
                self.flush()
            case _:
                super().take(channel, message)

    def _send_chunk(self, kind: Kind, op: Op, bodies: tuple[bytes, ...]) -> int:
        self._chunk += 1
        origin = Origin(1, self.endpoint.incarnation, self.endpoint.address.number)
        chunk = pack_chunk(origin, self._chunk, [pack_command(op, body) for body in bodies])
        self._writes[chunk[: CHUNK.size]] = chunk
        self.channel.send(kind, chunk)
        self.flush()
        return self._chunk

    def propose(self, *bodies: bytes) -> int:
        """Propose one chunk and return its number."""
        return self._send_chunk(Kind.PROPOSE, Op.PUT, bodies)

    def read(self, *bodies: bytes) -> int:
        return self._send_chunk(Kind.READ, Op.RANGE, bodies)

    async def call(self, op: ClusterOp, request: ProtoMessage | bytes = b"") -> tuple[int, bytes]:
        """Make a call to the cluster. Returns the error id and the body of its reply."""
        number = self._call = self._call + 1
        body = request if isinstance(request, bytes) else request.SerializeToString()
        self.channel.send(Kind.CLUSTER_CALL, CLUSTER_CALL.pack(number, op), body)
        self.flush()
        await until(lambda: number in self.replies)
        return self.replies[number]

    def request_metrics(self) -> None:
        self.channel.send(Kind.METRICS_READ, (1).to_bytes(8, "little"))
        self.flush()


class NoNetwork:
    """The network of a cluster with one member."""

    def __init__(self) -> None:
        self.sent: list[PeerMessage] = []
        self.transfers: list[tuple[Member, Snapshot]] = []  # they never end
        self.can_forward = True

    def send(self, message: PeerMessage) -> None:
        self.sent.append(message)

    def flush(self) -> None:
        return

    def update(self, membership: Membership) -> None:
        return

    def active_since(self, member_id: int) -> float | None:
        return None

    def has_reached(self, member_id: int) -> bool:
        return False

    def can_forward_to(self, member_id: int) -> bool:
        return self.can_forward

    def level_of(self, member_id: int) -> int | None:
        return None

    def send_snapshot(self, member: Member, snapshot: Snapshot, term: int, on_end: Callable[[bool], None]) -> None:
        self.transfers.append((member, snapshot))


async def grown(items: Sized, size: int) -> None:
    """Wait until `items` has `size` elements."""
    await until(lambda: len(items) >= size)
