"""Checks that a damaged member has healed."""

from __future__ import annotations

from pathlib import Path

from harness.deadlines import wait_until
from harness.nodes.calls import member_list
from harness.nodes.servers import Cluster, Node
from tests.cluster.catching_up import same_everywhere
from tests.cluster.writing import Writer, written

HEALS_WITHIN_S = 60.0
RECOVERIES = 'quorate_recoveries_total{what="%s"}'


def voters(cluster: Cluster) -> dict[int, str]:
    return {member.ID: member.name for member in member_list(cluster.leader()) if not member.isLearner}


def heals(cluster: Cluster, victim: Node) -> None:
    """Check that the member votes and has the same data as the others."""
    victim.wait_ready()
    names = sorted(node.name for node in cluster.nodes)
    wait_until(lambda: sorted(voters(cluster).values()) == names, "all members vote", HEALS_WITHIN_S)
    same_everywhere(cluster)


def wal_of(node: Node) -> Path:
    return node.data_dir / "member" / "wal"


def everything_is_there(cluster: Cluster, writer: Writer) -> None:
    for node in cluster.nodes:
        assert writer.acknowledged.items() <= written(node, serializable=True).items()
