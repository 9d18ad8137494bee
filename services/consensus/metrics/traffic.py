"""The traffic of a member with the others, as /v2/stats shows it."""

from __future__ import annotations

import json
from math import sqrt
from typing import Any

from quorate.consensus.loop.driver import Driver
from quorate.consensus.peers.round_trips import RoundTrips, Spread
from quorate.consensus.peers.transport import Peers

MS_PER_S = 1000


def figures(driver: Driver, peers: Peers, round_trips: RoundTrips) -> str:
    """JSON with `received` and `sent` (messages with log entries), `followers` by id, and the ids of `removed` members.

    `syncs` and `sync_s` are the number and the total duration of the log's syncs.

    A follower's latency is the kernel's estimate of the round trip. etcd measures how long it writes to the socket.
    """
    followers = {
        f"{number:x}": {
            "latency": _latency(round_trips.spreads.get(number, Spread())),
            "counts": {"fail": peer.sent_failures, "success": peer.sent_appends},
        }
        for number, peer in sorted(peers.peers.items())
    }
    return json.dumps(
        {
            "received": driver.intake.received_appends,
            "sent": sum(peer.sent_appends for peer in peers.peers.values()),
            "followers": followers,
            "syncs": sum(driver.wal.syncs.counts),
            "sync_s": driver.wal.syncs.total,
            "removed": [f"{number:x}" for number in sorted(driver.membership.removed)],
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
