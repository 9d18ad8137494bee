"""A live view has the same content as the store, and reports each change once."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack

import pytest
from hypothesis import given
from hypothesis import strategies as st

from harness.deadlines import wait_until
from harness.nodes import servers
from harness.nodes.cluster import product_cluster
from harness.nodes.servers import Cluster
from quorate.client import AsyncClient, Change, Client, ClosedError, LateError
from quorate.client.view import Copy
from quorate.proto.kv_pb2 import Event, KeyValue

WAIT_S = 30
steps = st.lists(st.tuples(st.sampled_from("abc"), st.one_of(st.none(), st.binary(max_size=1))), max_size=20)


@given(steps, st.integers(0, 20))
def test_a_view_that_missed_events_reports_the_changes_to_the_new_state(
    changes: list[tuple[str, bytes | None]], missed_from: int
) -> None:
    store: dict[str, KeyValue] = {}
    told: dict[str, bytes] = {}
    copy = Copy(b"p/")

    def tell(news: list[Change]) -> None:
        for change in news:
            assert told.get(change.key) == change.before
            if change.value is None:
                del told[change.key]
            else:
                told[change.key] = change.value

    for revision, (key, value) in enumerate(changes, 1):
        kv = KeyValue(key=f"p/{key}".encode(), value=value or b"", mod_revision=revision)
        if value is None and store.pop(key, None) is None:
            continue
        if value is not None:
            store[key] = kv
        if revision <= missed_from:
            tell(copy.apply([Event(type=Event.DELETE if value is None else Event.PUT, kv=kv)], revision))
    tell(copy.replace(store.values(), len(changes)))
    assert told == {key: kv.value for key, kv in store.items()}


def test_a_view_follows_and_calls_back_in_order(client: Client) -> None:
    client.put("view/a", "1")
    seen: list[tuple[str, bytes | None, bytes | None]] = []
    with client.view("view/") as view:
        view.on_change(lambda change: seen.append((change.key, change.before, change.value)))
        view.on_change(lambda _change: client.put("from a callback", "1"))
        assert dict(view) == {"a": b"1"}
        client.put("view/b", "2")
        client.put("view/a", "3")
        last = client.delete("view/b").header.revision
        view.wait_until(lambda view: view.revision >= last, WAIT_S)
        assert view.snapshot() == {"a": b"3"}
        assert "b" not in view
        with pytest.raises(LateError):
            view.wait_until(lambda view: "never" in view, 0.1)
    assert seen == [("b", None, b"2"), ("a", b"1", b"3"), ("b", b"2", None)]
    assert client.value("from a callback") == b"1"
    with pytest.raises(ClosedError):
        view["a"]


def test_a_view_misses_nothing_despite_a_compaction_during_a_pause(product: servers.Product) -> None:
    with product_cluster(product) as cluster, Client(cluster.endpoints, timeout_s=30) as client:
        client.put("gap/old", "1")
        client.put("gap/changed", "1")
        changes: list[Change] = []
        with client.view("gap/") as view:
            view.on_change(changes.append)
            loop = view._portal.loop
            assert loop
            resume = threading.Event()
            loop.call_soon_threadsafe(resume.wait)  # blocks the view's own thread for a while
            with ExitStack() as stack, Client(cluster.endpoints, timeout_s=30) as other:
                stack.callback(resume.set)
                other.delete("gap/old")
                other.put("gap/changed", "2")
                revision = other.put("gap/new", "3").header.revision
                cluster.nodes[0].kill()
                cluster.nodes[0].start()
                other.get("ready")  # a write on the old connection would have an unknown outcome
                other.compact(revision)
            view.wait_until(lambda view: view.revision >= revision, WAIT_S)
            assert view.snapshot() == {"changed": b"2", "new": b"3"}
        wanted = {("old", None), ("changed", b"2"), ("new", b"3")}
        wait_until(lambda: {(each.key, each.value) for each in changes} >= wanted, "the callbacks have run", WAIT_S)


async def test_a_view_can_be_awaited(node: Cluster) -> None:
    async with AsyncClient(node.endpoints) as client, client.view("async/") as view:
        waiting = asyncio.create_task(view.wait_until(lambda view: view.get("a"), WAIT_S))
        await client.put("async/a", "1")
        assert await waiting == b"1"


def test_a_copy_that_catches_up_claims_only_the_revision_of_its_last_event():
    copy = Copy(b"")
    copy.apply([Event(kv=KeyValue(key=b"a", mod_revision=5))], 9000)
    assert 5 == copy.revision
    copy.apply([], 9000)
    assert 9000 == copy.revision


def test_a_snapshot_never_shows_half_a_transaction(client, monkeypatch):
    apply, snapshots = Copy.apply, []

    def with_a_reader_between(events):
        for position, event in enumerate(events):
            if position:
                snapshots.append(reader.submit(view.snapshot))
                wait(snapshots, timeout=0.2)  # it has to wait for the rest
            yield event

    for key in ("halves/a", "halves/b"):
        client.put(key, "1")
    monkeypatch.setattr(Copy, "apply", lambda copy, events, last: apply(copy, with_a_reader_between(events), last))
    with client.view("halves/") as view, ThreadPoolExecutor(1) as reader:
        items = iter(view.items())
        assert ("a", b"1") == next(items)
        client.delete_prefix("halves/")
        view.wait_until(lambda now: not now, 30)
        assert {} == snapshots[0].result()
        assert [("b", b"1")] == list(items)
