"""The peer port of a live node: requests, and streams of a stranger that knows the cluster's id."""

from __future__ import annotations

import contextlib
import json
from typing import Final

from harness.fuzzing.live.node import live, rest_of
from harness.fuzzing.live.node import world as world
from harness.fuzzing.octets import Octets, odd
from harness.fuzzing.readers import peer_requests
from quorate.consensus.members.membership import Member, Membership
from quorate.consensus.peers import frames
from quorate.consensus.peers.handshake import BULK, SNAPSHOT, URGENT, Hello, pack_hello
from quorate.consensus.peers.snapshot_transfer import Described

STRANGER: Final = 0x5
REQUEST, STREAM, SNAPSHOT_OF, CALL = range(4)
FOUNDED: Final = Membership.founded([Member(1, ("http://a:1",))])


def seeds() -> list[bytes]:
    """Requests, and streams of each kind with complete frames."""
    calls = b"".join(bytes((op, 0, 4)) + b"body" for op in (*range(1, 12), 200))
    return [
        *(bytes((REQUEST,)) + one for one in peer_requests.seeds()),
        *(bytes((STREAM, kind)) + b"QR\x01" + bytes(60) for kind in range(3)),
        *(bytes((SNAPSHOT_OF,)) + bytes(range(start, 40)) for start in range(4)),
        bytes((CALL,)) + calls,
    ]


def run(data: bytes) -> None:
    """Send the bytes and close: the node closes as well, and its membership and state do not change."""
    octets = Octets(data)
    kind = octets.choice((REQUEST, STREAM, SNAPSHOT_OF, CALL))
    node = live()
    way = (STRANGER, node.member_id, 1)
    said = b""
    match kind:
        case 0:
            said = octets.rest()
        case 1:
            said = _hello(octets.choice((URGENT, BULK, SNAPSHOT))) + octets.rest()
        case 2:
            described = json.loads(Described(5, 1, 3, "ab" * 16, FOUNDED).pack())
            body = json.dumps(odd(octets, described)).encode()
            said = _hello(SNAPSHOT) + frames.encode(node.cluster_id, frames.SnapshotStart(*way, body))
        case _:
            said = _hello(BULK)
            while not octets.is_empty:
                call = frames.ForwardedCall(*way, 1, octets.number(), octets.take(octets.number(2)))
                said += frames.encode(node.cluster_id, call)
    with node.peer() as connection, contextlib.suppress(ConnectionError):
        connection.sendall(said)
        rest_of(connection)
    node.count()


def _hello(kind: str) -> bytes:
    return pack_hello(Hello(kind, live().cluster_id, STRANGER, live().member_id), "node")
