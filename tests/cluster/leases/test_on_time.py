"""Leases end on time beside large and slow requests, and under a leader whose storage hangs."""

from collections.abc import Iterator

import pytest

from harness.callers.rpc import Caller, calling
from harness.deadlines import wait_until
from harness.nodes.calls import get, grant
from harness.nodes.cluster import paused, quorate_cluster
from harness.nodes.servers import Cluster
from quorate.proto import rpc_pb2 as rpc
from tests.cluster.writing import Writer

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


def handovers(cluster: Cluster) -> int:
    return sum(node.log_path.read_text().count("not fit to lead") for node in cluster.nodes)


def test_a_lease_ends_under_an_idle_leader_whose_storage_hangs(cluster: Cluster) -> None:
    leader, member, _ = cluster.leader_first()
    before = handovers(cluster)
    grant(leader, 3, b"lock")
    wait_until(lambda: leader.status()["applied_index"] == member.status()["applied_index"], "no write waits")
    with paused(leader, "storage"):
        wait_until(lambda: get(member, b"lock") is None, "the lease has ended", 30)
    assert handovers(cluster) > before
    cluster.wait_ready(PATIENCE_S)


def test_slow_requests_change_no_leader_and_keep_no_lease_alive(cluster: Cluster) -> None:
    newest = rpc.RangeRequest(key=b"job/", range_end=b"job0", limit=1, sort_target="VERSION", sort_order="DESCEND")
    steps = [rpc.RequestOp(request_put=rpc.PutRequest(key=b"done")), *[rpc.RequestOp(request_range=newest)] * 300]
    leader, before = cluster.leader(), handovers(cluster)
    with calling(leader.endpoint) as caller:
        fill(caller, b"job/", OPS)
        grant(leader, 3, b"lock")

        def has_ended() -> bool:
            caller.channel.unary_unary("/etcdserverpb.KV/Txn").future(
                rpc.TxnRequest(success=steps).SerializeToString()
            ).exception()  # a slow machine may time the request out; it is applied all the same
            cluster.wait_ready(PATIENCE_S)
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
        cluster.wait_ready(PATIENCE_S)
        before = handovers(cluster)
        path, request = {
            "delete": ("/etcdserverpb.KV/DeleteRange", rpc.DeleteRangeRequest(**everything)),
            "revoke": ("/etcdserverpb.Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease)),
        }[removal]
        with Writer(cluster.endpoints) as writer:
            caller.channel.unary_unary(path).future(request.SerializeToString()).exception()
            writer.wait_for(50, PATIENCE_S)
        cluster.wait_ready(PATIENCE_S)
        assert caller.unary("KV/Range", rpc.RangeRequest(**everything, count_only=True), PATIENCE_S).count == 0
    assert handovers(cluster) == before
