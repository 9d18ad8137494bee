"""A directory that etcdutl restored is taken over."""

import json
import os
import shutil
import subprocess

import pytest

from harness.nodes import servers
from harness.nodes.cluster import page
from harness.nodes.servers import restore_flags
from harness.programs import reference


def run(program: str, *words) -> str:
    return subprocess.run([reference.DIRECTORY / program, *words], check=True, capture_output=True, text=True).stdout


@pytest.fixture(scope="module")
def backup(tmp_path_factory):
    if reference.server() is None:
        pytest.skip("`make etcd` builds etcdutl")
    path = tmp_path_factory.mktemp("backup") / "db"
    with servers.running(servers.etcd(reference.server()), 1) as cluster:
        run("etcdctl", "--endpoints", cluster.nodes[0].endpoint, "put", "k", "kept")
        run("etcdctl", "--endpoints", cluster.nodes[0].endpoint, "snapshot", "save", path)
    return path


def restore(cluster, backup, *more) -> None:
    for node in cluster.nodes:
        run("etcdutl", "snapshot", "restore", backup, *restore_flags(node.flags), *more)


def test_three_restored_members_form_one_cluster_and_keep_their_originals(backup) -> None:
    with servers.cluster(servers.quorate(), 3) as cluster:
        restore(cluster, backup, "--initial-cluster-token=other", "--bump-revision=1000", "--mark-compacted")
        originals = [(node.data_dir / "member/snap/db").read_bytes() for node in cluster.nodes]
        cluster.start()
        run("etcdctl", "--endpoints", cluster.nodes[0].endpoint, "put", "l", "new")
        for node, original in zip(cluster.nodes, originals, strict=True):
            assert "k\nkept\nl\nnew\n" == run("etcdctl", "--endpoints", node.endpoint, "get", "k", "m")
            assert original == (node.data_dir / "member.etcd/snap/db").read_bytes()
        assert int(json.loads(page(node, "/v3/kv/range", '{"key": "aw=="}')[1])["header"]["revision"]) > 1000
        assert "compacted" in page(node, "/v3/kv/range", '{"key": "aw==", "revision": 2}')[1]


@pytest.mark.parametrize("step", ["converting", "converted", "original moved"])
def test_an_interrupted_takeover_is_completed(backup, step) -> None:
    with servers.cluster(servers.quorate(), 1) as cluster:
        (node,) = cluster.nodes
        restore(cluster, backup)
        cluster.start()
        node.stop()
        (node.data_dir / "adoption").mkdir()
        (node.data_dir / "member").rename(
            node.data_dir / "adoption" / ("restoring" if step == "converting" else "member")
        )
        if step != "original moved":
            shutil.move(node.data_dir / "member.etcd", node.data_dir / "member")
        cluster.start()
        assert "k\nkept\n" == run("etcdctl", "--endpoints", node.endpoint, "get", "k")


def test_a_restored_directory_that_etcd_has_used_continues_its_log(backup) -> None:
    with servers.cluster(servers.etcd(reference.server()), 1) as cluster:
        (node,) = cluster.nodes
        restore(cluster, backup)
        cluster.start()
        run("etcdctl", "--endpoints", node.endpoint, "put", "l", "new")
        node.kill()
        node.product = servers.quorate()
        cluster.start()
        assert "k\nkept\nl\nnew\n" == run("etcdctl", "--endpoints", node.endpoint, "get", "k", "m")


def test_a_damaged_restore_is_refused_in_one_sentence_and_stays(backup) -> None:
    with servers.cluster(servers.quorate(), 1) as cluster:
        (node,) = cluster.nodes
        restore(cluster, backup)
        os.truncate(node.data_dir / "member/snap/db", 9000)
        node.start()
        node.wait_ended()
        assert node.log_tail().splitlines()[-1].startswith("quorate: cannot take over")
        assert 9000 == (node.data_dir / "member/snap/db").stat().st_size
