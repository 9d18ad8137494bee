"""Watchers that lose their stream, their history or their permission."""

import asyncio

import pytest

from harness.nodes import servers
from harness.nodes.cluster import product_cluster
from harness.nodes.servers import Cluster
from quorate.client import AsyncClient, Client, CompactedError, EtcdError
from quorate.client.sync import Watch
from quorate.proto.kv_pb2 import Event


def told(watch: Watch, count: int) -> list[tuple[bytes, bytes]]:
    found: list[tuple[bytes, bytes]] = []
    for response in watch:
        found += [(event.kv.key, event.kv.value) for event in response.events]
        if len(found) >= count:
            break
    return found


def test_past_events_come_before_new_ones(client: Client) -> None:
    first = client.put("w/a", "1").header.revision
    client.put("w/b", "2")
    with client.watch_prefix("w/", start_revision=first) as watch:
        responses = iter(watch)
        assert [event.kv.value for event in next(responses).events] == [b"1", b"2"]
        client.put("w/c", "3")
        assert [event.kv.value for event in next(responses).events] == [b"3"]


def test_a_delete_event_has_the_previous_pair(client: Client) -> None:
    revision = client.put("wd", "1").header.revision
    client.delete("wd")
    with client.watch("wd", start_revision=revision + 1, prev_kv=True) as watch:
        event = next(iter(watch)).events[0]
    assert (event.type, event.prev_kv.value) == (Event.DELETE, b"1")


def test_a_watcher_continues_at_its_revision_after_a_restart(product: servers.Product) -> None:
    with product_cluster(product) as cluster, Client(cluster.endpoints, timeout_s=30) as client:
        start = client.put("k", "0").header.revision
        with client.watch("k", start_revision=start) as watch:
            assert told(watch, 1) == [(b"k", b"0")]
        with client.watch("k", start_revision=start) as watch:
            responses = iter(watch)
            seen = [event.kv.value for event in next(responses).events]
            cluster.nodes[0].kill()
            cluster.nodes[0].start()
            for number in range(1, 5):
                client.get("k")
                client.put("k", str(number))
            while len(seen) < 5:
                seen += [event.kv.value for event in next(responses).events]
        assert seen == [b"0", b"1", b"2", b"3", b"4"]


def test_a_watcher_of_compacted_history_gives_the_oldest_revision(client: Client) -> None:
    revision = client.put("wc", "1").header.revision
    client.put("wc", "2")
    client.compact(revision + 1)
    with client.watch("wc", start_revision=revision) as watch, pytest.raises(CompactedError) as gone:
        next(iter(watch))
    assert gone.value.compact_revision == revision + 1


def test_an_invalid_watcher_is_rejected(client: Client) -> None:
    with client.watch("z", b"a", start_revision=1) as watch, pytest.raises(EtcdError):
        next(iter(watch))


async def test_progress_is_reported_on_request(node: Cluster) -> None:
    async with AsyncClient(node.endpoints) as client:
        revision = (await client.put("wp", "1")).header.revision
        async with client.watch("wp", start_revision=revision) as watch:
            assert (await anext(watch)).events
            await watch.request_progress()
            async with asyncio.timeout(10):
                answer = await anext(watch)
            assert answer.header.revision >= revision


async def test_closing_a_watcher_ends_its_reader(node: Cluster) -> None:
    async with AsyncClient(node.endpoints) as client:
        watch = client.watch("never")

        async def read() -> list[object]:
            return [response async for response in watch]

        reading = asyncio.create_task(read())
        await client.get("never")
        await watch.close()
        async with asyncio.timeout(10):
            assert await reading == []
