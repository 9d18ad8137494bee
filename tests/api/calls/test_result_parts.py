"""Storage sends large answers in parts."""

from tests.api.worker import get, put, run, worker


def test_an_answer_in_parts_is_whole_also_when_storage_begins_again() -> None:
    async def scenario() -> None:
        async with worker() as door, door.channel() as channel:
            await put(channel, b"k", b"a long value")
            door.fake.part_bytes = 7
            assert b"a long value" == (await get(channel, b"k")).kvs[0].value

    run(scenario)


def test_parts_larger_than_a_frame_arrive_in_order() -> None:
    value = b"".join(b"%08d" % number for number in range(60_000))

    async def scenario() -> None:
        async with worker() as door, door.channel() as channel:
            await put(channel, b"k", value)
            door.fake.part_bytes = 100_000
            assert value == (await get(channel, b"k")).kvs[0].value

    run(scenario)
