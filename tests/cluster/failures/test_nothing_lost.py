"""Processes are killed or paused under load. No acknowledged write is lost, no read is stale, and no operator is
needed.
"""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness.callers.rpc import calling
from harness.chaos.disks import Disk, why_no_disks
from harness.checking.checker import check
from harness.checking.history import Change
from harness.checking.traffic import committed_log, traffic
from harness.deadlines import wait_until
from harness.nodes.cluster import (
    SERVICES,
    Service,
    kill_service,
    paused,
    quorate_cluster,
    restart_service,
    single_node,
    wait_restarted,
)
from harness.nodes.servers import Cluster, Node
from quorate.proto import rpc_pb2
from tests.cluster.checked_load import judged, more

OPERATIONS_BEFORE = 150  # writes acknowledged before the fault
OPERATIONS_AFTER = 150  # writes acknowledged after it: the cluster recovers by itself
ENDS_WITHIN_S = 30.0
POWER_CUTS = 2
BACK_WITHIN_S = 90.0  # all nodes start at once, on a machine that may be busy
MISSED = 200  # revisions


def kill_node(node: Node) -> None:
    node.kill()
    node.start()


def under_load(cluster: Cluster, fault: Callable[[Cluster], None]) -> None:
    with traffic(cluster.endpoints) as crowd:
        more(crowd, OPERATIONS_BEFORE, "before the fault")
        fault(cluster)
        more(crowd, OPERATIONS_AFTER, "after the fault")
        judged(cluster, crowd)


@pytest.mark.parametrize("service", SERVICES)
def test_a_killed_process_of_a_single_node_comes_back_without_loss(one: Cluster, service: Service) -> None:
    under_load(one, lambda cluster: restart_service(cluster.nodes[0], service))


@pytest.mark.parametrize("at", ["leader", "follower"])
@pytest.mark.parametrize("service", SERVICES)
def test_a_killed_process_of_a_member_comes_back_without_loss(three: Cluster, service: Service, at: str) -> None:
    def fault(cluster: Cluster) -> None:
        restart_service(cluster.leader() if at == "leader" else cluster.follower(), service)

    under_load(three, fault)


@pytest.mark.parametrize("size", ["one", "three"])
def test_killing_all_nodes_at_once_loses_nothing(request: pytest.FixtureRequest, size: str) -> None:
    def fault(cluster: Cluster) -> None:
        cluster.kill()
        for node in cluster.nodes:
            node.start()

    under_load(request.getfixturevalue(size), fault)


@pytest.mark.skipif(bool(why_no_disks()), reason=why_no_disks() or "disks can be mounted")
def test_a_power_cut_of_a_single_node_loses_nothing() -> None:
    """etcd #14370: a single node acknowledged writes before the log was synced. This test drops unsynced data."""
    with quorate_cluster(1, ready=False) as cluster, mounted((node := cluster.nodes[0]).data_dir) as disk:
        cluster.start()
        with traffic(cluster.endpoints) as crowd:
            for _ in range(POWER_CUTS):
                more(crowd, OPERATIONS_BEFORE, "before the power cut", BACK_WITHIN_S)
                node.kill()
                disk.cut_power()
                node.start()
            more(crowd, OPERATIONS_AFTER, "after the power cuts", BACK_WITHIN_S)
            judged(cluster, crowd)
        node.kill()


@pytest.mark.skipif(bool(why_no_disks()), reason=why_no_disks() or "disks can be mounted")
def test_a_power_cut_of_a_node_without_syncs_is_detected() -> None:
    """Checks the test's disks: without syncs an acknowledged write is lost, and the checker reports it."""
    with single_node("--unsafe-no-fsync", ready=False) as node, mounted(node.data_dir) as disk:
        node.start_and_wait()
        with traffic([node.endpoint]) as crowd:
            more(crowd, OPERATIONS_BEFORE, "before the power cut")
            node.kill()
            disk.cut_power()
            node.start_and_wait()
            operations = crowd.stop()
        violations = check(operations, committed_log(node.endpoint))
        node.kill()
    assert any("acknowledged and lost" in violation for violation in violations)


@contextmanager
def mounted(path: Path) -> Iterator[Disk]:
    """Mount a separate disk for the data below `path`."""
    disk = Disk(path)
    disk.create()
    try:
        yield disk
    finally:
        disk.unmount()


def test_storage_killed_during_a_defragmentation_loses_nothing(three: Cluster) -> None:
    """etcd #14685: a crash during defragmentation left a member with different data."""

    def fault(cluster: Cluster) -> None:
        node = cluster.leader()
        with ThreadPoolExecutor(1) as aside, calling(node.endpoint) as caller:
            request = rpc_pb2.DefragmentRequest()
            asked = aside.submit(caller.unary, "Maintenance/Defragment", request)
            pid = kill_service(node, "storage")
            asked.exception()
        wait_restarted(node, "storage", pid)

    under_load(three, fault)


def test_a_killed_leader_node_is_replaced_and_returns_without_loss(three: Cluster) -> None:
    under_load(three, lambda cluster: kill_node(cluster.leader()))


def test_clients_of_the_other_members_see_no_error_when_the_leader_is_killed(three: Cluster) -> None:
    leader = three.leader()
    with traffic([node.endpoint for node in three.nodes if node is not leader]) as crowd:
        more(crowd, OPERATIONS_BEFORE, "before the leader is killed")
        leader.kill()
        more(crowd, OPERATIONS_AFTER, "under the next leader")
        assert crowd.failures == {}
        leader.start()
        judged(three, crowd)


def test_a_killed_follower_catches_up_while_the_cluster_serves(three: Cluster) -> None:
    def fault(cluster: Cluster) -> None:
        leader, follower, _ = cluster.leader_first()
        follower.kill()
        revision = leader.status()["revision"]
        wait_until(lambda: leader.status()["revision"] > revision + MISSED, "writes that the follower misses")
        follower.start()

    under_load(three, fault)


def test_a_stopped_leader_hands_over_without_loss(three: Cluster) -> None:
    def fault(cluster: Cluster) -> None:
        leader = cluster.leader()
        assert leader.process is not None
        leader.process.terminate()
        assert leader.process.wait(ENDS_WITHIN_S) == -signal.SIGTERM
        leader.start()

    under_load(three, fault)


def test_a_leader_paused_during_an_election_serves_nothing_stale(three: Cluster) -> None:
    def fault(cluster: Cluster) -> None:
        leader = cluster.leader()
        with paused(leader, "consensus"):
            others = cluster.others(leader)
            old = others[0].status()["leader"]
            wait_until(lambda: all(n.status()["leader"] not in (0, old) for n in others), "another leader")

    under_load(three, fault)


def test_the_checker_detects_a_lost_write(node: Node) -> None:
    with traffic([node.endpoint]) as crowd:
        more(crowd, OPERATIONS_BEFORE, "of an undisturbed node")
        operations = crowd.stop()
        log = committed_log(node.endpoint)
    assert [] == check(operations, log)
    lost = next(op for op in operations if op.kind.name == "PUT" and op.fate.name == "DONE")
    without = [Change(*change) for change in log if change.revision != lost.revision]
    assert check(operations, without)
