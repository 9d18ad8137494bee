"""Watches from the compact revision, from a future revision, and with a backlog."""

from __future__ import annotations

import pytest

from harness.callers.rpc import Caller
from harness.nodes.calls import put
from harness.nodes.cluster import restart_service
from harness.nodes.servers import Node
from quorate.proto import rpc_pb2
from tests.cluster.watching import history

BACKLOG = 2000  # revisions
BEYOND = 20


def delete(caller: Caller, key: bytes) -> int:
    return int(caller.unary("KV/DeleteRange", rpc_pb2.DeleteRangeRequest(key=key)).header.revision)


def test_a_watch_from_the_compact_revision_includes_its_deletion(node: Node, caller: Caller) -> None:
    """etcd #18089 and #19179: compaction removed the tombstone."""
    put(node, b"gone", b"1")
    deleted = delete(caller, b"gone")
    caller.unary("KV/Compact", rpc_pb2.CompactionRequest(revision=deleted, physical=True))
    assert history(caller, deleted, deleted) == [(deleted, b"gone", b"")]
    restart_service(node, "storage")
    assert history(caller, deleted, deleted) == [(deleted, b"gone", b"")]


def watch(key: bytes, start_revision: int) -> rpc_pb2.WatchRequest:
    create = rpc_pb2.WatchCreateRequest(key=key, start_revision=start_revision, progress_notify=True)
    return rpc_pb2.WatchRequest(create_request=create)


@pytest.mark.parametrize("restarted", ["nothing", "watch", "storage"])
def test_a_watch_on_a_future_revision_receives_nothing_older(node: Node, caller: Caller, restarted: str) -> None:
    """etcd #20221: after a restart the watch received older events."""
    future = put(node, b"later", b"0") + BEYOND
    call = caller.stream("Watch/Watch", [watch(b"later", future)], 30.0)
    assert next(call).created
    if restarted in ("watch", "storage"):
        restart_service(node, "watch" if restarted == "watch" else "storage")
        node.wait_ready()
    last = 0
    while last < future + BEYOND:
        last = put(node, b"later", b"1")
    told: list[int] = []
    while not told or told[-1] < last:
        answer = next(call)
        assert answer.header.revision >= future
        told += [event.kv.mod_revision for event in answer.events]
    call.cancel()
    assert told[0] >= future
    assert told == sorted(set(told))


def test_requested_progress_waits_for_lagging_watchers(node: Node, caller: Caller) -> None:
    """etcd #15220: progress was reported while an older watcher of the stream was still behind."""
    first = put(node, b"progress", b"0")
    pairs = [rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"progress", value=b"1"))]
    for _ in range(BACKLOG):
        last = caller.unary("KV/Txn", rpc_pb2.TxnRequest(success=pairs)).header.revision
    ask = rpc_pb2.WatchRequest(progress_request=rpc_pb2.WatchProgressRequest())
    call = caller.stream("Watch/Watch", [watch(b"progress", first), *[ask] * 50], 30.0)
    reached = first - 1
    while reached < last:
        answer = next(call)
        if answer.events:
            reached = answer.events[-1].kv.mod_revision
        elif not answer.created:
            assert answer.header.revision <= reached, "progress before the changes it speaks of"
    call.cancel()
