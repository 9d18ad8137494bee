"""The disk of one of three members is full. The member lags or hands over leadership, and the two others serve."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest

from harness.deadlines import wait_until
from harness.nodes.calls import alarms, ask, outcome
from harness.nodes.cluster import product_cluster
from harness.nodes.servers import Cluster, Node
from quorate.proto import rpc_pb2
from tests.cluster.catching_up import same_everywhere, small_segments
from tests.cluster.disks.disks import fill, small_disk

DISK_MIB = 100  # the log alone keeps 64 MiB
VALUE = b"v" * 20_000
WRITES = 150  # more than fits into the existing small log segments


@contextmanager
def small_disks() -> Iterator[Cluster]:
    """Three members, each on its own small file system."""
    with product_cluster(small_segments(), 3, ready=False) as cluster, ExitStack() as disks:
        for node in cluster.nodes:
            disks.enter_context(small_disk(node.data_dir, DISK_MIB))
        disks.callback(cluster.kill)
        cluster.start()
        yield cluster


def is_put(node: Node) -> bool:
    return outcome(ask, node, "KV/Put", rpc_pb2.PutRequest(key=b"large", value=VALUE), 8.0) is None


def leads(node: Node, others: list[Node]) -> bool:
    return any(other.status()["leader"] == node.status()["member_id"] for other in others)


@pytest.mark.parametrize("victim_leads", [True, False], ids=["leader", "follower"])
def test_a_full_disk_of_one_member_affects_no_other(victim_leads: bool) -> None:
    with small_disks() as cluster:
        victim = cluster.leader() if victim_leads else cluster.follower()
        others = cluster.others(victim)
        fill(victim.data_dir / "ballast")
        served = [sum(is_put(node) for _ in range(WRITES // 2)) for node in others]
        assert min(served) >= WRITES // 2 - 1, "at most one write fell into the change of leaders"
        assert not alarms(others[0])
        if victim_leads:
            wait_until(lambda: not leads(victim, others), "another member leads")
        (victim.data_dir / "ballast").unlink()
        wait_until(lambda: is_put(victim), "the member accepts writes again")
        same_everywhere(cluster)
