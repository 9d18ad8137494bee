"""A lease without a server: when it is renewed, and when it counts as lost."""

import asyncio
from collections.abc import Callable
from typing import cast

import pytest

from quorate.client.connection import Connection
from quorate.client.errors import UNAVAILABLE, ConnectError, LeaseExpiredError, OutcomeUnknownError
from quorate.client.lease import AsyncLease
from quorate.client.transport.pool import FOREVER
from quorate.proto import rpc_pb2 as rpc


class Renewing:
    """A connection that answers each renewal with the next of some TTLs. None means no answer."""

    def __init__(self, *ttls: int | None) -> None:
        self.ttls = list(ttls)

    async def call(self, *_: object) -> rpc.LeaseKeepAliveResponse:
        ttl = self.ttls.pop(0) if self.ttls else None
        if ttl is None:
            raise ConnectError
        return rpc.LeaseKeepAliveResponse(TTL=ttl)


async def held(connection: Renewing, ttl_s: int, until: Callable[[AsyncLease], bool]) -> AsyncLease:
    lease = AsyncLease(cast(Connection, connection), 7, ttl_s)
    async with asyncio.timeout(20):
        while not until(lease):  # noqa: ASYNC110 - what is waited for has no event
            await asyncio.sleep(0.01)
    await lease.close()
    return lease


def test_failed_renewals_are_repeated_at_once() -> None:
    connection = Renewing(None, None, None, 60)
    alive: list[bool] = []

    def renewed(lease: AsyncLease) -> bool:
        alive.append(lease.is_alive)
        return not connection.ttls

    asyncio.run(held(connection, 2, renewed))
    assert all(alive)


def test_a_lease_without_answers_is_lost_after_its_ttl_and_not_before() -> None:
    async def lose() -> None:
        began = asyncio.get_running_loop().time()
        await held(Renewing(), 1, lambda lease: lease.lost.is_set())
        assert 0.99 <= asyncio.get_running_loop().time() - began < 2

    asyncio.run(lose())


async def test_work_that_needs_the_lease_is_cancelled_when_it_is_lost() -> None:
    lease = AsyncLease(cast(Connection, Renewing(0)), 7, 1)
    ended = asyncio.Event()

    async def work() -> None:
        try:
            await asyncio.get_running_loop().create_future()
        finally:
            ended.set()

    with pytest.raises(LeaseExpiredError) as lost:
        await lease.run(work())
    assert ended.is_set()
    assert lost.value.text == "etcdserver: requested lease not found"


async def test_work_that_ends_in_time_gives_its_result() -> None:
    lease = AsyncLease(cast(Connection, Renewing(60)), 7, 60)
    assert await lease.run(asyncio.sleep(0, 5)) == 5
    await lease.close()


class Granting:
    """A connection whose first answers are lost."""

    def __init__(self, lost: int) -> None:
        self.lost = lost

    def deadline(self, _timeout_s: float | None) -> float:
        return FOREVER

    async def call(self, _method: object, request: rpc.LeaseGrantRequest, _timeout_s: float | None) -> object:
        self.lost -= 1
        if self.lost >= 0:
            raise OutcomeUnknownError(UNAVAILABLE, "the connection was lost")
        return rpc.LeaseGrantResponse(ID=request.ID or 7, TTL=request.TTL)


def test_a_grant_with_a_lost_answer_is_repeated_unless_the_caller_chose_the_id() -> None:
    async def grant(lease_id: int) -> AsyncLease:
        lease = await AsyncLease.grant(cast(Connection, Granting(lost=2)), 60, lease_id)
        await lease.close()
        return lease

    assert asyncio.run(grant(0)).lease_id == 7
    with pytest.raises(OutcomeUnknownError):
        asyncio.run(grant(5))
