"""Leaves a member far behind, and checks that it has caught up."""

from __future__ import annotations

from contextlib import AbstractContextManager

from harness.callers import blocking, messages
from harness.deadlines import wait_until
from harness.nodes import servers
from harness.nodes.calls import ask
from harness.nodes.cluster import product_cluster
from harness.nodes.servers import Cluster, Node
from quorate.proto import rpc_pb2

WRITES = 50_000
WINDOW = 1_000
KEYS = 10_000
VALUE = b"v" * 400  # enough writes to fill several checkpoints and segments
CATCHES_UP_WITHIN_S = 120.0  # not a guarantee: other tests may share the machine


def small_segments() -> servers.Product:
    """Quorate with log files of 1 MiB."""
    return servers.quorate().with_environment(QUORATE_WAL_SEGMENT_BYTES=str(1 << 20))


def forgetful_cluster(*flags: str) -> AbstractContextManager[Cluster]:
    """Three members that keep few log entries, in small files."""
    return product_cluster(small_segments(), 3, *flags, "--snapshot-catchup-entries", "20")


def write_much(node: Node, count: int = WRITES) -> None:
    """Put this many values over a few thousand keys, with many calls in parallel."""
    puts = (messages.put(b"many/%d" % (number % KEYS), b"%d %s" % (number, VALUE)) for number in range(count))
    answered = sum(1 for _ in blocking.pipeline(node.endpoint, messages.KV_PUT, puts, WINDOW))
    assert answered == count


def segments(node: Node) -> set[str]:
    """The log files of the member."""
    return {path.name for path in (node.data_dir / "member" / "wal").glob("*.wal")}


def forget(cluster: Cluster, follower: Node, writes: int = WRITES) -> None:
    """Write until no other member has the log files of before: a busy leader may hand over."""
    others = cluster.others(follower)
    old = {node.name: segments(node) for node in others}
    write_much(others[0], writes)
    for node in others:
        wait_until(lambda node=node: not old[node.name] & segments(node), f"{node.name} forgets", CATCHES_UP_WITHIN_S)


def revision_of(node: Node) -> int:
    return node.status()["revision"]


def same_everywhere(cluster: Cluster) -> None:
    """Check that all members reach one revision and have the same hash up to it."""
    answer = cluster.leader().wait_answer(messages.KV_PUT, messages.put(b"last", b"1"))
    last = rpc_pb2.PutResponse.FromString(answer).header.revision
    wait_until(
        lambda: all(revision_of(node) >= last for node in cluster.nodes),
        f"all members reach revision {last}",
        CATCHES_UP_WITHIN_S,
    )
    hashes = []
    for node in cluster.nodes:
        hashed = ask(node, "Maintenance/HashKV", rpc_pb2.HashKVRequest(revision=last))
        hashes.append((hashed.hash, hashed.compact_revision, hashed.hash_revision))
    assert len(set(hashes)) == 1, hashes


def images_received(node: Node) -> float:
    return node.metric("etcd_network_snapshot_receive_success_total")
