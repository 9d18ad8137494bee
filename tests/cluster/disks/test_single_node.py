"""A node whose disk is full, damaged, owned by another user, or read-only."""

from __future__ import annotations

import re
import shutil
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest
from google.protobuf.message import Message

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes.calls import ask, get, outcome, put
from harness.nodes.cluster import product_cluster, quorate_cluster, single_node
from harness.nodes.servers import Cluster, Node
from quorate.proto import rpc_pb2
from quorate.testing.ports import HOST
from quorate.wire import errors
from tests.cluster.catching_up import small_segments
from tests.cluster.disks.disks import fill, scribble, small_disk
from tests.cluster.writing import CALL_S_MAX, writing, written

ENDS_WITHIN_S = 30.0
LEASE = 7


@contextmanager
def cluster_on_small_disk() -> Iterator[tuple[Cluster, Node]]:
    """A node on a small disk, with small log segments."""
    with product_cluster(small_segments(), 1, ready=False) as cluster:
        node = cluster.nodes[0]
        with small_disk(node.data_dir):
            node.start_and_wait()
            yield cluster, node
            node.kill()


def refused(node: Node) -> str | None:
    """The error text of a refused put, or None if it is accepted."""
    found = outcome(put, node, b"refused?", b"x" * 1000)
    return found and found[1]


def told(node: Node, text: str) -> int:
    """The number of log lines that contain the text."""
    return node.log_path.read_text().count(f'"msg":"{text}')


def test_a_full_disk_rejects_writes_only_until_there_is_space() -> None:
    with cluster_on_small_disk() as (cluster, node):
        with writing(cluster) as writer:
            writer.wait_for(200)
            ballast = node.data_dir / "ballast"
            fill(ballast)
            wait_until(lambda: refused(node) == errors.NO_SPACE.text, "puts are refused")
            assert get(node, b"w/1") == b"1"
            assert get(node, b"w/1", serializable=True) == b"1"
            ballast.unlink()
            with calling(node.endpoint) as caller:
                member_id = node.status()["member_id"]
                disarm = rpc_pb2.AlarmRequest(
                    action=rpc_pb2.AlarmRequest.DEACTIVATE, memberID=member_id, alarm=rpc_pb2.NOSPACE
                )

                def is_accepted() -> bool:
                    caller.unary("Maintenance/Alarm", disarm)
                    return refused(node) is None

                wait_until(is_accepted, "puts are accepted again")
            writer.wait_for(50)
            wait_until(lambda: told(node, "there is room for the database") > 0, "the end is told")
        assert told(node, "no space for the database") == told(node, "there is room for the database") == 1
        assert writer.acknowledged.items() <= written(node).items()
        node.kill()
        node.start()
        assert writer.acknowledged.items() <= written(node).items()


EVERYTHING = rpc_pb2.RangeRequest(key=b"w/", range_end=b"w0")
WITH_A_FULL_DISK: dict[str, Message] = {
    "KV/Put": rpc_pb2.PutRequest(key=b"a", value=b"b"),
    "KV/Range": EVERYTHING,
    "KV/DeleteRange": rpc_pb2.DeleteRangeRequest(key=b"a"),
    "KV/Txn": rpc_pb2.TxnRequest(success=[rpc_pb2.RequestOp(request_range=EVERYTHING)]),
    "KV/Compact": rpc_pb2.CompactionRequest(revision=500, physical=True),
    "Lease/LeaseGrant": rpc_pb2.LeaseGrantRequest(TTL=60),
    "Lease/LeaseRevoke": rpc_pb2.LeaseRevokeRequest(ID=LEASE),
    "Lease/LeaseTimeToLive": rpc_pb2.LeaseTimeToLiveRequest(ID=LEASE),
    "Lease/LeaseLeases": rpc_pb2.LeaseLeasesRequest(),
    "Cluster/MemberList": rpc_pb2.MemberListRequest(linearizable=True),
    "Cluster/MemberAdd": rpc_pb2.MemberAddRequest(peerURLs=["http://127.0.0.1:1"], isLearner=True),
    "Auth/AuthStatus": rpc_pb2.AuthStatusRequest(),
    "Auth/UserAdd": rpc_pb2.AuthUserAddRequest(name="root", password="a"),
    "Auth/RoleAdd": rpc_pb2.AuthRoleAddRequest(name="role"),
    "Auth/AuthEnable": rpc_pb2.AuthEnableRequest(),
    "Maintenance/Alarm": rpc_pb2.AlarmRequest(action=rpc_pb2.AlarmRequest.GET),
    "Maintenance/Status": rpc_pb2.StatusRequest(),
    "Maintenance/Defragment": rpc_pb2.DefragmentRequest(),
    "Maintenance/Hash": rpc_pb2.HashRequest(),
    "Maintenance/HashKV": rpc_pb2.HashKVRequest(),
    "Maintenance/MoveLeader": rpc_pb2.MoveLeaderRequest(targetID=1),
    "Maintenance/Snapshot": rpc_pb2.SnapshotRequest(),
}
MAY_BE_REFUSED = {
    *("KV/Put", "KV/Range", "KV/Txn", "KV/Compact", "Lease/LeaseGrant"),
    *("Maintenance/Defragment", "Maintenance/Hash", "Maintenance/HashKV", "Maintenance/Snapshot"),
}


def failure(node: Node, name: str, request: Message) -> str:
    """The code and text with which a call fails. Empty for a successful call."""
    with calling(node.endpoint) as caller:
        if name == "Maintenance/Snapshot":
            return " ".join(outcome(list, caller.stream(name, [request], CALL_S_MAX)) or ())
        return " ".join(outcome(caller.unary, name, request, CALL_S_MAX) or ())


def test_with_a_full_disk_every_call_ends_in_time() -> None:
    with cluster_on_small_disk() as (cluster, node), writing(cluster) as writer:
        writer.wait_for(600)
        ask(node, "Lease/LeaseGrant", rpc_pb2.LeaseGrantRequest(ID=LEASE, TTL=600))
        fill(node.data_dir / "ballast")
        wait_until(lambda: refused(node) == errors.NO_SPACE.text, "puts are refused")
        with ThreadPoolExecutor(len(WITH_A_FULL_DISK)) as pool:
            ends = pool.map(lambda each: failure(node, *each), WITH_A_FULL_DISK.items())
            outcomes = dict(zip(WITH_A_FULL_DISK, ends, strict=True))
    assert not {name: text for name, text in outcomes.items() if "DEADLINE" in text or "UNAVAILABLE" in text}
    without_room = {name for name, text in outcomes.items() if errors.NO_SPACE.text in text or "no room" in text}
    assert without_room <= MAY_BE_REFUSED


def test_a_node_started_on_a_full_disk_serves_once_there_is_space() -> None:
    with cluster_on_small_disk() as (cluster, node):
        with writing(cluster) as writer:
            writer.wait_for(200)
        node.stop()
        ballast = node.data_dir / "ballast"
        fill(ballast)
        node.start()
        wait_until(lambda: told(node, "no space for the database") > 0, "storage cannot open the database")
        ballast.unlink()
        node.wait_ready()
        assert "Traceback" not in node.log_path.read_text()
        assert writer.acknowledged.items() <= written(node).items()


# --- errors that end a node with one sentence ------------------------------------------------------------------------


@pytest.fixture(scope="module")
def stopped() -> Iterator[Node]:
    """A stopped node with data. Tests use copies of its directory."""
    with single_node() as node:
        for number in range(50):
            put(node, b"k%d" % number, b"v" * 1000)
        node.stop()
        yield node


@pytest.fixture
def node(stopped: Node) -> Iterator[Node]:
    """A copy of the node that may be damaged: same data and flags, another directory."""
    with single_node(ready=False) as copy:
        shutil.copytree(stopped.data_dir, copy.data_dir, ignore=shutil.ignore_patterns("run"))
        yield copy


def last_words(node: Node) -> str:
    """Start a node that must end with status 1 and one sentence. Returns the sentence."""
    node.start()
    assert node.wait_ended(ENDS_WITHIN_S) == 1, node.log_tail()
    sentence = node.log_tail().splitlines()[-1]
    assert sentence.startswith("quorate: "), node.log_tail()
    assert "Traceback" not in node.log_tail()
    return sentence.removeprefix("quorate: ")


def test_a_damaged_database_is_rebuilt_from_the_log(node: Node) -> None:
    (database,) = node.data_dir.glob("**/snap/db")
    damaged = b"\xa5" * 64 + database.read_bytes()[64:]
    scribble(database, 0)
    node.start_and_wait()
    assert get(node, b"k49") == b"v" * 1000
    (kept,) = database.parent.glob("quarantine/*/db")
    assert kept.read_bytes()[:64] == damaged[:64]


def test_a_database_with_damaged_pages_is_rebuilt_from_the_log(node: Node) -> None:
    (database,) = node.data_dir.glob("**/snap/db")
    for page in range(1, database.stat().st_size // 4096):
        scribble(database, page * 4096, 256)
    node.start_and_wait()
    assert get(node, b"k49") == b"v" * 1000


def test_a_damaged_log_is_named_with_its_place(node: Node) -> None:
    segment = sorted((node.data_dir / "member" / "wal").glob("*"))[0]
    scribble(segment, 9000, 4)
    sentence = last_words(node)
    assert str(segment.name) in sentence
    assert re.search(r"\d", sentence)
    assert "restore a backup" in sentence
    assert not (segment.parent / "quarantine").exists()


def test_the_log_of_another_cluster_is_named(node: Node) -> None:
    with single_node() as other:
        other.stop()
        shutil.rmtree(node.data_dir / "member" / "wal")
        shutil.copytree(other.data_dir / "member" / "wal", node.data_dir / "member" / "wal")
    assert "replaced" in last_words(node)


def test_a_port_in_use_is_named(node: Node) -> None:
    with socket.create_server((HOST, node.client_port)):
        assert last_words(node) == (
            f"cannot listen on http://{node.endpoint} (--listen-client-urls): address already in use"
        )


def test_a_read_only_directory_is_named(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with quorate_cluster(1, "--data-dir", str(tmp_path / "file" / "data"), ready=False) as cluster:
        assert "(--data-dir): not a directory" in last_words(cluster.nodes[0])
