"""Clients that renew their leases at intervals keep them when the leader changes, whatever happened to the old one."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress
from queue import SimpleQueue

import grpc
import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes.cluster import paused, quorate_cluster
from harness.nodes.servers import Cluster, Node
from quorate.proto import rpc_pb2
from quorate.testing import members
from tests.cluster.writing import get

LONG_TTL_S = 600
RENEWAL_S = 2.0  # several election timeouts

TTL_S = 6
ELECTION_S = 1.0  # the default
LATE_S = 3.0  # time between the new leader's election and a client's next renewal


def time_left(node: Node, lease: int) -> int | None:
    """The lease's remaining time according to a member, after a linearizable read. None while it cannot answer."""
    with calling(node.endpoint) as caller, suppress(grpc.RpcError):
        caller.unary("KV/Range", rpc_pb2.RangeRequest(key=b"held"), timeout_s=2.0)
        return int(caller.unary("Lease/LeaseTimeToLive", rpc_pb2.LeaseTimeToLiveRequest(ID=lease), timeout_s=2.0).TTL)
    return None


def renewed(node: Node, lease: int) -> bool:
    with calling(node.endpoint) as caller, suppress(grpc.RpcError):
        answers = caller.stream("Lease/LeaseKeepAlive", [rpc_pb2.LeaseKeepAliveRequest(ID=lease)], 5.0)
        return bool(next(answers).TTL == TTL_S)
    return False


@contextmanager
def killed(cluster: Cluster) -> Iterator[Node]:
    """Kill the leader's node."""
    leader = cluster.leader()
    other = next(node for node in cluster.nodes if node is not leader)
    leader.kill()
    yield other
    leader.start()


@contextmanager
def standing(cluster: Cluster) -> Iterator[Node]:
    """Pause the leader until another one is elected. When it resumes, it briefly still considers itself the leader."""
    leader = cluster.leader()
    other = next(node for node in cluster.nodes if node is not leader)
    pids = members.marked(leader.mark)
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        wait_until(lambda: get_or_none(other) is not None, "there is another leader")
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)
    yield other


@contextmanager
def cut_off(cluster: Cluster) -> Iterator[Node]:
    """Isolate the leader for longer than the lease lasts."""
    leader = cluster.leader()
    one, other = (node for node in cluster.nodes if node is not leader)
    with paused(one), paused(other):
        began = time.monotonic()
        wait_until(lambda: time.monotonic() - began > TTL_S + ELECTION_S, "the lease's time is over")
    yield leader


def get_or_none(node: Node) -> bytes | None:
    with suppress(grpc.RpcError):
        return get(node, b"held")
    return None


@pytest.mark.parametrize(
    "trouble",
    [cut_off, killed, standing],
)
def test_a_lease_renewed_at_intervals_survives_an_election(
    trouble: Callable[[Cluster], AbstractContextManager[Node]],
) -> None:
    with quorate_cluster(3) as cluster:
        with calling(cluster.leader().endpoint) as caller:
            lease = int(caller.unary("Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(TTL=TTL_S)).ID)
            caller.unary("KV/Put", rpc_pb2.PutRequest(key=b"held", value=b"mine", lease=lease))
        wait_until(lambda: (time_left(cluster.nodes[0], lease) or 0) <= 1, "the next round is near")
        with trouble(cluster) as node:
            wait_until(lambda: time_left(node, lease) is not None, "there is a leader")
            began = time.monotonic()
            left = time_left(node, lease)
            assert left is not None
            assert TTL_S - 2 <= left <= TTL_S + ELECTION_S
            while time.monotonic() - began < LATE_S:
                assert get(node, b"held") == b"mine"
            assert renewed(node, lease)
        began = time.monotonic()
        wait_until(lambda: time_left(node, lease) == -1, "nobody renews it any more", 40.0)
        assert time.monotonic() - began > TTL_S - 1
        assert get(node, b"held") is None


def renews(node: Node, lease: int) -> bool:
    with calling(node.endpoint) as caller:
        request = rpc_pb2.LeaseKeepAliveRequest(ID=lease)
        call = caller.stream("Lease/LeaseKeepAlive", [request], timeout_s=RENEWAL_S)
        try:
            return bool(next(call).TTL == LONG_TTL_S)
        except grpc.RpcError:
            return False
        finally:
            call.cancel()


def test_an_isolated_leader_renews_no_lease() -> None:
    """etcd #15247: an isolated leader renewed a lease by itself, and the lease expired at its successor. The first
    renewal of a stream takes a separate path; later ones are batched.
    """
    with quorate_cluster(3) as three:
        leader = three.leader()
        others = [node for node in three.nodes if node is not leader]
        with calling(leader.endpoint) as caller, ThreadPoolExecutor(1) as aside:
            lease = caller.unary("Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(TTL=LONG_TTL_S)).ID
            renewals: SimpleQueue[rpc_pb2.LeaseKeepAliveRequest | None] = SimpleQueue()
            call = caller.stream("Lease/LeaseKeepAlive", iter(renewals.get, None))
            try:
                for _ in range(2):
                    renewals.put(rpc_pb2.LeaseKeepAliveRequest(ID=lease))
                    assert next(call).TTL == LONG_TTL_S
                with paused(others[0]), paused(others[1]):
                    renewals.put(rpc_pb2.LeaseKeepAliveRequest(ID=lease))
                    behind = aside.submit(next, call)
                    assert not renews(leader, lease)
                    assert not behind.done() or behind.exception() is not None
            finally:
                renewals.put(None)
                call.cancel()
        wait_until(lambda: renews(leader, lease), "the lease is renewed with the others")
