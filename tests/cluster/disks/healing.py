"""Checks that a damaged member has healed."""

from __future__ import annotations

from pathlib import Path

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes.servers import Cluster, Node
from quorate.proto import rpc_pb2
from tests.cluster.catching_up import same_everywhere
from tests.cluster.writing import Writer

HEALS_WITHIN_S = 60.0
RECOVERIES = 'quorate_recoveries_total{what="%s"}'


def voters(cluster: Cluster) -> dict[int, str]:
    with calling(cluster.leader().endpoint) as caller:
        answer = caller.unary("Cluster/MemberList", rpc_pb2.MemberListRequest())
    return {member.ID: member.name for member in answer.members if not member.isLearner}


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
        with calling(node.endpoint) as caller:
            found = caller.unary("KV/Range", rpc_pb2.RangeRequest(key=b"w/", range_end=b"w0", serializable=True))
        known = {bytes(kv.key): kv.mod_revision for kv in found.kvs}
        assert writer.acknowledged.items() <= known.items()
