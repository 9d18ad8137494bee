"""Carries every connection between members, and can degrade each direction of each pair.

A proxy stands before the peer port of each member. The head of a connection names the dialling member, so a link is one
direction between two members. The effects are those of TCP over a broken wire: bytes are delayed, never lost or
reordered. A connection ends only if it is reset, or if one end closes it and the link lets the close through.
"""

from __future__ import annotations

import asyncio
import random
import re
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Final, cast

HOST: Final = "127.0.0.1"
HEAD_BYTES_MAX: Final = 8192
HELD_BYTES_MAX: Final = 1 << 20  # for one direction; beyond it, the sender has to wait
RETRANSMIT_S: Final = 0.2  # the delay for a lost segment
_FROM: Final = re.compile(rb"^X-Server-From: ([0-9a-f]+)\r$", re.MULTILINE)
_TO: Final = re.compile(rb"^X-Raft-To: ([0-9a-f]+)\r$", re.MULTILINE)


@dataclass(frozen=True, slots=True, eq=False)
class Rule:
    """A degradation of a link; several rules add up."""

    cut: bool = False
    delay_s: float = 0.0
    jitter_s: float = 0.0
    loss: float = 0.0  # share of chunks that arrive only after a retransmission
    bytes_per_s: float = 0.0  # 0: no limit
    distance_s: float = 0.0  # a delay that does not add up between chunks; the members have to serve all the same


class Link:
    """One direction between two members: its rules, and the pipes that obey them."""

    def __init__(self, dice: random.Random) -> None:
        self.rules: list[Rule] = []
        self.pipes: set[Pipe] = set()
        self.dice = dice

    @property
    def cut(self) -> bool:
        return any(rule.cut for rule in self.rules)

    def add(self, rule: Rule) -> None:
        self.rules.append(rule)

    def remove(self, rule: Rule) -> None:
        self.rules.remove(rule)
        for pipe in list(self.pipes):
            pipe.flow()

    def wait_s(self, size: int) -> float:
        """The time that these bytes take."""
        waits = 0.0
        for rule in self.rules:
            waits += rule.delay_s + self.dice.random() * rule.jitter_s
            while self.dice.random() < rule.loss:
                waits += RETRANSMIT_S
            if rule.bytes_per_s:
                waits += size / rule.bytes_per_s
        return waits


class Pipe(asyncio.Protocol):
    """One end of a proxied connection. Its bytes leave at the other end when the link permits."""

    def __init__(self, link: Link) -> None:
        self.link = link
        self.other: Pipe | None = None
        self.transport: asyncio.Transport | None = None
        self._held: deque[tuple[float, bytes | None]] = deque()  # (due, bytes); None ends the connection
        self._held_bytes = 0
        self._due = 0.0
        self._timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.link.pipes.add(self)
        self.flow()

    def data_received(self, data: bytes) -> None:
        other = self.other
        if not self.link.rules and not self._held and other is not None and other.transport is not None:
            other.transport.write(data)
            return
        self._hold(data, len(data))

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = None
        self._hold(None, 0)

    def pause_writing(self) -> None:
        if self.other is not None and self.other.transport is not None:
            self.other.transport.pause_reading()

    def resume_writing(self) -> None:
        if self.other is not None and self.other.transport is not None and self.other._held_bytes < HELD_BYTES_MAX:
            self.other.transport.resume_reading()

    def reset(self) -> None:
        """End the connection now, on both sides."""
        self._held.clear()
        for pipe in (self, self.other):
            if pipe is not None and pipe.transport is not None:
                pipe.transport.abort()

    def flow(self) -> None:
        """Forward all bytes that are due."""
        other = self.other
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if other is None or (other.transport is None and other not in other.link.pipes):
            return  # the other side is not connected yet
        loop = asyncio.get_running_loop()
        while self._held and not self.link.cut:
            due, data = self._held[0]
            if self.link.rules and due > loop.time():
                self._timer = loop.call_at(due, self.flow)
                return
            self._held.popleft()
            if data is None:
                self.link.pipes.discard(self)
                if other.transport is not None:
                    other.transport.close()
                return
            self._held_bytes -= len(data)
            if other.transport is not None:
                other.transport.write(data)
        if self.transport is not None and self._held_bytes < HELD_BYTES_MAX:
            self.transport.resume_reading()

    def _hold(self, data: bytes | None, size: int) -> None:
        loop = asyncio.get_running_loop()
        if data is not None:
            arrival = loop.time() + sum(rule.distance_s for rule in self.link.rules)
            self._due = max(self._due, arrival) + self.link.wait_s(size)
        self._held.append((self._due, data))
        self._held_bytes += size
        if self._held_bytes >= HELD_BYTES_MAX and self.transport is not None:
            self.transport.pause_reading()
        self.flow()


class Incoming(Pipe):
    """The dialling side. Its head says which link this is."""

    def __init__(self, network: Network, target: int) -> None:
        super().__init__(network.link(None, target))
        self._network = network
        self._target = target
        self._head: bytearray | None = bytearray()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        if transport.get_extra_info("sockname")[1] != self._network.ports[self._target]:  # the node has moved
            self.reset()

    def data_received(self, data: bytes) -> None:
        if self._head is None:
            super().data_received(data)
            return
        self._head += data
        if b"\r\n\r\n" in self._head or len(self._head) > HEAD_BYTES_MAX:
            head, self._head = bytes(self._head), None
            source = self._network.recognise(head, self._target)
            self.link.pipes.discard(self)
            self.link = self._network.link(source, self._target)
            self.link.pipes.add(self)
            self._hold(head, len(head))
            self._network.spawn(self._dial(source))

    async def _dial(self, source: int | None) -> None:
        outgoing = Pipe(self._network.link(self._target, source))
        outgoing.other = self
        try:
            port = self._network.targets[self._target]
            await asyncio.get_running_loop().create_connection(lambda: outgoing, HOST, port)
        except OSError:
            if self.transport is not None:
                self.transport.abort()
            return
        self.other = outgoing
        self.flow()


class Network:
    """The network between members. Nodes are numbers; `targets` are their peer ports, `ports` those of the proxies."""

    def __init__(self, seed: int) -> None:
        self.targets: list[int] = []
        self.ports: list[int] = []
        self.names: dict[int, int] = {}  # member id -> node
        self._dice = random.Random(seed)
        self._links: dict[tuple[int | None, int | None], Link] = {}
        self._servers: list[asyncio.Server] = []
        self._tasks: set[asyncio.Task[None]] = set()

    async def open(self, targets: Iterable[int]) -> None:
        """Listen in front of each of these peer ports."""
        for number, target in enumerate(targets):
            server = await self._listen(number)
            self.targets.append(target)
            self.ports.append(server.sockets[0].getsockname()[1])
            self._servers.append(server)

    async def move(self, number: int) -> None:
        """Give a node another address. The old port stays taken, so that no other program answers there."""
        server = await self._listen(number)
        self.ports[number] = server.sockets[0].getsockname()[1]
        self._servers.append(server)

    async def _listen(self, number: int) -> asyncio.Server:
        return await asyncio.get_running_loop().create_server(partial(Incoming, self, number), HOST, 0)

    async def close(self) -> None:
        for server in self._servers:
            server.close()
        self.reset(self._links.keys())
        for task in list(self._tasks):
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task

    def spawn(self, work: object) -> None:
        task = asyncio.ensure_future(cast("asyncio.Task[None]", work))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def link(self, source: int | None, target: int | None) -> Link:
        """One direction. None stands for an unknown member."""
        pair = (source, target)
        if pair not in self._links:
            self._links[pair] = Link(random.Random(self._dice.random()))
        return self._links[pair]

    def recognise(self, head: bytes, target: int) -> int | None:
        """The node that dialled. Also remembers the member id that it expects at the target."""
        to, who = _TO.search(head), _FROM.search(head)
        if to is not None:
            self.names.setdefault(int(to[1], 16), target)
        return self.names.get(int(who[1], 16)) if who is not None else None

    def know(self, member: int, number: int) -> None:
        """Record the node's current member id, which replaces any earlier one."""
        self.names = {known: node for known, node in self.names.items() if node != number} | {member: number}

    def reset(self, pairs: Iterable[tuple[int | None, int | None]]) -> None:
        """End all connections of these links."""
        for pair in list(pairs):
            for pipe in list(self.link(*pair).pipes):
                pipe.reset()

    def heal(self) -> None:
        """Remove all rules."""
        for link in self._links.values():
            for rule in list(link.rules):
                link.remove(rule)
