"""Storage sends large answers in parts."""

import pytest

from harness.deadlines import until
from quorate.proto.rpc_pb2 import RangeRequest
from quorate.wire import errors
from quorate.wire.messages import DROPPABLE, FIRST_PART
from tests.api.worker import get, put, worker

RANGE = "/etcdserverpb.KV/Range"
LIST = RangeRequest(key=b"a", range_end=b"z", serializable=True).SerializeToString()


async def test_an_answer_in_parts_is_whole_also_when_storage_begins_again() -> None:
    async with worker() as api, api.channel() as channel:
        await put(channel, b"k", b"a long value")
        api.fake.part_bytes = 7
        assert b"a long value" == (await get(channel, b"k")).kvs[0].value


async def test_parts_larger_than_a_frame_arrive_in_order() -> None:
    value = b"".join(b"%08d" % number for number in range(60_000))

    async with worker() as api, api.channel() as channel:
        await put(channel, b"k", value)
        api.fake.part_bytes = 100_000
        assert value == (await get(channel, b"k")).kvs[0].value


async def test_the_time_limit_of_a_large_answer_counts_for_each_part() -> None:
    async with worker(request_timeout_s=60) as api:
        api.fake.unanswered, ends = [], []
        api.calls.unary(RANGE, LIST, {}, lambda *end: ends.append(end))
        await until(lambda: api.fake.unanswered)
        (place,) = api.fake.unanswered
        waiting = api.ring._waiting[place[0]]
        api.fake.send_part(place, FIRST_PART, b"x")
        await until(lambda: waiting.parts)
        waiting.started_at -= 100
        api.ring._sweep()
        assert not ends
        waiting.part_at -= 100
        api.ring._sweep()
        assert [(errors.TIMEOUT, b"")] == ends


@pytest.mark.parametrize("marks", [DROPPABLE, 0], ids=["this storage", "an older storage"])
@pytest.mark.parametrize("is_begun", [False, True])
@pytest.mark.parametrize("error", [errors.CONTEXT_CANCELED, errors.CONTEXT_DEADLINE_EXCEEDED, errors.TIMEOUT])
async def test_storage_drops_a_large_answer_whose_call_has_ended(error, is_begun, marks) -> None:
    limit_s = 0.2 if error is errors.TIMEOUT else 60
    async with worker(election_timeout_s=0.05, request_timeout_s=limit_s) as api:
        api.ring.leader_seen_at = 0.0
        api.fake.unanswered, ends = [], []
        deadline_s = 0.2 if error is errors.CONTEXT_DEADLINE_EXCEEDED else None
        cancel = api.calls.unary(RANGE, LIST, {}, lambda *end: ends.append(end), deadline_s)
        await until(lambda: api.fake.unanswered)
        (place,), api.fake.unanswered = api.fake.unanswered, None
        if is_begun:
            api.fake.send_part(place, marks | FIRST_PART, b"x")
        if error is errors.CONTEXT_CANCELED:
            cancel()
        else:
            await until(lambda: ends)
        api.fake.send_part(place, marks if is_begun else marks | FIRST_PART, b"x")
        unknown = (place[0] + 1000, *place[1:])
        api.fake.send_part(unknown, DROPPABLE, b"x")  # its refusal comes behind all others
        await until(lambda: unknown in api.fake.dropped)
        assert [(error, b"")] == ends
        assert (place in api.fake.dropped) == bool(marks)
        assert api.ring.waiting == 0
