"""One process tree owns a member's files. A second node or a command changes nothing in them."""

import os
import shutil
import signal
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from harness.deadlines import wait_until
from harness.nodes import releases, servers
from harness.nodes.cluster import paused, product_cluster, quorate_cluster, service_pids, single_node
from harness.nodes.servers import Node
from quorate.node.launcher import ownership
from quorate.node.settings.config import Config
from quorate.testing import members

WITHIN_S = 60


def files(*directories: Path) -> dict[Path, object]:
    """Name, time of change and size of everything below the directories."""
    paths = [path for directory in directories for path in (directory, *directory.rglob("*"))]
    return {path: (path.lstat().st_mtime_ns, path.lstat().st_size) for path in paths}


def refusal(place: Path, *flags: str) -> str:
    """Start a node with other ports and another /tmp, as in a second container. Returns its last line."""
    with servers.cluster(servers.quorate(), 1, place, flags) as other:
        (node,) = other.nodes
        node.product = node.product.with_environment(TMPDIR=str(other.directory), XDG_RUNTIME_DIR="")
        node.start()
        assert node.process.wait(WITHIN_S) == 1
        return node.log_tail().splitlines()[-1]


def kill(node: Node, *services: str) -> None:
    for service in services:
        for pid in service_pids(node, service):
            os.kill(pid, signal.SIGKILL)
        wait_until(lambda service=service: not service_pids(node, service), f"{service} has ended")


def test_a_second_node_changes_nothing_whichever_directory_it_shares(tmp_path: Path) -> None:
    log = tmp_path / "log"
    with quorate_cluster(1, "--wal-dir", str(log)) as cluster, paused(cluster.nodes[0]):
        (first,) = cluster.nodes
        data, link = first.data_dir, tmp_path / "link"
        link.symlink_to(data)
        before = files(data, log)
        assert refusal(tmp_path, "--data-dir", str(data), "--wal-dir", str(log)).endswith(f"{data} (--data-dir)")
        kill(first, "storage", "consensus")  # their supervisor is paused, so they are between two lives
        assert refusal(tmp_path, "--data-dir", str(link)).endswith(f"another node is running with {link} (--data-dir)")
        assert refusal(tmp_path, "--wal-dir", str(log)).endswith(f"another node is running with {log} (--wal-dir)")
        assert before == files(data, log)


@pytest.mark.parametrize("sign", ["supervisor", "storage", "consensus"])
def test_a_node_of_an_older_release_is_recognized_by_any_of_its_processes(sign: str, tmp_path: Path) -> None:
    with product_cluster(releases.release(releases.FIRST)) as cluster, paused(cluster.nodes[0]):
        (first,) = cluster.nodes
        kill(first, *{"storage", "consensus"} - {sign})
        link = first.data_dir / "run"
        if sign != "supervisor":
            link.rename(tmp_path / "run")  # its /tmp cannot be seen
        before = files(first.data_dir)
        assert "another node is running" in refusal(tmp_path, "--data-dir", str(first.data_dir))
        assert before == files(first.data_dir)
        if sign != "supervisor":
            (tmp_path / "run").rename(link)


def test_a_command_waits_for_a_node_whose_run_directory_it_cannot_see(tmp_path: Path) -> None:
    with single_node("--wal-dir", str(tmp_path / "log")) as node:
        link = node.data_dir / "run"
        with paused(node):
            link.rename(tmp_path / "run")
            before = files(node.data_dir)
            command = [str(Path(sys.executable).with_name("quorateutl")), "--timeout=1s", "defrag"]
            environment = os.environ | {"TMPDIR": str(tmp_path), "XDG_RUNTIME_DIR": ""}
            done = subprocess.run(
                [*command, f"--data-dir={node.data_dir}"], env=environment, capture_output=True, text=True, check=False
            )
            assert "a node still runs" in done.stderr
            assert before == files(node.data_dir)
            (tmp_path / "run").rename(link)
        copy = tmp_path / "copy"
        copy.mkdir()
        shutil.copy(link, copy, follow_symlinks=False)
        ownership.acquire(Config(data_dir=str(copy)), create=True).close()  # a copy belongs to no node
        members.end(node.process, node.mark, kill_after_s=0)
        with closing(sqlite3.connect(node.data_dir / "member/snap/db")) as reader:  # neither does a reader own it
            reader.execute("SELECT count(*) FROM sqlite_master")
            node.start_and_wait()
