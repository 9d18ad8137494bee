"""HTTP/2 against a live node: the conversations of the target `http2`, over TCP."""

from __future__ import annotations

import contextlib

from harness.fuzzing.live.node import live, rest_of
from harness.fuzzing.live.node import world as world
from harness.fuzzing.octets import Octets
from harness.fuzzing.readers import http2


def seeds() -> list[bytes]:
    """The inputs of the engine's target."""
    return http2.seeds()


def run(data: bytes) -> None:
    """Send the bytes and close: the node answers in whole frames and continues to serve others."""
    octets = Octets(data)
    said = http2.spoken(octets)
    with live().client() as connection, contextlib.suppress(ConnectionError):
        connection.sendall(said)
        rest_of(connection)
    live().count()
