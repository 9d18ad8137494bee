"""The rules of the Watch stream, one by one (etcd 3.6)."""

import pytest

from quorate.api.v3rpc import watch_stream
from quorate.proto import kv_pb2, rpc_pb2
from tests.watch.world import Client, WatchWorld

NOPUT = rpc_pb2.WatchCreateRequest.NOPUT
NODELETE = rpc_pb2.WatchCreateRequest.NODELETE


@pytest.fixture
def world() -> WatchWorld:
    return WatchWorld()


@pytest.fixture
def client(world: WatchWorld) -> Client:
    client = world.client()
    world.run()
    return client


def put(world: WatchWorld, *keys: bytes) -> None:
    world.store.txn([(key, b"v") for key in keys])
    world.run()


def fields(response: rpc_pb2.WatchResponse) -> dict[str, object]:
    return {descriptor.name: value for descriptor, value in response.ListFields() if descriptor.name != "header"}


def refusal(reason: str) -> dict[str, object]:
    return {"watch_id": -1, "created": True, "canceled": True, "cancel_reason": reason}


def test_ids_are_counted_from_zero_and_skip_those_in_use(world: WatchWorld, client: Client) -> None:
    client.create(b"a")
    client.create(b"b", watch_id=1)
    client.create(b"c")
    client.cancel(0)
    client.create(b"d")
    world.run()
    created = [response.watch_id for response in client.responses if response.created]
    assert created == [0, 1, 2, 3]


def test_permissions_of_few_watch_requests_are_checked_at_a_time(world, client, monkeypatch):
    monkeypatch.setattr(watch_stream, "CHECKS_MAX", 3)
    for _ in range(10):
        client.create(b"a")
    client.cancel(4)
    client.progress()
    client.create(b"b")
    assert len(world.answers.waiting) == 3
    gone = world.client()
    for _ in range(10):
        gone.create(b"a")
    gone.stream.close()
    world.run()
    told = [(response.watch_id, response.created, response.canceled) for response in client.responses[:12]]
    assert told == [*((number, True, False) for number in range(10)), (4, False, True), (10, True, False)]
    assert world.watches.places == 10
    put(world, b"a")
    assert len([response for response in client.responses if response.events]) == 9


def test_the_answer_carries_the_revision_that_was_current(world: WatchWorld, client: Client) -> None:
    put(world, b"a")
    client.create(b"a")
    world.run()
    assert client.responses[0].header == rpc_pb2.ResponseHeader(cluster_id=1, member_id=2, revision=2, raft_term=3)
    assert fields(client.responses[0]) == {"created": True}


def test_an_id_in_use_is_refused_and_the_stream_goes_on(world: WatchWorld, client: Client) -> None:
    client.create(b"a", watch_id=7)
    client.create(b"b", watch_id=7)
    world.run()
    put(world, b"a", b"b")
    assert fields(client.responses[1]) == refusal("mvcc: duplicate watch ID provided on the WatchStream")
    assert [event.kv.key for event in client.events(7)] == [b"a"]


@pytest.mark.parametrize(
    ("key", "range_end", "start_revision", "reason"),
    [
        (b"b", b"a", 0, "mvcc: watcher range is empty"),
        (b"a", b"a", 0, "mvcc: watcher range is empty"),
        (b"a", b"", -1, "etcdserver: mvcc: required revision has been compacted"),
    ],
)
def test_an_impossible_watcher_is_rejected(world, client, key, range_end, start_revision, reason):
    client.create(key, range_end, start_revision=start_revision)
    world.run()
    assert fields(client.responses[0]) == refusal(reason)


def test_a_caller_without_permission_gets_a_text(world: WatchWorld) -> None:
    reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"

    def refuse(_key: bytes, _range_end: bytes, answered: watch_stream.Answered) -> None:
        answered(reason, b"")

    client = world.client()
    client.stream._check_access = refuse
    client.create(b"a")
    assert client.responses[0].cancel_reason == reason
    assert client.responses[0].watch_id == -1


def test_no_key_is_the_first_key(world: WatchWorld, client: Client) -> None:
    client.create(b"", b"\0")
    world.run()
    put(world, b"anything")
    assert [event.kv.key for event in client.events(0)] == [b"anything"]


def test_a_cancel_is_answered_and_an_unknown_one_is_not(world: WatchWorld, client: Client) -> None:
    client.create(b"a")
    client.cancel(5)
    client.cancel(0)
    world.run()
    put(world, b"a")
    assert [fields(response) for response in client.responses] == [{"created": True}, {"canceled": True}]


def test_filters_drop_puts_or_deletes(world: WatchWorld, client: Client) -> None:
    client.create(b"a", filters=[NOPUT])
    client.create(b"a", filters=[NODELETE])
    client.create(b"a", filters=[NOPUT, NODELETE])
    world.run()
    put(world, b"a")
    world.store.txn([(b"a", None)])
    world.run()
    kinds = [[event.type for event in client.events(watch_id)] for watch_id in range(3)]
    assert kinds == [[kv_pb2.Event.DELETE], [kv_pb2.Event.PUT], []]


def test_a_watcher_from_a_future_revision_receives_nothing_older(world: WatchWorld, client: Client) -> None:
    client.create(b"a", start_revision=4, progress_notify=True)
    world.run()
    for _ in range(2):
        put(world, b"a")
        client.progress()
        client.stream.tick()
        world.run()
    assert len(client.responses) == 1
    put(world, b"a")
    assert [event.kv.mod_revision for event in client.events(0)] == [4]


def test_a_compacted_start_revision_is_reported_in_its_own_message(world: WatchWorld, client: Client) -> None:
    for _ in range(5):
        put(world, b"a")
    world.store.compact(4)
    client.create(b"a", start_revision=3)
    client.create(b"a", start_revision=4)
    world.run()
    gone = client.of(0)
    assert [fields(response) for response in gone] == [{"created": True}, {"canceled": True, "compact_revision": 4}]
    assert gone[1].header.revision == 0
    assert [event.kv.mod_revision for event in client.events(1)] == [4, 5, 6]


def test_watchers_of_one_key_share_a_group_and_each_receives_all_events(world: WatchWorld, client: Client) -> None:
    for _ in range(300):
        client.create(b"a")
    world.run()
    put(world, b"a")
    put(world, b"a")
    assert len(world.worker.groups) == 1
    assert all(len(client.events(watch_id)) == 2 for watch_id in range(300))
    for watch_id in range(0, 300, 2):
        client.cancel(watch_id)
    world.run()
    put(world, b"a")
    assert [len(client.events(watch_id)) for watch_id in range(300)] == [2, 3] * 150


def test_manual_progress_waits_for_all_watchers_of_the_stream(world: WatchWorld, client: Client) -> None:
    client.progress()
    world.run()
    assert client.responses == []
    client.create(b"a")
    world.run()
    client.progress()
    world.run()
    put(world, b"b")
    client.progress()
    world.run()
    assert [(response.watch_id, response.header.revision) for response in client.responses[1:]] == [(-1, 1), (-1, 2)]
    client.create(b"a", start_revision=9)
    client.progress()
    world.run()
    assert len(client.responses) == 4


def test_a_compacted_watcher_delays_progress_until_its_cancellation(world: WatchWorld, client: Client) -> None:
    for _ in range(5):
        put(world, b"a")
    world.store.compact(5)
    client.create(b"a")
    client.create(b"a", start_revision=2)
    world.run()
    client.progress()
    world.run()
    assert client.responses[-1].canceled
    client.cancel(1)
    client.progress()
    world.run()
    assert client.responses[-1].watch_id == -1


def test_progress_is_sent_to_idle_watchers_that_requested_it(world: WatchWorld, client: Client) -> None:
    client.create(b"a", progress_notify=True)
    client.create(b"b", progress_notify=True)
    client.create(b"c")
    world.run()
    put(world, b"a")
    client.stream.tick()
    world.run()
    assert [response.watch_id for response in client.responses[4:]] == [1]
    client.stream.tick()
    world.run()
    assert [response.watch_id for response in client.responses[5:]] == [0, 1]


def test_a_large_response_is_fragmented_between_events_on_request(world, client, monkeypatch):
    client.stream._response_bytes_max = 70
    client.create(b"a", b"b", fragment=True)
    client.create(b"a", b"b")
    world.run()
    put(world, *[b"a%d" % number for number in range(9)])
    parts = client.of(0)[1:]
    assert [response.fragment for response in parts] == [True] * (len(parts) - 1) + [False]
    assert len(parts) > 2
    assert all(response.ByteSize() <= 74 for response in parts)
    assert [event.kv.key for response in parts for event in response.events] == [b"a%d" % n for n in range(9)]
    assert [len(response.events) for response in client.of(1)] == [0, 9]


def test_a_client_that_does_not_read_is_held_and_misses_nothing(world, client, monkeypatch):
    monkeypatch.setattr(watch_stream, "QUEUE_BYTES_MAX", 2000)
    other = world.client()
    for one in (client, other):
        for _ in range(3):
            one.create(b"a")
    world.run()
    client.take(0)
    for _ in range(50):
        put(world, b"a")
    assert client.stream.is_held
    assert len(client.stream._queue) < 20
    assert [len(other.events(watch_id)) for watch_id in range(3)] == [50, 50, 50]
    client.take(1 << 60)
    world.run()
    assert not client.stream.is_held
    assert [len(client.events(watch_id)) for watch_id in range(3)] == [50, 50, 50]


def test_empty_watch_requests_are_ignored(world: WatchWorld, client: Client) -> None:
    client.stream.receive(b"")
    world.run()
    assert client.responses == []


def test_a_stream_that_ends_leaves_nothing_behind(world: WatchWorld, client: Client) -> None:
    for number in range(5):
        client.create(b"a%d" % (number // 2), progress_notify=True)
    world.run()
    client.stream.tick()
    client.stream.close()
    world.run()
    assert not world.worker.groups
    assert not world.worker.streams
    assert not world.watches._interests
