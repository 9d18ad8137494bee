"""Leases end on time beside large and slow requests, and under a leader whose storage hangs."""

from collections.abc import Iterator

import pytest

from harness.callers.rpc import Caller, calling
from harness.deadlines import wait_until
from harness.nodes.cluster import paused, quorate_cluster
from harness.nodes.servers import Cluster, Node
from quorate.proto import rpc_pb2 as rpc
from tests.cluster.writing import Writer, get

OPS = 5_000
KEYS = 250_000
PATIENCE_S = 120.0


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with quorate_cluster(3, "--max-txn-ops", str(OPS)) as made:
        yield made


def fill(caller: Caller, prefix: bytes, count: int, lease: int = 0) -> None:
    for start in range(0, count, OPS):
        puts = [rpc.PutRequest(key=prefix + b"%d" % number, lease=lease) for number in range(start, start + OPS)]
        caller.unary("KV/Txn", rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]), PATIENCE_S)


def hold_lock(node: Node, ttl_s: int) -> None:
    with calling(node.endpoint) as caller:
        lease = caller.unary("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=ttl_s)).ID
        caller.unary("KV/Put", rpc.PutRequest(key=b"lock", value=b"held", lease=lease))


def handovers(cluster: Cluster) -> int:
    return sum(node.log_path.read_text().count("not fit to lead") for node in cluster.nodes)


def all_have_applied(cluster: Cluster) -> None:
    for node in cluster.nodes:
        node.wait_ready(PATIENCE_S)


def test_a_lease_ends_under_an_idle_leader_whose_storage_hangs(cluster: Cluster) -> None:
    leader = cluster.leader()
    member = next(node for node in cluster.nodes if node is not leader)
    before = handovers(cluster)
    hold_lock(leader, 3)
    wait_until(lambda: leader.status()["applied_index"] == member.status()["applied_index"], "no write waits")
    with paused(leader, "storage"):
        wait_until(lambda: get(member, b"lock") is None, "the lease has ended", 30)
    assert handovers(cluster) > before
    all_have_applied(cluster)


def test_slow_requests_change_no_leader_and_keep_no_lease_alive(cluster: Cluster) -> None:
    newest = rpc.RangeRequest(key=b"job/", range_end=b"job0", limit=1, sort_target="VERSION", sort_order="DESCEND")
    steps = [rpc.RequestOp(request_put=rpc.PutRequest(key=b"done")), *[rpc.RequestOp(request_range=newest)] * 300]
    leader, before = cluster.leader(), handovers(cluster)
    with calling(leader.endpoint) as caller:
        fill(caller, b"job/", OPS)
        hold_lock(leader, 3)

        def has_ended() -> bool:
            caller.channel.unary_unary("/etcdserverpb.KV/Txn").future(
                rpc.TxnRequest(success=steps).SerializeToString()
            ).exception()  # a slow machine may time the request out; it is applied all the same
            all_have_applied(cluster)
            return get(leader, b"lock") is None

        wait_until(has_ended, "the lease has ended", PATIENCE_S)
    assert handovers(cluster) == before


@pytest.mark.parametrize("removal", ["delete", "revoke"])
def test_removing_a_quarter_of_a_million_keys_changes_no_leader(cluster: Cluster, removal: str) -> None:
    prefix = removal.encode() + b"/"
    everything = {"key": prefix, "range_end": removal.encode() + b"0"}
    leader = cluster.leader()
    with calling(leader.endpoint) as caller:
        lease = caller.unary("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=3600)).ID
        fill(caller, prefix, KEYS, lease if removal == "revoke" else 0)
        all_have_applied(cluster)
        before = handovers(cluster)
        path, request = {
            "delete": ("/etcdserverpb.KV/DeleteRange", rpc.DeleteRangeRequest(**everything)),
            "revoke": ("/etcdserverpb.Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease)),
        }[removal]
        with Writer(cluster.endpoints) as writer:
            caller.channel.unary_unary(path).future(request.SerializeToString()).exception()
            writer.wait_for(50, PATIENCE_S)
        all_have_applied(cluster)
        assert caller.unary("KV/Range", rpc.RangeRequest(**everything, count_only=True), PATIENCE_S).count == 0
    assert handovers(cluster) == before
