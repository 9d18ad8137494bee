"""Leases, locks and elections of nodes whose processes are killed: none ends early, and none stays forever."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

import grpc
import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes.calls import Stream, WatchStream, enable_auth, get, login, refused
from harness.nodes.cluster import SERVICES, Service, quorate_cluster, restart_service, single_node
from harness.nodes.servers import Node
from quorate.proto import rpc_pb2, v3election_pb2, v3lock_pb2
from quorate.wire import errors

LONG_TTL_S = 600
SHORT_TTL_S = 3
MANY = 1_500  # leases that expire in the same second; the leader orders a thousand of them per second
WORD = "correct horse"


def insist(node: Node, method: str, request: Any) -> Any:
    """Repeat a call while processes restart, until it is answered. The call must be safe to repeat."""
    answers: list[Any] = []

    def is_answered() -> bool:
        with calling(node.endpoint) as caller, suppress(grpc.RpcError):
            answers.append(caller.unary(method, request, timeout_s=5.0))
        return bool(answers)

    wait_until(is_answered, f"{method} is answered", 40.0)
    return answers[0]


def grant(node: Node, ttl_s: int, key: bytes) -> int:
    """Grant a lease and attach one key."""
    lease = int(insist(node, "Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(TTL=ttl_s)).ID)
    insist(node, "KV/Put", rpc_pb2.PutRequest(key=key, value=b"leased", lease=lease))
    return lease


def left(node: Node, lease: int) -> rpc_pb2.LeaseTimeToLiveResponse:
    return insist(node, "Lease/LeaseTimeToLive", rpc_pb2.LeaseTimeToLiveRequest(ID=lease, keys=True))


def renew(node: Node, lease: int) -> int:
    """Renew the lease and return its TTL."""
    ttls: list[int] = []

    def is_answered() -> bool:
        with calling(node.endpoint) as caller, suppress(grpc.RpcError):
            call = caller.stream("Lease/LeaseKeepAlive", [rpc_pb2.LeaseKeepAliveRequest(ID=lease)], 5.0)
            ttls.append(next(call).TTL)
        return bool(ttls)

    wait_until(is_answered, "the renewal is answered", 40.0)
    return ttls[0]


@pytest.mark.parametrize("service", SERVICES)
def test_leases_outlive_the_death_of_any_process(node: Node, service: Service) -> None:
    name = service.encode()
    kept = grant(node, LONG_TTL_S, b"kept/" + name)
    moved = grant(node, LONG_TTL_S, b"moved/" + name)
    insist(node, "KV/Put", rpc_pb2.PutRequest(key=b"moved/" + name, value=b"free"))
    granted_at = time.monotonic()
    ending = grant(node, SHORT_TTL_S, b"ending/" + name)
    assert renew(node, kept) == LONG_TTL_S
    restart_service(node, service)
    assert (left(node, kept).grantedTTL, list(left(node, kept).keys)) == (LONG_TTL_S, [b"kept/" + name])
    assert list(left(node, moved).keys) == []
    assert renew(node, kept) == LONG_TTL_S
    wait_until(lambda: left(node, ending).TTL == -1, "the short lease ends", 40.0)
    assert time.monotonic() - granted_at >= SHORT_TTL_S
    assert (get(node, b"ending/" + name), get(node, b"kept/" + name)) == (None, b"leased")


@pytest.mark.parametrize("size", [1, 3])
def test_leases_outlive_a_power_cut_of_all_nodes(size: int) -> None:
    with quorate_cluster(size) as cluster:
        first = cluster.nodes[0]
        lease = grant(first, LONG_TTL_S, b"kept")
        short = grant(first, SHORT_TTL_S, b"ending")
        assert renew(first, lease) == LONG_TTL_S
        revoked = grant(first, LONG_TTL_S, b"revoked")
        insist(first, "Lease/LeaseRevoke", rpc_pb2.LeaseRevokeRequest(ID=revoked))
        cluster.kill()
        for node in cluster.nodes:
            node.start()
        for node in cluster.nodes:
            node.wait_ready()
            assert (left(node, lease).grantedTTL, list(left(node, lease).keys)) == (LONG_TTL_S, [b"kept"])
            assert left(node, revoked).TTL == -1
            assert renew(node, lease) == LONG_TTL_S
        wait_until(lambda: left(first, short).TTL == -1, "the short lease ends", 40.0)
        assert get(first, b"ending") is None


def test_a_stream_of_renewals_survives_a_restart_of_storage(node: Node) -> None:
    lease = grant(node, LONG_TTL_S, b"streamed")
    request = rpc_pb2.LeaseKeepAliveRequest(ID=lease)
    with calling(node.endpoint) as caller, Stream(caller, "Lease/LeaseKeepAlive") as renewals:
        for _ in range(2):
            assert renewals.ask(request).TTL == LONG_TTL_S
            restart_service(node, "storage")
        assert renewals.ask(request).TTL == LONG_TTL_S


def test_each_of_many_expiring_leases_deletes_its_key_in_one_revision(node: Node) -> None:
    with calling(node.endpoint) as caller:
        first = 1 + int(caller.unary("KV/Range", rpc_pb2.RangeRequest(key=b"x")).header.revision)
        with ThreadPoolExecutor(16) as pool:

            def make(number: int) -> None:
                caller.unary("Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(ID=1 << 40 | number, TTL=SHORT_TTL_S))
                put = rpc_pb2.PutRequest(key=b"crowd/%05d" % number, lease=1 << 40 | number)
                with suppress(grpc.RpcError):  # on a slow machine the lease has already expired
                    caller.unary("KV/Put", put)

            list(pool.map(make, range(MANY)))
        crowd = rpc_pb2.RangeRequest(key=b"crowd/", range_end=b"crowd0", count_only=True)

        def are_gone() -> bool:
            caller.unary("KV/Put", rpc_pb2.PutRequest(key=b"meanwhile"), timeout_s=5.0)
            return bool(caller.unary("KV/Range", crowd).count == 0)

        wait_until(are_gone, "all of them end", 60.0)
        with WatchStream(caller) as stream:
            stream.create(b"crowd/", b"crowd0", start_revision=first, filters=[rpc_pb2.WatchCreateRequest.NOPUT])
            deletes = (event.kv.mod_revision for response in stream.call for event in response.events)
            revisions = [next(deletes) for _ in range(MANY)]
        assert len(set(revisions)) == MANY


def waiters(node: Node, prefix: bytes) -> int:
    end = prefix[:-1] + bytes((prefix[-1] + 1,))
    return int(insist(node, "KV/Range", rpc_pb2.RangeRequest(key=prefix, range_end=end, count_only=True)).count)


@pytest.mark.parametrize("service", ["watch", "storage", "consensus"])
def test_a_waiter_gets_its_lock_although_a_process_dies(node: Node, service: Service) -> None:
    name = b"lock-" + service.encode()
    holder, waiter = (grant(node, LONG_TTL_S, b"lock/%d" % number) for number in range(2))
    with calling(node.endpoint) as caller, ThreadPoolExecutor(1) as pool:
        held = caller.unary("Lock/Lock", v3lock_pb2.LockRequest(name=name, lease=holder))
        request = v3lock_pb2.LockRequest(name=name, lease=waiter)
        waiting = pool.submit(caller.unary, "Lock/Lock", request, 60.0)
        try:
            wait_until(lambda: waiters(node, name + b"/") == 2, "the other waits")
            restart_service(node, service)
            assert not waiting.done()
        finally:
            insist(node, "Lock/Unlock", v3lock_pb2.UnlockRequest(key=held.key))
        assert waiting.result(60.0).key == b"%b/%x" % (name, waiter)


@pytest.mark.parametrize("service", ["watch", "storage", "consensus"])
def test_an_observer_misses_no_leader_although_a_process_dies(node: Node, service: Service) -> None:
    name = b"chair-" + service.encode()
    leases = [grant(node, LONG_TTL_S, b"chair/%d" % number) for number in range(2)]
    with calling(node.endpoint) as caller, ThreadPoolExecutor(1) as pool:
        observed = caller.stream("Election/Observe", [v3election_pb2.LeaderRequest(name=name)], 60.0)
        try:
            campaign = v3election_pb2.CampaignRequest(name=name, lease=leases[0], value=b"one")
            first = caller.unary("Election/Campaign", campaign).leader
            assert next(observed).kv.value == b"one"
            campaign = v3election_pb2.CampaignRequest(name=name, lease=leases[1], value=b"two")
            second = pool.submit(caller.unary, "Election/Campaign", campaign, 60.0)
            wait_until(lambda: waiters(node, name + b"/") == 2, "the second campaigns")
            restart_service(node, service)
            insist(node, "Election/Resign", v3election_pb2.ResignRequest(leader=first))
            assert second.result(60.0).leader.key == b"%b/%x" % (name, leases[1])
            assert next(observed).kv.value == b"two"
        finally:
            observed.cancel()


def test_enabling_auth_ends_an_anonymous_stream_of_renewals() -> None:
    with single_node() as node, calling(node.endpoint) as caller:
        request = rpc_pb2.LeaseKeepAliveRequest(ID=grant(node, LONG_TTL_S, b"mine"))
        with Stream(caller, "Lease/LeaseKeepAlive") as renewals:
            assert renewals.ask(request).TTL == LONG_TTL_S
            enable_auth(caller, WORD)
            assert refused(renewals.ask, request) == (errors.USER_EMPTY.code.name, errors.USER_EMPTY.text)
        with calling(node.endpoint, (("token", login(caller, "root", WORD)),)) as root:
            assert next(root.stream("Lease/LeaseKeepAlive", [request], 20.0)).TTL == LONG_TTL_S
