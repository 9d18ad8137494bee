"""Clocks that jump: no lease expires early, and none is kept forever."""

from __future__ import annotations

import time
from dataclasses import replace
from pathlib import Path

import pytest

from harness.deadlines import wait_until
from harness.nodes import servers
from harness.nodes.calls import ask, get, grant
from harness.nodes.cluster import product_cluster, single_node
from harness.nodes.servers import Node
from harness.programs.faketime import FAKED_WALL_CLOCK, FAKETIME_LIBRARY, time_namespaces
from harness.suite.skips import PRIVILEGES
from quorate.proto import rpc_pb2

TTL_S = 5
LONG_TTL_S = 3600
DAY_S = 86_400


def left(node: Node, lease: int) -> int:
    return int(ask(node, "Lease/LeaseTimeToLive", rpc_pb2.LeaseTimeToLiveRequest(ID=lease)).TTL)


@pytest.mark.skipif(not FAKETIME_LIBRARY, reason="libfaketime is not installed")
def test_a_jump_of_the_wall_clock_does_not_change_the_end_of_leases(tmp_path: Path) -> None:
    offset = tmp_path / "offset"
    offset.write_text("+0")
    faked = {**FAKED_WALL_CLOCK, "FAKETIME_TIMESTAMP_FILE": str(offset), "FAKETIME_NO_CACHE": "1"}
    with product_cluster(servers.quorate().with_environment(**faked)) as cluster:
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
    with single_node() as node:
        lease = grant(node, LONG_TTL_S, b"boot")
        node.kill()
        elsewhere = ("unshare", "--time", "--monotonic", str(10 * DAY_S), "--boottime", str(10 * DAY_S))
        node.product = replace(node.product, command=(*elsewhere, *node.product.command))
        node.start_and_wait()
        assert LONG_TTL_S - 60 < left(node, lease) <= LONG_TTL_S
        assert get(node, b"boot") == b"leased"
