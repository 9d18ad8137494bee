"""Maintenance of real nodes: detection of corruption, automatic compaction, and refused downgrades."""

import sqlite3
from contextlib import closing

import grpc

from harness.callers.rpc import calling, refusal
from harness.deadlines import wait_until
from harness.nodes.calls import alarms, ask, hash_of, put
from harness.nodes.cluster import quorate_cluster, single_node
from harness.nodes.servers import Node
from quorate.proto import rpc_pb2
from quorate.storage.db import schema
from quorate.wire import errors


def test_a_member_whose_value_was_changed_on_disk_is_found_and_named() -> None:
    with quorate_cluster(3, "--corrupt-check-time", "1s") as cluster:
        put(cluster.nodes[0], b"k", b"value")
        wait_until(lambda: len({hash_of(node) for node in cluster.nodes}) == 1, "all members have the put")
        victim = cluster.nodes[1]
        victim_id = victim.status()["member_id"]
        victim.stop()
        with closing(sqlite3.connect(victim.data_dir / "member" / "snap" / "db")) as database, database:
            record, previous, blob = database.execute("SELECT id, prev, kv FROM history WHERE key = x'6b'").fetchone()
            changed = blob.replace(b"value", b"walue")  # with a valid checksum: the fault of a program, not of the disk
            seal = schema.history_crc(record, previous, changed)
            database.execute("UPDATE history SET kv = ?, crc = ? WHERE id = ?", (changed, seal, record))
        victim.start()
        alarm = rpc_pb2.AlarmMember(memberID=victim_id, alarm=rpc_pb2.CORRUPT)
        wait_until(lambda: alarm in alarms(cluster.nodes[0]), "the alarm is on", 60)


def test_the_history_is_compacted_automatically() -> None:
    with single_node("--auto-compaction-retention", "1s") as node:
        revision = put(node, b"k", b"1")
        wait_until(lambda: compact_revision(node) >= revision, "the put's revision is compacted", 30)


def compact_revision(node: Node) -> int:
    return int(ask(node, "Maintenance/HashKV", rpc_pb2.HashKVRequest()).compact_revision)


def test_downgrades_are_rejected_and_cancelling_none_succeeds() -> None:
    actions = rpc_pb2.DowngradeRequest.DowngradeAction
    with quorate_cluster() as cluster, calling(cluster.nodes[0].endpoint) as caller:

        def downgrade(action: rpc_pb2.DowngradeRequest.DowngradeAction.ValueType, version: str = "") -> str:
            request = rpc_pb2.DowngradeRequest(action=action, version=version)
            try:
                return str(caller.unary("Maintenance/Downgrade", request).version)
            except grpc.RpcError as error:
                return refusal(error)[1]

        wait_until(lambda: downgrade(actions.CANCEL) == "3.7", "the cluster version is decided")
        assert downgrade(actions.VALIDATE, "old") == errors.WRONG_DOWNGRADE_VERSION_FORMAT.text
        assert downgrade(actions.ENABLE, "3.4.0") == errors.INVALID_DOWNGRADE_TARGET_VERSION.text
