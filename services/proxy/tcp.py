"""Forward TCP connections and choose an address for each: `quorate gateway`.

The choice is etcd's. It considers the addresses that answered last time and have the best priority, and picks one of
them by weight, or round-robin without weights. An address that refuses a connection is skipped until it answers a
probe.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final, cast

from quorate.node import logs
from quorate.node.srv import SrvRecord

log = logs.named("tcpproxy")

DIAL_S: Final = 5.0
WEIGHTLESS_ONE_IN: Final = 100  # of connections, one in this many uses records with weight 0 if others have a weight


class End(asyncio.Protocol):
    """One of two joined connections. Until the other one exists, it buffers what has arrived and stops reading."""

    transport: asyncio.Transport

    def __init__(self, on_connect: Callable[[End], None] = lambda _end: None) -> None:
        self.has_ended = False
        self._on_connect = on_connect
        self._early = b""
        self._other: End | None = None

    def forward_to(self, other: End) -> None:
        """Begin to send the data of this connection on the other one."""
        self._other = other
        if self._early:
            other.transport.write(self._early)
            self._early = b""
        self.transport.resume_reading()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self._on_connect(self)

    def data_received(self, data: bytes) -> None:
        if self._other is not None:
            self._other.transport.write(data)
            return
        self._early += data
        self.transport.pause_reading()  # not earlier: uvloop ignores it while a connection is being made

    def eof_received(self) -> bool:
        """Forward the end of the data. The other direction stays open."""
        self.has_ended = True
        if self._other is None or self._other.has_ended:
            return False
        self._other.transport.write_eof()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        if self._other is not None:
            self._other.transport.close()

    def pause_writing(self) -> None:
        if self._other is not None:
            self._other.transport.pause_reading()

    def resume_writing(self) -> None:
        if self._other is not None:
            self._other.transport.resume_reading()


@dataclass(slots=True)
class Remote:
    """One address, and whether it answered last time."""

    target: SrvRecord
    is_active: bool = True

    @property
    def address(self) -> str:
        return f"{self.target.host}:{self.target.port}"


class Choice:
    """Selects the address for each connection."""

    def __init__(self, targets: Iterable[SrvRecord], rng: random.Random) -> None:
        self.remotes = [Remote(target) for target in targets]
        self._rng = rng
        self._turn = 0

    def next(self) -> Remote | None:
        """The address for a new connection; None if no address answers."""
        active = [remote for remote in self.remotes if remote.is_active]
        if not active:
            return None
        best = min(remote.target.priority for remote in active)
        equals = [remote for remote in active if remote.target.priority == best]
        weighted = [remote for remote in equals if remote.target.weight]
        weightless = [remote for remote in equals if not remote.target.weight]
        if weighted and not (weightless and self._rng.randrange(WEIGHTLESS_ONE_IN) == 0):
            return self._rng.choices(weighted, [remote.target.weight for remote in weighted])[0]
        self._turn += 1
        return weightless[self._turn % len(weightless)]


class TcpProxy:
    """Accepts connections and joins each with a connection to a selected address."""

    def __init__(self, choice: Choice, retry_s: float) -> None:
        self._choice = choice
        self._retry_s = retry_s
        self._joining: set[asyncio.Task[None]] = set()

    def accept(self) -> End:
        """Create the protocol for an incoming connection."""
        return End(self._connect)

    def _connect(self, incoming: End) -> None:
        task = asyncio.get_running_loop().create_task(self._join(incoming))
        self._joining.add(task)
        task.add_done_callback(self._joining.discard)

    async def monitor(self) -> None:
        """Probe the addresses that did not answer, for ever."""
        while True:
            await asyncio.sleep(self._retry_s)
            for remote in self._choice.remotes:
                if not remote.is_active and (outgoing := await _dial(remote)) is not None:
                    outgoing.transport.close()
                    remote.is_active = True
                    log.info("activated", address=remote.address, interval=f"{self._retry_s:g}s")

    async def _join(self, incoming: End) -> None:
        while (remote := self._choice.next()) is not None:
            if (outgoing := await _dial(remote)) is not None:
                if incoming.transport.is_closing():
                    outgoing.transport.close()
                else:
                    incoming.forward_to(outgoing)
                    outgoing.forward_to(incoming)
                return
            remote.is_active = False
            log.warn("deactivated endpoint", address=remote.address, interval=f"{self._retry_s:g}s")
        incoming.transport.close()


async def _dial(remote: Remote) -> End | None:
    loop = asyncio.get_running_loop()
    try:
        async with asyncio.timeout(DIAL_S):
            _, end = await loop.create_connection(End, remote.target.host, remote.target.port)
    except OSError:  # TimeoutError is an OSError too
        return None
    return end
