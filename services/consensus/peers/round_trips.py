"""Round-trip times to the other members: the kernel's estimate for each stream, under etcd's metric name."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import Final

from quorate.consensus.peers.transport import Peers
from quorate.node.buckets import Buckets

PERIOD_S: Final = 3.0  # etcd's interval


@dataclass(slots=True)
class Spread:
    """All measurements of one member, summed up; in seconds."""

    count: int = 0
    total: float = 0.0
    squares: float = 0.0
    current: float = 0.0
    least: float = 0.0
    most: float = 0.0

    def add(self, seconds: float) -> None:
        self.least = min(self.least, seconds) if self.count else seconds
        self.most = max(self.most, seconds)
        self.current = seconds
        self.count += 1
        self.total += seconds
        self.squares += seconds * seconds


class RoundTrips:
    """The measurements by member. Plain numbers, so that a node without metrics does not load the library."""

    def __init__(self, peers: Peers) -> None:
        self._peers = peers
        self.durations: dict[int, Buckets] = {}  # in seconds
        self.spreads: dict[int, Spread] = {}

    async def watch(self) -> None:
        """Sample until cancelled."""
        while True:
            self.sample()
            await asyncio.sleep(PERIOD_S)

    def sample(self) -> None:
        """Add one observation for each connected stream."""
        for number in self._peers.peers:
            for seconds in self._peers.round_trips_s(number):
                if number not in self.durations:
                    self.durations[number] = Buckets(0.0001, 2, 16)
                self.durations[number].add(seconds)
                self.spreads.setdefault(number, Spread()).add(seconds)
