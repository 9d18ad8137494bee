"""Watchers of a real node whose processes are killed and paused: no watcher misses a change or receives one twice."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import grpc
import pytest

from harness.callers.rpc import Caller, calling
from harness.deadlines import wait_until
from harness.nodes.calls import revision_of
from harness.nodes.cluster import SERVICES, Service, fetch, paused, quorate_cluster, restart_service, service_pid
from harness.nodes.processes import resident_bytes
from harness.nodes.servers import Node
from quorate.proto import rpc_pb2
from tests.cluster.watching import Watching, history, within
from tests.cluster.writing import Writer

KEYS = [b"key/%02d" % number for number in range(20)]
STREAMS = 10
PUTS_PER_S = 200
PAUSE_S = 1.5
MIB = 1 << 20


class SteadyWriter(Writer):
    """Puts and deletes at a steady rate. Failed calls are not repeated; the history shows whether they were applied.

    `acknowledged` has the value of each revision.
    """

    def _write(self) -> None:
        number = 0
        with calling(next(self._endpoints)) as caller:
            while not self._stop.wait(1 / PUTS_PER_S):
                number += 1
                key = KEYS[number % len(KEYS)]
                try:
                    if number % 17 == 0:
                        deleted = caller.unary("KV/DeleteRange", rpc_pb2.DeleteRangeRequest(key=key), timeout_s=10.0)
                        if deleted.deleted:
                            self.acknowledged[deleted.header.revision] = b""
                    else:
                        value = b"%d" % number + b"." * 10
                        request = rpc_pb2.PutRequest(key=key, value=value)
                        answer = caller.unary("KV/Put", request, timeout_s=10.0)
                        self.acknowledged[answer.header.revision] = value
                except grpc.RpcError:
                    self._stop.wait(0.1)


@contextmanager
def watchers(endpoint: str, per_stream: int, first: int) -> Iterator[list[Watching]]:
    """Open streams. Each has watchers for single keys and one for all keys. Waits until all are created."""
    ranges = [(KEYS[number % len(KEYS)], b"") for number in range(per_stream - 1)]
    ranges.append((b"key/", b"key0"))
    with ExitStack() as stack:
        streams = [stack.enter_context(Watching(endpoint, ranges, first)) for _ in range(STREAMS)]
        wait_until(lambda: all(stream.created == per_stream for stream in streams), "the watchers are created")
        yield streams


def check(node: Node, streams: list[Watching], writer: Writer, first: int) -> None:
    """Check that every watcher received the whole history, and that it contains every acknowledged write."""
    with calling(node.endpoint) as caller:
        last = caller.unary("KV/Put", rpc_pb2.PutRequest(key=b"key/end")).header.revision
        everything = history(caller, first, last)
    revisions = {revision: value for revision, _, value in everything}
    assert [r for r, value in writer.acknowledged.items() if revisions.get(r) != value] == []
    expected = {range_: [one for one in everything if within(*range_, one[1])] for range_ in set(streams[0].ranges)}
    for stream in streams:
        wait_until(
            lambda stream=stream: all(  # type: ignore[misc]
                len(seen) >= len(expected[range_]) for range_, seen in zip(stream.ranges, stream.seen, strict=True)
            ),
            f"all events arrive: {[len(s) for s in stream.seen]} {stream.problem}",
        )
        assert stream.problem == ""
        assert stream.seen == [expected[range_] for range_ in stream.ranges]


@pytest.mark.parametrize("service", SERVICES)
def test_no_watcher_misses_a_change_when_a_process_is_killed(node: Node, service: Service) -> None:
    first = revision_of(node) + 1
    with watchers(node.endpoint, 100, first) as streams:
        with SteadyWriter([node.endpoint]) as writer:
            for _ in range(2):
                writer.wait_for(50)
                restart_service(node, service)
            writer.wait_for(50)
        check(node, streams, writer, first)
        if service != "api":
            assert [stream.calls for stream in streams] == [1] * STREAMS, "clients notice nothing but a pause"


@pytest.mark.parametrize("service", SERVICES)
def test_no_watcher_misses_a_change_when_a_process_is_paused(node: Node, service: Service) -> None:
    first = revision_of(node) + 1
    with watchers(node.endpoint, 100, first) as streams:
        with SteadyWriter([node.endpoint]) as writer:
            writer.wait_for(50)
            with paused(node, service):
                threading.Event().wait(PAUSE_S)
            writer.wait_for(50)
        check(node, streams, writer, first)


def test_a_client_that_does_not_read_misses_nothing_and_delays_no_other(node: Node, caller: Caller) -> None:
    value = b"x" * 20_000
    first = revision_of(caller) + 1
    with (
        Watching(node.endpoint, [(b"large/", b"large0")] * 5, first) as slow,
        Watching(node.endpoint, [(b"large/", b"large0")] * 2, first) as quick,
    ):
        wait_until(lambda: slow.created == 5 and quick.created == 2, "the watchers are created")
        slow.may_read.clear()
        before = [resident_bytes(service_pid(node, service)) for service in ("api", "watch")]
        for number in range(3000):
            caller.unary("KV/Put", rpc_pb2.PutRequest(key=b"large/%d" % (number % 7), value=value))
        wait_until(lambda: [len(seen) for seen in quick.seen] == [3000, 3000], "the other client has everything")
        after = [resident_bytes(service_pid(node, service)) for service in ("api", "watch")]
        assert max(after[0] - before[0], after[1] - before[1]) < 40 * MIB
        slow.may_read.set()
        wait_until(lambda: [len(seen) for seen in slow.seen] == [3000] * 5, "the slow client has everything", 60.0)
        assert slow.seen[0] == quick.seen[0]
        assert slow.problem == quick.problem == ""


def test_a_slow_client_is_notified_of_a_compaction_without_a_silent_gap(node: Node, caller: Caller) -> None:
    value = b"x" * 20_000
    first = revision_of(caller) + 1
    with Watching(node.endpoint, [(b"gone/", b"gone0")], first) as slow:
        wait_until(lambda: slow.created == 1, "the watcher is created")
        slow.may_read.clear()
        for number in range(1000):
            put = caller.unary("KV/Put", rpc_pb2.PutRequest(key=b"gone/%d" % (number % 7), value=value))
        compacted = put.header.revision
        caller.unary("KV/Compact", rpc_pb2.CompactionRequest(revision=compacted, physical=True))
        slow.may_read.set()
        wait_until(lambda: bool(slow.compacted), "the client is told")
        assert slow.compacted == {0: compacted}
        revisions = [revision for revision, _, _ in slow.seen[0]]
        assert revisions == list(range(first, first + len(revisions)))
        assert len(revisions) < 1000


def test_metrics_count_watchers_and_their_events(node: Node, caller: Caller) -> None:
    before = figures(node)
    first = revision_of(caller) + 1
    with Watching(node.endpoint, [(b"counted/", b"counted0")] * 3 + [(b"counted/1", b"")], first) as watching:
        wait_until(lambda: watching.created == 4, "the watchers are created")
        for number in range(5):
            caller.unary("KV/Put", rpc_pb2.PutRequest(key=b"counted/%d" % number))
        wait_until(lambda: [len(seen) for seen in watching.seen] == [5, 5, 5, 1], "all events arrive")
        grown = {name: value - before[name] for name, value in figures(node).items()}
        assert grown == {"watcher_total": 4, "slow_watcher_total": 0, "events_total": 16, "pending_events_total": 0}
    wait_until(lambda: figures(node)["watcher_total"] == before["watcher_total"], "watchers are counted off")


def test_watchers_of_a_follower_miss_nothing_when_the_leader_dies() -> None:
    with quorate_cluster(3) as cluster:
        leader, follower, other = cluster.leader_first()
        first = revision_of(follower) + 1
        with watchers(follower.endpoint, 20, first) as streams:
            with SteadyWriter([other.endpoint]) as writer:
                writer.wait_for(50)
                leader.kill()
                writer.wait_for(100, 40.0)
            check(follower, streams, writer, first)


def figures(node: Node) -> dict[str, float]:
    """The watcher metrics of /metrics under etcd's names."""
    lines = fetch(node.endpoint, "GET", "/metrics").text.splitlines()
    names = ("watcher_total", "slow_watcher_total", "events_total", "pending_events_total")
    said = dict(line.rsplit(" ", 1) for line in lines if not line.startswith("#"))
    return {name: float(said[f"etcd_debugging_mvcc_{name}"]) for name in names}
