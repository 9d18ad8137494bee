"""Clocks that jump and leaders that pause: no lease expires early, and none is kept forever."""

from __future__ import annotations

import time
from dataclasses import replace
from pathlib import Path

import grpc
import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes import servers
from harness.nodes.cluster import paused, product_cluster, quorate_cluster
from harness.nodes.servers import Node
from harness.programs.faketime import FAKED_WALL_CLOCK, FAKETIME_LIBRARY, time_namespaces
from harness.suite.skips import PRIVILEGES
from quorate.proto import rpc_pb2
from tests.cluster.writing import get

TTL_S = 5
RENEWAL_S_MAX = 1.0  # requests in transit to a paused leader are lost and repeated
LONG_TTL_S = 3600
DAY_S = 86_400


def grant(node: Node, ttl_s: int, key: bytes) -> int:
    """Grant a lease and attach one key."""
    with calling(node.endpoint) as caller:
        lease = int(caller.unary("Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(TTL=ttl_s)).ID)
        caller.unary("KV/Put", rpc_pb2.PutRequest(key=key, value=b"leased", lease=lease))
    return lease


def left(node: Node, lease: int) -> int:
    with calling(node.endpoint) as caller:
        return int(caller.unary("Lease/LeaseTimeToLive", rpc_pb2.LeaseTimeToLiveRequest(ID=lease)).TTL)


@pytest.mark.skipif(not FAKETIME_LIBRARY, reason="libfaketime is not installed")
def test_a_jump_of_the_wall_clock_does_not_change_the_end_of_leases(tmp_path: Path) -> None:
    offset = tmp_path / "offset"
    offset.write_text("+0")
    product = servers.quorate()
    faked = {**FAKED_WALL_CLOCK, "FAKETIME_TIMESTAMP_FILE": str(offset), "FAKETIME_NO_CACHE": "1"}
    product = replace(product, environment={**product.environment, **faked})
    with product_cluster(product) as cluster:
        node = cluster.nodes[0]
        granted_at = time.monotonic()
        lease = grant(node, TTL_S, b"jump")
        for jump_s in (DAY_S, -DAY_S):
            offset.write_text(f"{jump_s:+d}")
            assert left(node, lease) >= 0
        wait_until(lambda: get(node, b"jump") is None, "the lease ends", 3 * TTL_S)
        assert time.monotonic() - granted_at >= TTL_S
        assert left(node, lease) == -1


@pytest.mark.skipif(not time_namespaces(), reason=f"{PRIVILEGES}time namespaces take root and a kernel that has them")
def test_another_monotonic_clock_after_a_boot_ends_no_lease() -> None:
    with quorate_cluster() as cluster:
        node = cluster.nodes[0]
        lease = grant(node, LONG_TTL_S, b"boot")
        node.kill()
        elsewhere = ("unshare", "--time", "--monotonic", str(10 * DAY_S), "--boottime", str(10 * DAY_S))
        node.product = replace(node.product, command=(*elsewhere, *node.product.command))
        node.start()
        node.wait_ready()
        assert LONG_TTL_S - 60 < left(node, lease) <= LONG_TTL_S
        assert get(node, b"boot") == b"leased"


def test_a_lease_survives_a_paused_leader_and_can_be_renewed() -> None:
    with quorate_cluster(3) as cluster:
        leader = cluster.leader()
        follower = next(node for node in cluster.nodes if node is not leader)
        lease = grant(follower, TTL_S, b"kept")
        forgotten = grant(follower, TTL_S, b"forgotten")
        granted_at = time.monotonic()
        with paused(leader):
            wait_until(lambda: renewed(follower, lease), "the lease is renewed at the next leader")
            while time.monotonic() - granted_at < TTL_S + 1:
                assert get(follower, b"kept", serializable=True) == b"leased"
                renewed(follower, lease)
        wait_until(lambda: renewed(follower, lease), "the lease is renewed")
        assert get(leader, b"kept") == b"leased"
        wait_until(lambda: left(follower, forgotten) == -1, "the lease that nobody renewed ends")
        assert time.monotonic() - granted_at >= TTL_S
        assert get(leader, b"forgotten") is None


def renewed(node: Node, lease: int) -> bool:
    with calling(node.endpoint) as caller:
        call = caller.stream("Lease/LeaseKeepAlive", [rpc_pb2.LeaseKeepAliveRequest(ID=lease)], timeout_s=RENEWAL_S_MAX)
        try:
            return bool(next(call).TTL == TTL_S)
        except grpc.RpcError:
            return False
        finally:
            call.cancel()
