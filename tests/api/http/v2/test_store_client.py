"""How an api worker asks storage for the v2 API."""

import asyncio
from dataclasses import replace
from typing import cast

import pytest

from harness.deadlines import until
from harness.fakes.ring import LEADER
from quorate.api.calls.dispatch import CallLimits
from quorate.api.calls.protocols import Done
from quorate.api.calls.ring import Ring
from quorate.api.http.v2 import store_client as calls
from quorate.wire import errors
from quorate.wire.levels import V2_STORE
from quorate.wire.v2 import NOTHING, Ecode, Event, V2Error, V2Method, V2Request, Wait
from tests.api.exchange import within

SET = Event("set", True, 4, 9, 2, b'{"action":"set","node":{"key":"/a","modifiedIndex":4}}')


class RecordingRing:
    """Keeps what is asked until the test answers it."""

    local, reads, writes, slow_reads = "local", "reads", "writes", "slow_reads"
    role = replace(LEADER, level=V2_STORE.level)

    def __init__(self) -> None:
        self.asked: list[tuple[str, bytes, Done]] = []

    def add(self, lane: str, _op: int, body: bytes, done: Done) -> None:
        self.asked.append((lane, body, done))

    async def answer(self, event: Event) -> bytes:
        """Answer the oldest question. Returns its body."""
        await until(lambda: self.asked)
        _, body, done = self.asked.pop(0)
        done(None, event.pack())
        return body


@pytest.fixture
def ring() -> RecordingRing:
    return RecordingRing()


@pytest.fixture
def store(ring: RecordingRing) -> calls.V2Store:
    return calls.V2Store(cast(Ring, ring), CallLimits(request_bytes_max=1000))


@pytest.mark.parametrize(
    ("method", "lane"),
    [
        (V2Method.GET, "local"),
        (V2Method.QGET, "reads"),
        *((each, "writes") for each in (V2Method.PUT, V2Method.DELETE)),
    ],
)
async def test_only_changes_go_through_the_log(ring, store, method, lane):
    asking = asyncio.ensure_future(store.do(V2Request(method, b"/1/a")))
    await until(lambda: ring.asked)
    assert lane == ring.asked[0][0]
    assert V2Request.unpack(await ring.answer(SET)).time_ns > 0
    assert await within(asking) == SET


async def test_a_request_that_is_not_carried_out_fails_with_the_reason(ring, store):
    with pytest.raises(V2Error, match="request is too large") as refused:
        await store.do(V2Request(V2Method.PUT, b"/1/a", bytes(1000)))
    assert refused.value.code == Ecode.RAFT_INTERNAL
    with pytest.raises(V2Error, match="at most 255 parts"):
        await store.do(V2Request(V2Method.PUT, b"/1" + b"/a" * 256))
    asking = asyncio.ensure_future(store.do(V2Request(V2Method.GET, b"/1/a")))
    await until(lambda: ring.asked)
    ring.asked.pop()[2](errors.TIMEOUT, b"")
    with pytest.raises(V2Error, match="request timed out"):
        await within(asking)


async def test_a_wait_goes_on_behind_what_storage_has_seen(ring: RecordingRing, store: calls.V2Store) -> None:
    waiting = asyncio.ensure_future(store.wait(Wait(b"/1/a", False, 4, 3)))
    await ring.answer(Event(NOTHING, False, 8, 0, 0, b""))
    assert Wait.unpack(await ring.answer(SET)) == Wait(b"/1/a", False, 9, 3)
    assert await within(waiting) == SET


async def test_clients_that_left_count_until_storage_forgets_them(ring, store, monkeypatch):
    monkeypatch.setattr(calls, "WAITS_MAX", 2)

    wait = Wait(b"/1/a", False, 4, 3)
    waiting = [asyncio.ensure_future(store.wait(wait)) for _ in range(2)]
    await until(lambda: len(ring.asked) == 2)
    waiting[0].cancel()
    with pytest.raises(V2Error, match="too many requests"):
        await store.wait(wait)
    await ring.answer(SET)
    again = asyncio.ensure_future(store.wait(wait))
    await until(lambda: len(ring.asked) == 2)
    for _ in range(2):
        await ring.answer(SET)
    assert [await within(each) for each in (waiting[1], again)] == [SET, SET]
