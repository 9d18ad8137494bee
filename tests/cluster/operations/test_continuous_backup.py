"""Continuous backup with real nodes, through the commands of the manual."""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from harness.deadlines import wait_until
from harness.nodes import processes, releases, servers
from harness.nodes.cluster import page, product_cluster
from harness.nodes.servers import restore_flags
from quorate.client import Client
from quorate.node.backup_state import BackupState
from quorate.testing import Cluster, Node
from quorate.testing.members import marked


def run(program, *arguments, status=0):
    command = [Path(sys.executable).with_name(program), *map(str, arguments)]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert status == ended.returncode, ended.stderr
    return ended.stdout + ended.stderr


def ctl(node, *arguments, status=0):
    return run("quoratectl", "--endpoints", node.endpoint, *arguments, status=status)


def doctor(node, *flags):
    """The report of a node with a fault. Its process `backup` may be at work before `api` listens."""
    wait_until(lambda: page(node, "/livez")[0] == 200, "the probes answer")
    return ctl(node, "doctor", *flags, status=1)


def restore(node, place, *moment, status=0):
    return run("quorateutl", "restore", place, *moment, *restore_flags(node.own_flags(node.cluster)), status=status)


def state(node):
    return BackupState.load(node.data_dir / "run")


def backup_pid(node):
    return next((pid for pid in marked(node.mark) if "quorate.backup" in processes.command_line(pid)), 0)


def lose(node):
    node.kill()
    node.remove_sockets()
    shutil.rmtree(node.data_dir)


def hash_of(node):
    (answer,) = json.loads(ctl(node, "endpoint", "hashkv", "-w", "json"))
    return answer["HashKV"]["hash"], answer["HashKV"]["header"]["revision"]


def test_a_lost_node_comes_back_to_a_chosen_moment(tmp_path):
    with Node(f"--backup-to={tmp_path}", "--backup-verify-interval=0") as node, node.client() as client:
        wait_until(lambda: state(node).revision, "the first full backup")
        revision = client.put("k", "good").header.revision
        wait_until(lambda: state(node).revision == revision, "the change is shipped")
        moment, expected = time.time(), hash_of(node)
        client.delete("k")
        assert f"stored revision {revision + 1} as v1/" in ctl(node, "backup", "now")
        assert f"restored revision {revision + 1} with the member's hash" in ctl(node, "backup", "verify")
        (history,) = json.loads(page(node, "/v1/backups")[1])["histories"]
        assert 2 == len(history["full_backups"])
        assert "quorate_backup_shipping 1\n" in page(node, "/metrics")[1]
        lose(node)
        assert f"restored revision {revision} " in restore(node, tmp_path, f"--at=@{moment:.3f}")
        node.start()
        assert expected == hash_of(node)


def test_another_member_takes_over_and_all_disks_are_lost(tmp_path):
    with Cluster(3, f"--backup-to={tmp_path}", "--record-changes") as cluster, cluster.client() as client:
        wait_until(lambda: any(state(node).revision for node in cluster.nodes), "the first full backup")
        (first,) = (node for node in cluster.nodes if state(node).is_shipping)
        others = [node for node in cluster.nodes if node is not first]
        lose(first)
        others[0].wait_ready()
        with others[0].client() as survivor:
            revision = survivor.put("k", "v", lease=survivor.grant(600).ID).header.revision
        wait_until(lambda: any(state(node).revision == revision for node in others), "another member ships")
        assert 1 == len(list(tmp_path.rglob("full.db")))
        expected = hash_of(others[0])
        for node in others:
            lose(node)
        assert "give all of them --at 20" in restore(first, tmp_path, "--at=1s", status=128)
        for node in cluster.nodes:
            restore(node, tmp_path)
        for node in cluster.nodes:
            node.start(wait=False)
        for node in cluster.nodes:
            node.wait_ready()
        assert [expected] * 3 == list(map(hash_of, cluster.nodes))
        client.put("after", "restore")
        wait_until(lambda: "this cluster\n" in ctl(first, "backup", "list"), "the restored cluster has a backup")


def test_a_failing_target_and_a_failing_process_do_not_harm_the_node(tmp_path):
    (place := tmp_path / "place").touch()
    with Node(f"--backup-to={place}") as node, node.client() as client:
        wait_until(lambda: "not a directory" in page(node, "/v1/status")[1], "a finding")
        assert "not a directory" in ctl(node, "backup", "now", status=1)
        place.unlink()
        wait_until(lambda: state(node).verified_at, "a backup and its scheduled verification")
        assert "" == state(node).verification_problem
        os.kill(stopped := backup_pid(node), signal.SIGSTOP)

        def is_replaced():
            assert "true" in page(node, "/health")[1]
            return backup_pid(node) not in (0, stopped)

        wait_until(is_replaced, "supervisor replaces the stopped process")
        for _ in range(7):  # more than any other service may fail
            wait_until(lambda: backup_pid(node) not in (0, stopped), "the process is started again")
            os.kill(stopped := backup_pid(node), signal.SIGKILL)
        revision = client.put("k", "v").header.revision
        wait_until(lambda: state(node).revision == revision, "shipping goes on")
        client.put("last", "v")
        node.stop()
        assert f"(revision {revision + 1})" in run("quorateutl", "restore", place, "--list")
        assert "Traceback" not in node.log_path.read_text()


def test_what_the_release_before_has_shipped_is_restored_and_continued(tmp_path):
    earlier = releases.release(releases.THIRD)
    with product_cluster(earlier, 1, f"--backup-to={tmp_path}") as cluster:
        (node,) = cluster.nodes
        revisions = []
        for product in (earlier, servers.quorate(), earlier, servers.quorate()):
            node.product = product
            node.stop_and_start()
            with Client(node.endpoint) as client:
                revisions.append(client.put("k", str(len(revisions))).header.revision)
            wait_until(
                lambda: f"quorate_backup_revision {revisions[-1]}\n" in page(node, "/metrics")[1], "it is shipped"
            )
        node.stop()
    assert (1, 1) == (len(list(tmp_path.glob("v1/*"))), len(list(tmp_path.rglob("full.db"))))
    for revision in revisions:
        directory = f"--data-dir={tmp_path / str(revision)}"
        assert f"restored revision {revision} " in run(
            "quorateutl", "restore", tmp_path, f"--revision={revision}", directory
        )


def test_recovery_names_a_newer_backup_and_an_empty_cluster_its_own(tmp_path):
    with Cluster(3, f"--backup-to={tmp_path}") as cluster:
        survivor, *others = cluster.nodes
        wait_until(lambda: state(survivor).revision, "the first full backup")
        survivor.stop()
        others[0].wait_ready()
        with others[0].client() as client:
            revision = max(client.put("k", str(number)).header.revision for number in range(5))
        wait_until(lambda: any(state(node).revision == revision for node in others), "the changes are shipped")
        for node in others:
            lose(node)
        advice = run("quorateutl", "recover", survivor.data_dir)
        assert f"the continuous backup has revision {revision}" in advice
        assert f"quorateutl restore {tmp_path} --history=" in advice
        survivor.start(wait=False)
        wait_until(lambda: state(survivor).revision == revision, "the survivor knows the backup")
        assert f"quorateutl restore {tmp_path}" in doctor(survivor)
        lose(survivor)
        for node in cluster.nodes:
            node.start(wait=False)
        wait_until(lambda: all(state(node).abandoned_history for node in cluster.nodes), "all know the old backup")
        (finding, *_) = json.loads(doctor(survivor, "-w", "json").splitlines()[0])["findings"]
        assert ("bad", "backup-abandoned", revision) == (
            finding["level"],
            finding["type"],
            finding["facts"]["revision"],
        )
