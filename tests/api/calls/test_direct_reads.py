"""Linearizable reads bypass consensus while storage permits it, and return to consensus afterwards."""

from harness.deadlines import until
from quorate.wire.messages import Kind, Op
from tests.api.worker import get, put, worker


async def test_reads_go_directly_to_storage_only_with_its_permission() -> None:
    async with worker() as api, api.channel() as channel:
        fake = api.fake
        await put(channel, b"k", b"v")
        for permits, kind in ((True, Kind.DIRECT_READ), (False, Kind.READ)):
            fake.permits_direct_reads = permits
            fake.say_direct_reads(permits)
            await until(lambda kind=kind: api.ring.reads.sent_as == kind)
            assert b"v" == (await get(channel, b"k")).kvs[0].value
            assert (kind, Op.RANGE) == fake.seen[-1]


async def test_a_direct_read_after_the_end_of_the_permission_is_answered() -> None:
    async with worker() as api, api.channel() as channel:
        await put(channel, b"k", b"v")
        api.fake.say_direct_reads(True)  # storage refuses, as the permission has just ended
        await until(lambda: api.ring.reads.sent_as == Kind.DIRECT_READ)
        assert b"v" == (await get(channel, b"k")).kvs[0].value
        assert (Kind.READ, Op.RANGE) == api.fake.seen[-1]
        assert api.ring.reads.sent_as == Kind.READ


async def test_reads_of_a_restarted_storage_use_consensus_until_it_permits_more() -> None:
    async with worker() as api, api.channel() as channel:
        api.fake.permits_direct_reads = True
        api.fake.say_direct_reads(True)
        await until(lambda: api.ring.reads.sent_as == Kind.DIRECT_READ)
        api.fake.stop_storage()
        api.fake.start_storage()
        await until(lambda: api.ring.reads.sent_as == Kind.READ)
        await get(channel, b"k")
        assert (Kind.READ, Op.RANGE) == api.fake.seen[-1]
