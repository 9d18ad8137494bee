"""Watchers that lag and read history in slices."""

from itertools import product
from random import Random

import pytest

from quorate.proto import rpc_pb2
from quorate.watch import catch_up
from quorate.wire import errors
from quorate.wire.watching import HistoryRead
from tests.watch.world import Client, Store, WatchWorld

SLICE_REVISIONS = 10
BEHIND = 500  # revisions


class Measured(Store):
    """A store that records its reads."""

    def __init__(self) -> None:
        super().__init__()
        self.reads: list[HistoryRead] = []

    def read(self, read: HistoryRead, revision: int) -> bytes:
        self.reads.append(read)
        return super().read(read, revision)


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> WatchWorld:
    """A world in which a watcher is far behind if it lacks more than one slice."""
    monkeypatch.setattr(catch_up, "SLICE_REVISIONS_MAX", SLICE_REVISIONS)
    monkeypatch.setattr(catch_up, "NEAR_REVISIONS_MAX", SLICE_REVISIONS)
    made = WatchWorld(Random(1))
    made.store = Measured()
    return made


def put(world: WatchWorld, key: bytes, times: int = 1) -> None:
    for _ in range(times):
        world.store.txn([(key, b"%d" % world.store.revision)])


def revisions(client: Client, watch_id: int = 0) -> list[int]:
    return [event.kv.mod_revision for event in client.events(watch_id)]


def test_the_backlog_of_a_watcher_is_read_once_and_in_slices(world: WatchWorld) -> None:
    """etcd #22264: the whole backlog was read again for every thousand delivered revisions."""
    assert isinstance(world.store, Measured)
    put(world, b"a", BEHIND)
    world.publish()
    client = world.client()
    client.create(b"a", start_revision=2)
    world.run()
    assert revisions(client) == list(range(2, BEHIND + 2))
    reads = world.store.reads
    assert {read.revisions_max for read in reads} == {SLICE_REVISIONS}
    firsts = [read.first_revision for read in reads]
    assert firsts == sorted(set(firsts))
    assert len(reads) <= BEHIND // SLICE_REVISIONS + 2


def test_a_watcher_far_behind_does_not_delay_current_events(world: WatchWorld) -> None:
    """etcd #22264: during the catch-up, no events could be delivered, and writes had to wait."""
    put(world, b"a", BEHIND)
    world.run()
    synced, behind = world.client(), world.client()
    synced.create(b"now")
    world.run()
    behind.create(b"a", start_revision=2)
    told = 0
    while len(revisions(behind)) < BEHIND:
        put(world, b"now")
        world.publish()
        while world.to_hub_from_storage.deliver() or world.to_api.deliver():
            pass
        told += 1
        assert len(revisions(synced)) == told, "told at once, whatever is read meanwhile"
        for _ in range(10):
            world.step()
    assert told > 1
    assert len(set(revisions(behind))) == BEHIND


def test_watchers_that_share_a_slice_receive_their_own_events(world: WatchWorld) -> None:
    """etcd #21443: events were reused in the next round of catch-up, which had to be reverted."""
    for number in range(BEHIND // 2):
        put(world, b"a")
        if number % 5 == 4:
            world.store.txn([(b"a", None)])
    last = world.store.revision
    world.publish()
    noput, nodelete = rpc_pb2.WatchCreateRequest.NOPUT, rpc_pb2.WatchCreateRequest.NODELETE
    forms: list[dict[str, object]] = [
        {},
        {"prev_kv": True},
        {"filters": [noput]},
        {"filters": [nodelete], "prev_kv": True},
        {"fragment": True, "prev_kv": True},
    ]
    clients = [world.client() for _ in range(3)]
    asked = list(enumerate(product(forms, (2, 7, last - 30)), 1))
    for client, (watch_id, (form, start)) in product(clients, asked):
        client.create(b"a", start_revision=start, watch_id=watch_id, **form)
    clients[0].take(0)
    for _ in range(40):
        world.step()
    clients[1].cancel(1)
    clients[0].take(1 << 60)
    world.run()
    for client, (watch_id, (form, start)) in product(clients, asked):
        if client is not clients[1] or watch_id != 1:
            wanted = world.store.seen(start, b"a", b"", form.get("filters", ()), "prev_kv" in form)
            assert client.events(watch_id) == wanted


def test_a_watch_from_a_negative_revision_does_not_affect_others(world: WatchWorld) -> None:
    """etcd #20707: a watcher from revision -1 cost other lagging watchers the events that they lacked."""
    put(world, b"a", BEHIND)
    world.publish()
    client = world.client()
    client.create(b"a", start_revision=2, watch_id=1)
    client.create(b"a", b"\0", start_revision=-1, watch_id=2)
    client.create(b"a", start_revision=3, watch_id=3)
    world.run()
    assert revisions(client, 1) == list(range(2, BEHIND + 2))
    assert revisions(client, 3) == list(range(3, BEHIND + 2))
    (refused,) = client.of(-1)
    assert (refused.created, refused.canceled, refused.cancel_reason) == (True, True, errors.COMPACTED.text)
