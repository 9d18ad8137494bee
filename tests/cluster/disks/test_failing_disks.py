"""The leader's disk becomes slow or refuses new files. Another member takes the lead, and the two others serve."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.nodes import servers
from harness.nodes.cluster import product_cluster
from tests.cluster.catching_up import same_everywhere, small_segments
from tests.cluster.disks.disks import small_disk
from tests.cluster.service import SERVES_WITHIN_S, clients_of, wait_replaced

SLOW_S = 0.7  # per sync; below an election timeout, so that no election replaces the leader
# Python imports a module of this name at startup. The file named in the environment makes syncs slow.
SITE = f"""
import os, time

fdatasync = os.fdatasync


def slow(descriptor):
    if os.path.exists(os.environ["SLOW_DISK"]):
        time.sleep({SLOW_S})
    fdatasync(descriptor)


os.fdatasync = slow
"""


def test_a_leader_with_a_slow_log_disk_hands_over(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text(SITE)
    product = servers.quorate()
    path = f"{tmp_path}:{product.environment['PYTHONPATH']}"
    with product_cluster(product, 3, ready=False) as cluster:
        for node in cluster.nodes:
            node.product = product.with_environment(PYTHONPATH=path, SLOW_DISK=str(tmp_path / node.name))
        cluster.start()
        leader, *others = cluster.leader_first()
        own_id = leader.status()["member_id"]
        with clients_of(others) as writer:
            (tmp_path / leader.name).touch()
            wait_replaced(own_id, others[0])
            writer.wait_for(100, SERVES_WITHIN_S)
            (tmp_path / leader.name).unlink()
        same_everywhere(cluster)


@contextmanager
def read_only(directory: Path) -> Iterator[None]:
    """Make the file system refuse to open files for writing. Open files stay writable."""
    subprocess.run(["mount", "--bind", directory, directory], check=True)
    subprocess.run(["mount", "-o", "remount,bind,ro", directory], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", directory], check=True)


def test_a_leader_with_a_read_only_disk_blocks_no_client_of_others() -> None:
    with product_cluster(small_segments(), 3, ready=False) as cluster:
        for node in cluster.nodes:
            node.data_dir.mkdir()
        with small_disk(cluster.nodes[0].data_dir / "probe"):  # skips where nothing can be mounted
            pass
        cluster.start()
        leader, *others = cluster.leader_first()
        own_id = leader.status()["member_id"]
        with clients_of(others) as writer:
            with read_only(leader.data_dir / "member"):
                leader.kill()
                leader.start()
                assert leader.wait_ended(60) == 1, "it ends with one sentence"
                assert "Read-only file system" in leader.log_tail() or "read-only" in leader.log_tail()
                wait_replaced(own_id, others[0])
                writer.wait_for(100, SERVES_WITHIN_S)
            leader.start_and_wait()
        same_everywhere(cluster)
