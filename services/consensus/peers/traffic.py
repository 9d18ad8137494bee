"""The traffic with the other members, as /v2/stats shows it, and the kernel's estimates of the round-trip times."""

from __future__ import annotations

import asyncio
import json
from dataclasses import dataclass
from math import sqrt
from typing import Any, Final

from quorate.consensus.peers.transport import Peers
from quorate.node.buckets import Buckets

MS_PER_S: Final = 1000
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
        for member_id in self._peers.peers:
            for seconds in self._peers.round_trips_s(member_id):
                if member_id not in self.durations:
                    self.durations[member_id] = Buckets(0.0001, 2, 16)
                self.durations[member_id].add(seconds)
                self.spreads.setdefault(member_id, Spread()).add(seconds)


def traffic_json(peers: Peers, round_trips: RoundTrips, received_appends: int, syncs: Buckets) -> str:
    """JSON with `received` and `sent` (messages with log entries), `followers` by id, and the ids of `removed` members.

    `syncs` and `sync_s` are the number and the total duration of the log's syncs. `levels` has the level of features
    that each other member knows, or null while it is not connected.

    A follower's latency is the kernel's estimate of the round trip. etcd measures how long it writes to the socket.
    """
    followers = {
        f"{member_id:x}": {
            "latency": _latency(round_trips.spreads.get(member_id, Spread())),
            "counts": {"fail": peer.sent_failures, "success": peer.sent_appends},
        }
        for member_id, peer in sorted(peers.peers.items())
    }
    return json.dumps(
        {
            "received": received_appends,
            "sent": sum(peer.sent_appends for peer in peers.peers.values()),
            "followers": followers,
            "syncs": sum(syncs.counts),
            "sync_s": syncs.total,
            "levels": {f"{member_id:x}": peers.level_of(member_id) for member_id in sorted(peers.peers)},
            "removed": [f"{member_id:x}" for member_id in sorted(peers.membership.removed)],
        }
    )


def _latency(spread: Spread) -> dict[str, Any]:
    count = spread.count or 1
    average = spread.total / count
    deviation = sqrt(max(0.0, spread.squares / count - average * average))
    values = {
        "current": spread.current,
        "average": average,
        "standardDeviation": deviation,
        "minimum": spread.least,
        "maximum": spread.most,
    }
    return {name: seconds * MS_PER_S for name, seconds in values.items()}
