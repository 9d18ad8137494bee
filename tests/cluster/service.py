"""Clients of the healthy members of a cluster."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from harness.deadlines import wait_until
from harness.nodes.servers import Node
from tests.cluster.writing import Writer

SERVES_WITHIN_S = 30.0  # two election timeouts, and a margin for a busy machine


def wait_replaced(leader_id: int, witness: Node) -> None:
    """Wait until the witness follows another leader, or leads itself."""
    wait_until(lambda: witness.status()["leader"] not in (0, leader_id), "another member leads", SERVES_WITHIN_S)


@contextmanager
def clients_of(nodes: list[Node]) -> Iterator[Writer]:
    with Writer([node.endpoint for node in nodes]) as writer:
        writer.wait_for(20)
        yield writer
