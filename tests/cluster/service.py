"""Clients of the healthy members of a cluster."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from harness.nodes.servers import Node
from tests.cluster.writing import Writer

SERVES_WITHIN_S = 30.0  # two election timeouts, and a margin for a busy machine


def leader_seen_by(node: Node) -> int:
    return node.status()["leader"]


@contextmanager
def clients_of(nodes: list[Node]) -> Iterator[Writer]:
    with Writer([node.endpoint for node in nodes]) as writer:
        writer.wait_for(20)
        yield writer
