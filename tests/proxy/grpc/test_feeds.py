"""Equal watchers behind one watcher at a member: each event once, in order, none from before a watcher's start."""

import random

from harness import seeds
from quorate.proto import rpc_pb2 as rpc
from quorate.proto.kv_pb2 import Event, KeyValue
from quorate.proxy.grpc.feeds import ProxiedWatcher, SharedFeed


class Reader:
    """The messages sent to one client."""

    def __init__(self) -> None:
        self.responses: list[rpc.WatchResponse] = []

    def deliver(self, response: rpc.WatchResponse, encoded: bytes) -> None:
        self.responses.append(rpc.WatchResponse.FromString(encoded))

    @property
    def revisions(self) -> list[int]:
        return [event.kv.mod_revision for response in self.responses for event in response.events]


def events(*revisions: int, size: int = 1) -> rpc.WatchResponse:
    happened = [Event(kv=KeyValue(key=b"k", value=b"v" * size, mod_revision=revision)) for revision in revisions]
    return rpc.WatchResponse(header=rpc.ResponseHeader(revision=revisions[-1]), watch_id=1, events=happened)


def begun(start: int, kept_bytes_max: int = 1000) -> SharedFeed:
    feed = SharedFeed(1, b"", kept_bytes_max)
    feed.begin(start)
    return feed


def joined(feed: SharedFeed, start: int, watch_id: int = 0) -> Reader:
    reader = Reader()
    feed.join(ProxiedWatcher(reader, watch_id, start))
    return reader


def test_each_watcher_gets_the_events_under_its_own_id() -> None:
    feed = begun(5)
    one, other = joined(feed, 5, 7), joined(feed, 5, 0)
    feed.spread(events(5, 6))
    assert [7] == [response.watch_id for response in one.responses]
    assert [0] == [response.watch_id for response in other.responses]
    assert one.revisions == other.revisions == [5, 6]


def test_a_later_watcher_gets_the_kept_events() -> None:
    feed = begun(5)
    feed.spread(events(5, 6, 6))
    feed.spread(events(8))
    assert joined(feed, 6).revisions == [6, 6, 8]
    assert joined(feed, 9).revisions == []


def test_a_watcher_cannot_join_after_its_events_were_dropped() -> None:
    feed = begun(5, kept_bytes_max=500)
    assert not feed.has_since(4)
    feed.spread(events(5, size=200))
    feed.spread(events(7, size=200))
    assert feed.has_since(5)
    feed.spread(events(8, size=200))
    assert not feed.has_since(5)
    assert feed.has_since(6)
    assert not SharedFeed(2, b"").has_since(100), "the member has not answered yet"


def test_a_watcher_for_the_future_waits_for_it() -> None:
    feed = begun(5)
    reader = joined(feed, 10)
    feed.spread(events(8, 9))
    feed.spread(rpc.WatchResponse(header=rpc.ResponseHeader(revision=8)))
    feed.spread(events(9, 10, 11))
    feed.spread(rpc.WatchResponse(header=rpc.ResponseHeader(revision=12)))
    assert reader.revisions == [10, 11]
    assert [11, 12] == [response.header.revision for response in reader.responses]


def test_a_cancelled_feed_tells_all_watchers() -> None:
    feed = begun(5)
    reader = joined(feed, 10)
    feed.spread(rpc.WatchResponse(canceled=True, compact_revision=7))
    assert [7] == [response.compact_revision for response in reader.responses]


def test_merged_watchers_get_the_same_events_as_single_ones() -> None:
    rng = random.Random(seeds.fixed(1))
    for _ in range(200):
        feed, revision = begun(1, kept_bytes_max=rng.choice([0, 100, 1000])), 0
        readers: list[tuple[int, Reader]] = []
        happened: list[int] = []
        for _ in range(20):
            if rng.random() < 0.5:
                start = rng.randint(1, revision + 3)
                if feed.has_since(start):
                    readers.append((start, joined(feed, start)))
            else:
                batch = sorted(rng.randint(revision + 1, revision + 3) for _ in range(rng.randint(1, 3)))
                feed.spread(events(*batch))
                happened += batch
                revision = batch[-1]
        for start, reader in readers:
            assert reader.revisions == [one for one in happened if one >= start]
