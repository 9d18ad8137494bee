"""Leases, locks and elections between clients, and between this library and the server's own recipes."""

import asyncio
import threading

import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes.servers import Cluster
from quorate.client import AsyncClient, Client, EtcdError, LateError, LeaseExpiredError, NotLeaderError, Txn, txn
from quorate.client.waiters import Hold, Queue
from quorate.proto import v3lock_pb2

WAIT_S = 20


def test_a_renewed_lease_outlives_its_ttl_and_ends_with_its_keys(client: Client) -> None:
    with client.lease(2) as lease:
        client.put("leased", "x", lease=lease.lease_id)
        client.renew(lease.lease_id)
        assert client.time_to_live(lease.lease_id, keys=True).keys == [b"leased"]
        lease.check()
    assert not client.get("leased").kvs
    assert client.time_to_live(lease.lease_id).TTL == -1
    with pytest.raises(LeaseExpiredError):
        client.renew(lease.lease_id)


def test_a_lease_revoked_by_another_client_is_lost(client: Client) -> None:
    with client.lease(2) as lease:
        client.revoke(lease.lease_id)
        lease.wait_lost()
        with pytest.raises(LeaseExpiredError):
            lease.check()


async def test_a_lock_has_one_holder_at_a_time_in_order_of_the_requests(node: Cluster) -> None:
    entered: list[int] = []
    holds: list[Hold] = []
    inside = 0

    async def hold(number: int, client: AsyncClient) -> None:
        nonlocal inside
        async with client.lock("busy", ttl_s=WAIT_S) as hold:
            inside += 1
            assert inside == 1
            entered.append(number)
            holds.append(hold)
            await client.put("busy-work", str(number))
            inside -= 1

    async with AsyncClient(node.endpoints) as client:
        await asyncio.gather(*(hold(number, client) for number in range(5)))
    assert sorted(entered) == list(range(5))
    revisions = [hold.create_revision for hold in holds]
    assert revisions == sorted(revisions)


def test_a_writer_that_lost_its_lock_is_fenced_off(client: Client) -> None:
    with client.lock("fence", ttl_s=WAIT_S) as stale:
        client.delete(stale.key)
    with client.lock("fence", ttl_s=WAIT_S) as hold:
        assert hold.create_revision > stale.create_revision
        assert client.commit(Txn().when(hold.guard()).then(txn.put("fenced", "new"))).succeeded
        assert not client.commit(Txn().when(stale.guard()).then(txn.put("fenced", "stale"))).succeeded
    assert client.get("fenced").kvs[0].value == b"new"


async def test_the_library_waits_for_a_lock_held_through_the_servers_lock_api(node: Cluster) -> None:
    async with AsyncClient(node.endpoints) as client:
        lease_id = (await client.grant(WAIT_S)).ID
        with calling(node.endpoints[0]) as caller:
            theirs = caller.unary("Lock/Lock", v3lock_pb2.LockRequest(name=b"shared", lease=lease_id))
        async with await client.lease(WAIT_S) as lease:
            waiting = asyncio.create_task(client.lock_on("shared", lease).acquire())
            async with asyncio.timeout(WAIT_S):
                while (await client.get_prefix("shared/", count_only=True)).count < 2:
                    pass
            assert not waiting.done()
            await client.delete(theirs.key)
            async with asyncio.timeout(WAIT_S):
                hold = await waiting
            assert hold.key == f"shared/{lease.lease_id:x}".encode()


async def test_a_waiter_that_times_out_or_loses_its_lease_leaves_no_key(node: Cluster) -> None:
    async with (
        AsyncClient(node.endpoints) as client,
        client.lock("left", ttl_s=WAIT_S),
        await client.lease(WAIT_S) as lease,
    ):
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.3):
                await client.lock_on("left", lease).acquire()
        assert (await client.get_prefix("left/", count_only=True)).count == 1
        waiting = asyncio.create_task(client.lock_on("left", lease).acquire())
        async with asyncio.timeout(WAIT_S):
            while (await client.get_prefix("left/", count_only=True)).count < 2:
                pass
        await lease.revoke()
        with pytest.raises(LeaseExpiredError):
            await waiting


def test_the_oldest_candidate_leads_and_observers_are_notified(client: Client) -> None:
    with client.lease(WAIT_S) as lease:
        election = client.election("boss", lease)
        assert client.leader("boss") is None
        election.campaign("me")
        observed = client.observe("boss")
        assert next(observed).value == b"me"
        election.proclaim("still me")
        assert next(observed).value == b"still me"
        election.resign()
        assert client.leader("boss") is None
        with pytest.raises(NotLeaderError):
            election.proclaim("nobody")


async def test_a_lease_works_as_a_context_an_awaitable_or_in_a_task(node: Cluster) -> None:
    async with AsyncClient(node.endpoints, timeout_s=20) as client:
        async with client.lease(WAIT_S) as entered:
            entered.check()
        awaited, made = await client.lease(WAIT_S), await asyncio.create_task(client.lease(WAIT_S))
        async with awaited, made:
            assert awaited.lease_id != made.lease_id
        for lease in (entered, awaited, made):
            assert (await client.time_to_live(lease)).TTL == -1


def test_other_keys_below_a_locks_name_cause_an_error(client: Client) -> None:
    client.put("mixed/data", "1")
    with pytest.raises(EtcdError, match="mixed/data is no waiter"), client.lock("mixed", ttl_s=WAIT_S):
        pass
    assert client.get_prefix("mixed/", count_only=True).count == 1


def test_an_attempt_that_times_out_before_its_answer_leaves_no_place(client, monkeypatch):
    stand, answered = Queue._enqueue, threading.Event()

    async def late(queue, value):
        place = await stand(queue, value)
        await asyncio.to_thread(answered.wait, 30)
        return place

    monkeypatch.setattr(Queue, "_enqueue", late)
    with client.lease(60) as lease:
        with pytest.raises(LateError):
            client.lock_on("abandoned", lease).acquire(timeout_s=0.3)
        wait_until(lambda: client.values("abandoned/"), "the place exists", 10)
        answered.set()
        wait_until(lambda: not client.values("abandoned/"), "the place is given up", 10)


def test_a_second_attempt_that_times_out_releases_nothing(client):
    with client.lease(60) as lease, client.lock_on("twice", lease) as hold:
        with pytest.raises(LateError):
            client.lock_on("twice", lease).acquire(timeout_s=0)
        assert hold.create_revision == client.lock_on("twice", lease).acquire().create_revision
