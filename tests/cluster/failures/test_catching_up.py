"""A follower paused for 50,000 writes catches up while the others serve: from the log, or with an image of storage.

In the second case the others keep so few log entries that those the follower needs are deleted.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import pytest

from bench.generator import engine, messages
from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes import servers
from harness.nodes.cluster import paused, product_cluster, restart_service
from harness.nodes.servers import Cluster, Node
from quorate.proto import rpc_pb2
from tests.cluster.watching import Watching, history, within
from tests.cluster.writing import get

WRITES = 50_000
WINDOW = 1_000
KEYS = 10_000
VALUE = b"v" * 400  # enough writes to fill several checkpoints and segments
SMALL_SEGMENTS = {"QUORATE_WAL_SEGMENT_BYTES": str(1 << 20)}
CATCHES_UP_WITHIN_S = 120.0  # not a guarantee: other tests may share the machine


@pytest.fixture(scope="module")
def forgetful() -> Iterator[Cluster]:
    """Three members that keep few log entries, in small files."""
    product = servers.quorate()
    product = replace(product, environment={**product.environment, **SMALL_SEGMENTS})
    with product_cluster(product, 3, "--snapshot-catchup-entries", "20") as cluster:
        yield cluster


def write_much(node: Node, count: int = WRITES) -> None:
    """Put this many values over a few thousand keys, with many calls in parallel."""
    puts = (messages.put(b"many/%d" % (number % KEYS), b"%d %s" % (number, VALUE)) for number in range(count))
    answered = sum(1 for _ in engine.pipeline(servers.HOST, node.client_port, messages.KV_PUT, puts, WINDOW))
    assert answered == count


def segments(node: Node) -> set[str]:
    """The log files of the member."""
    return {path.name for path in (node.data_dir / "member" / "wal").glob("*.wal")}


def forget(cluster: Cluster, follower: Node, writes: int = WRITES) -> None:
    """Write until no other member has the log files of before: a busy leader may hand over."""
    others = [node for node in cluster.nodes if node is not follower]
    old = {node.name: segments(node) for node in others}
    write_much(others[0], writes)
    for node in others:
        wait_until(lambda node=node: not old[node.name] & segments(node), f"{node.name} forgets", CATCHES_UP_WITHIN_S)


def revision_of(node: Node) -> int:
    return node.status()["revision"]


def same_everywhere(cluster: Cluster) -> None:
    """Check that all members reach one revision and have the same hash up to it."""
    answer = cluster.leader().wait_answer(messages.KV_PUT, messages.put(b"last", b"1"))
    last = messages.header_revision(answer)
    wait_until(
        lambda: all(revision_of(node) >= last for node in cluster.nodes),
        f"all members reach revision {last}",
        CATCHES_UP_WITHIN_S,
    )
    hashes = []
    for node in cluster.nodes:
        with calling(node.endpoint) as caller:
            hashed = caller.unary("Maintenance/HashKV", rpc_pb2.HashKVRequest(revision=last))
        hashes.append((hashed.hash, hashed.compact_revision, hashed.hash_revision))
    assert len(set(hashes)) == 1, hashes


def images_received(node: Node) -> float:
    return node.metric("etcd_network_snapshot_receive_success_total")


def left_behind(cluster: Cluster) -> Node:
    """A follower that was paused while the others handled the writes, and has just resumed."""
    leader = cluster.leader()
    follower = next(node for node in cluster.nodes if node is not leader)
    with paused(follower):
        write_much(leader)
    return follower


def test_a_paused_follower_gets_50000_missed_writes_from_the_log() -> None:
    with product_cluster(servers.quorate(), 3) as cluster:
        follower = left_behind(cluster)
        same_everywhere(cluster)
        assert images_received(follower) == 0


def test_a_follower_gets_an_image_and_its_watchers_miss_no_change(forgetful: Cluster) -> None:
    leader = forgetful.leader()
    follower = next(node for node in forgetful.nodes if node is not leader)
    ranges = [(b"many/7", b""), (b"many/10", b"many/11"), (b"last", b"")]
    first = revision_of(follower) + 1
    watching = Watching(follower.endpoint, ranges, first)
    try:
        wait_until(lambda: watching.created == len(ranges), "the watchers are created")
        with paused(follower):
            forget(forgetful, follower)
        same_everywhere(forgetful)
        assert images_received(follower) > 0
        with calling(follower.endpoint) as caller:
            everything = history(caller, first, revision_of(follower))
        expected = [[one for one in everything if within(*range_, one[1])] for range_ in ranges]
        wait_until(
            lambda: [len(seen) for seen in watching.seen] >= [len(seen) for seen in expected],
            f"all changes arrive: {watching.problem}",
        )
        assert (watching.problem, watching.seen) == ("", expected)
    finally:
        watching.stop()


def test_a_killed_follower_gets_an_image_too(forgetful: Cluster) -> None:
    leader = forgetful.leader()
    follower = next(node for node in forgetful.nodes if node is not leader)
    follower.kill()
    forget(forgetful, follower)
    follower.start()
    follower.wait_ready()
    same_everywhere(forgetful)
    assert images_received(follower) > 0
    assert get(follower, b"many/%d" % (KEYS - 1)) == b"%d %s" % (WRITES - 1, VALUE)
    restart_service(follower, "storage")
    same_everywhere(forgetful)
