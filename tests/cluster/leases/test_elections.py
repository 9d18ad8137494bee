"""Clients that renew their leases at intervals keep them when the leader changes, whatever happened to the old one."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress

import grpc
import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes.calls import Stream, get, grant, outcome, renewal
from harness.nodes.cluster import paused
from harness.nodes.servers import Cluster, Node
from quorate.proto import rpc_pb2

LONG_TTL_S = 600
RENEWAL_S = 2.0  # several election timeouts
RENEWAL_S_MAX = 1.0  # requests in transit to a paused leader are lost and repeated
SHORT_TTL_S = 5
TTL_S = 6
ELECTION_S = 1.0  # the default
LATE_S = 3.0  # time between the new leader's election and a client's next renewal


def time_left(node: Node, lease: int) -> int | None:
    """The lease's remaining time according to a member, after a linearizable read. None while it cannot answer."""
    with calling(node.endpoint) as caller, suppress(grpc.RpcError):
        caller.unary("KV/Range", rpc_pb2.RangeRequest(key=b"held"), timeout_s=2.0)
        return int(caller.unary("Lease/LeaseTimeToLive", rpc_pb2.LeaseTimeToLiveRequest(ID=lease), timeout_s=2.0).TTL)
    return None


@contextmanager
def killed(cluster: Cluster) -> Iterator[Node]:
    """Kill the leader's node."""
    leader, other, _ = cluster.leader_first()
    leader.kill()
    yield other
    leader.start()


@contextmanager
def standing(cluster: Cluster) -> Iterator[Node]:
    """Pause the leader until another one is elected. When it resumes, it briefly still considers itself the leader."""
    leader, other, _ = cluster.leader_first()
    with paused(leader):
        wait_until(lambda: outcome(get, other, b"held") is None, "there is another leader")
    yield other


@contextmanager
def cut_off(cluster: Cluster) -> Iterator[Node]:
    """Isolate the leader for longer than the lease lasts."""
    leader, one, other = cluster.leader_first()
    with paused(one), paused(other):
        began = time.monotonic()
        wait_until(lambda: time.monotonic() - began > TTL_S + ELECTION_S, "the lease's time is over")
    yield leader


@pytest.mark.parametrize("trouble", [cut_off, killed, standing])
def test_a_lease_renewed_at_intervals_survives_an_election(
    three: Cluster, trouble: Callable[[Cluster], AbstractContextManager[Node]]
) -> None:
    three.wait_ready()
    lease = grant(three.leader(), TTL_S, b"held")
    wait_until(lambda: (time_left(three.nodes[0], lease) or 0) <= 1, "the next round is near")
    with trouble(three) as node:
        wait_until(lambda: time_left(node, lease) is not None, "there is a leader")
        began = time.monotonic()
        left = time_left(node, lease)
        assert left is not None
        assert TTL_S - 2 <= left <= TTL_S + ELECTION_S
        while time.monotonic() - began < LATE_S:
            assert get(node, b"held") == b"leased"
        assert renewal(node, lease, 5.0) == TTL_S
    began = time.monotonic()
    wait_until(lambda: time_left(node, lease) == -1, "nobody renews it any more", 40.0)
    assert time.monotonic() - began > TTL_S - 1
    assert get(node, b"held") is None


def test_an_isolated_leader_renews_no_lease(three: Cluster) -> None:
    """etcd #15247: an isolated leader renewed a lease by itself, and the lease expired at its successor. The first
    renewal of a stream takes a separate path; later ones are batched.
    """
    three.wait_ready()
    leader, one, other = three.leader_first()
    lease = grant(leader, LONG_TTL_S, b"isolated")
    request = rpc_pb2.LeaseKeepAliveRequest(ID=lease)
    with (
        calling(leader.endpoint) as caller,
        ThreadPoolExecutor(1) as aside,
        Stream(caller, "Lease/LeaseKeepAlive", None) as renewals,
    ):
        for _ in range(2):
            assert renewals.ask(request).TTL == LONG_TTL_S
        with paused(one), paused(other):
            renewals.send(request)
            behind = aside.submit(renewals.next)
            assert renewal(leader, lease, RENEWAL_S) != LONG_TTL_S
            assert not behind.done() or behind.exception() is not None
    wait_until(lambda: renewal(leader, lease, RENEWAL_S) == LONG_TTL_S, "the lease is renewed with the others")


def test_a_lease_survives_a_paused_leader_and_can_be_renewed(three: Cluster) -> None:
    def is_renewed() -> bool:
        return renewal(follower, lease, RENEWAL_S_MAX) == SHORT_TTL_S

    three.wait_ready()
    leader, follower, _ = three.leader_first()
    lease = grant(follower, SHORT_TTL_S, b"kept")
    forgotten = grant(follower, SHORT_TTL_S, b"forgotten")
    granted_at = time.monotonic()
    with paused(leader):
        wait_until(is_renewed, "the lease is renewed at the next leader")
        while time.monotonic() - granted_at < SHORT_TTL_S + 1:
            assert get(follower, b"kept", serializable=True) == b"leased"
            is_renewed()
    wait_until(is_renewed, "the lease is renewed")
    assert get(leader, b"kept") == b"leased"
    wait_until(lambda: time_left(follower, forgotten) == -1, "the lease that nobody renewed ends")
    assert time.monotonic() - granted_at >= SHORT_TTL_S
    assert get(leader, b"forgotten") is None
