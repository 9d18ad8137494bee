"""Backups of real nodes, and clusters restored from them."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path

import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes.calls import get, member_list, put
from harness.nodes.cluster import Service, quorate_cluster, restart_service, single_node
from harness.nodes.servers import Node, restore_flags
from harness.programs.etcd import etcdctl
from quorate.proto import rpc_pb2

VALUE = b"v" * 1000


@pytest.fixture(scope="module")
def source() -> Iterator[Node]:
    """A node with the keys k0 to k99, which no test changes."""
    with single_node() as node:
        for number in range(100):
            put(node, b"k%d" % number, b"%d" % number + VALUE)
        yield node


@pytest.fixture
def backup(source: Node, tmp_path: Path) -> Path:
    """The output of Maintenance.Snapshot, saved as etcdctl does."""
    with calling(source.endpoint) as caller:
        answers = caller.stream("Maintenance/Snapshot", [rpc_pb2.SnapshotRequest()])
        (tmp_path / "backup.db").write_bytes(b"".join(answer.blob for answer in answers))
    return tmp_path / "backup.db"


@pytest.mark.skipif(shutil.which("etcdctl") is None, reason="etcdctl is not installed")
def test_etcdctl_saves_a_snapshot(source: Node, tmp_path: Path) -> None:
    file = tmp_path / "db"
    etcdctl("--endpoints", source.endpoint, "snapshot", "save", str(file), program=shutil.which("etcdctl"))
    content = file.read_bytes()
    assert sha256(content[:-32]).digest() == content[-32:]
    assert len(content) > 100_000


def test_one_backup_restores_a_cluster_of_three(backup: Path) -> None:
    with quorate_cluster(3, ready=False) as cluster:
        for node in cluster.nodes:
            restore(backup, node)
        cluster.start()
        for node in cluster.nodes:
            assert get(node, b"k99", serializable=True) == b"99" + VALUE
            assert ["infra1", "infra2", "infra3"] == sorted(member.name for member in member_list(node))
        assert put(cluster.nodes[0], b"new", b"1") > 102
        cluster.nodes[1].stop_and_start()
        assert get(cluster.nodes[1], b"new") == b"1"


def test_a_member_without_the_restored_data_receives_it(backup: Path) -> None:
    with quorate_cluster(3, ready=False) as cluster:
        for node in cluster.nodes[:2]:
            restore(backup, node)
        cluster.start()
        assert get(cluster.nodes[2], b"k99", serializable=True) == b"99" + VALUE


def restore(backup: Path, node: Node) -> None:
    """Restore as an operator does, with the flags of the node."""
    words = ("snapshot", "restore", backup, *restore_flags(node.flags))
    command = [sys.executable, "-m", "quorate.ctl.quorateutl", *words]
    subprocess.run(command, check=True, env={**os.environ, **node.product.environment}, timeout=60)


def test_the_last_member_of_a_lost_cluster_continues_alone() -> None:
    with quorate_cluster(3) as cluster:
        put(cluster.nodes[0], b"k", b"v")
        cluster.kill()
        survivor = cluster.nodes[0]
        flags = survivor.flags
        survivor.flags = (*flags, "--force-new-cluster")
        survivor.start_and_wait()
        assert get(survivor, b"k") == b"v"
        survivor.stop()
        survivor.flags = flags
        survivor.start_and_wait()
        assert [survivor.name] == [member.name for member in member_list(survivor, linearizable=True)]


@pytest.fixture(scope="module")
def large(node: Node) -> Node:
    """A node with 20 MB of values."""
    for number in range(40):
        put(node, b"k%d" % number, b"v" * 500_000)
    return node


@pytest.mark.parametrize("service", ["api", "storage", "consensus"])
def test_a_backup_with_a_killed_server_is_complete_or_absent(large: Node, service: Service, tmp_path: Path) -> None:
    file, part = tmp_path / "backup.db", tmp_path / "backup.db.part"
    large.wait_ready()
    words = ("--endpoints", large.endpoint, "snapshot", "save", str(file))
    command = [sys.executable, "-m", "quorate.ctl.quoratectl", *words]
    environment = {**os.environ, **large.product.environment}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as saving:
        wait_until(lambda: part.exists() or saving.poll() is not None, "the backup has begun")
        restart_service(large, service)
        saving.communicate(timeout=60)
    assert (saving.returncode == 0) == file.exists()
    if not file.exists():
        assert not part.exists()
        large.wait_ready()
        subprocess.run(command, check=True, env=environment, capture_output=True, timeout=60)
    content = file.read_bytes()
    assert sha256(content[:-32]).digest() == content[-32:]
