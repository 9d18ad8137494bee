"""Events that wait for their client leave in few responses."""

import pytest

from quorate.api.v3rpc.watch_stream import CROWD_MIN, MERGED_BYTES_MAX
from tests.watch.world import Client, WatchWorld


def watching(watchers: int) -> tuple[WatchWorld, Client]:
    world = WatchWorld()
    client = world.client()
    for _ in range(watchers):
        client.create(b"k")
    world.run()
    client.responses.clear()
    world.links.remove(world.timers)  # no time passes unless the test says so
    return world, client


def put(world: WatchWorld, times: int, value: bytes = b"v") -> None:
    for _ in range(times):
        world.store.txn([(b"k", value)])
        world.publish()
        world.run()


def sizes(client: Client, watch_id: int = 0) -> list[int]:
    return [len(response.events) for response in client.of(watch_id)]


def test_a_client_that_reads_again_gets_the_queued_events_in_one_response() -> None:
    world, client = watching(1)
    client.take(1)
    put(world, 10)
    client.take(1 << 60)
    assert [1, 9] == sizes(client)
    assert world.store.revision == client.responses[-1].header.revision


def test_a_merged_response_is_limited() -> None:
    world, client = watching(1)
    client.take(1)
    put(world, 7, bytes(MERGED_BYTES_MAX // 3))
    client.take(1 << 60)
    assert [1, 2, 2, 2] == sizes(client)


@pytest.mark.parametrize(("watchers", "before", "after"), [(CROWD_MIN - 1, [1] * 5, [1] * 5), (CROWD_MIN, [1], [1, 4])])
def test_only_a_crowd_waits_and_never_for_its_first_event(watchers, before, after) -> None:
    world, client = watching(watchers)
    put(world, 5)
    assert [before] * watchers == [sizes(client, watch_id) for watch_id in range(watchers)]
    world.timers.deliver()
    assert [after] * watchers == [sizes(client, watch_id) for watch_id in range(watchers)]


def test_the_end_of_a_pause_writes_nothing_to_a_closed_stream() -> None:
    world, client = watching(CROWD_MIN)
    put(world, 2)
    client.stream.close()
    assert world.timers.deliver()
    assert [1] == sizes(client)
