"""`--restore-from-backup` on real nodes: disks are lost, and the members start with their usual flags."""

import shutil
from unittest.mock import Mock

import pytest

from harness.deadlines import wait_until
from harness.nodes.secure import secured_cluster
from quorate.backup import relatives
from quorate.backup.pieces import Header
from quorate.backup.restore.directory import AT_START
from quorate.discovery import restoring
from quorate.discovery.restoring import BUMP
from quorate.node.settings.config import Config
from quorate.testing import Cluster, Node
from tests.cluster.operations.test_continuous_backup import ctl, hash_of, lose, restore, state


def flags(place):
    return f"--backup-to={place}", "--restore-from-backup", "--backup-verify-interval=0", "--backup-interval=500ms"


def shipped(nodes, value):
    with nodes[0].client() as client:
        revision = client.put("k", value).header.revision
    wait_until(lambda: all(state(node).revision >= revision for node in nodes), "the change is shipped")
    return revision


def start(nodes):
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        node.wait_ready()


def read(node):
    with node.client() as client:
        answer = client.get("k")
    return answer.kvs[0].value, answer.header.revision


def test_all_disks_are_lost_twice_and_one_alone_heals(tmp_path):
    with Cluster(3, *flags(tmp_path)) as cluster:
        nodes = cluster.nodes
        for value in (b"first", b"second"):
            revision = shipped(nodes, value)
            for node in nodes:
                lose(node)
            start(nodes)
            assert [(value, revision + BUMP)] * 3 == list(map(read, nodes))
            assert 1 == len(set(map(hash_of, nodes)))
        revision = shipped(nodes, b"third")
        lose(nodes[0])
        start(nodes[:1])
        assert (b"third", revision) == read(nodes[0])
        assert ([""] * 3, 3) == ([state(node).abandoned_history for node in nodes], len(list(tmp_path.glob("v1/*"))))


def test_nothing_is_restored_while_a_member_with_data_may_exist(tmp_path):
    with Cluster(3, *flags(tmp_path)) as cluster:
        *emptied, kept = cluster.nodes
        shipped(cluster.nodes, b"v")
        kept.kill()
        for node in emptied:
            lose(node)
            node.start(wait=False)
        for node in emptied:
            wait_until(lambda node=node: f"may have data: {kept.peer_url}" in node.log, "it waits for the third alone")
        kept.start(wait=False)
        for node in emptied:
            wait_until(lambda node=node: "a member with data runs" in node.log_path.read_text(), "it finds the third")
            assert "restoring the backup" not in node.log_path.read_text()


def test_a_founder_waits_for_the_members_that_joined_it(tmp_path):
    with Node(*flags(tmp_path), name="m1") as founder:
        joiner = Node(f"--join=http://{founder.endpoint}", *flags(tmp_path), name="m2")
        joiner.own_flags = lambda _cluster, own=joiner.own_flags: without_cluster(own([joiner]))
        with joiner:
            wait_until(lambda: "true" not in ctl(founder, "member", "list"), "the joiner votes")
            revision = shipped([founder, joiner], b"v")
            for node in (founder, joiner):
                lose(node)
            founder._flags += (f"--join=http://{joiner.endpoint}",)  # as the manual advises
            founder.start(wait=False)
            wait_until(lambda: f"may have data: {joiner.peer_url}" in founder.log, "it waits for the joiner")
            start([founder, joiner])
            assert [(b"v", revision + BUMP)] * 2 == [read(founder), read(joiner)]


def test_a_member_that_replaced_a_founder_joins_the_restored_ones(tmp_path):
    with Cluster(3, *flags(tmp_path)) as cluster:
        first, _, replaced = nodes = cluster.nodes
        revision = shipped(nodes, b"v")
        for node in nodes:
            lose(node)
        replaced.own_flags = lambda _cluster, own=replaced.own_flags: without_cluster(own(nodes))
        replaced._flags += (f"--join=http://{first.endpoint}", f"--replace={replaced.name}")
        for node in nodes:
            node.start(wait=False)
        for node in nodes:
            node.wait_ready(90)
        assert [(b"v", revision + BUMP)] * 3 == list(map(read, nodes))


@pytest.mark.parametrize("has_join", [False, True])
@pytest.mark.parametrize("has_id", [False, True])
@pytest.mark.parametrize("listed", ["a", "ab", "abc", "c"])
def test_only_a_member_of_the_backup_whose_flags_describe_its_cluster_restores_it(ab, listed, has_id, has_join):
    own = f"http://{listed[-1]}:2380"
    config = Config(
        initial_advertise_peer_urls=[own],
        initial_cluster=",".join(f"{name}=http://{name}:2380" for name in listed),
        join=["http://a:2379"] * has_join,
    )
    expected = listed in ("a", "ab") if has_id else listed == "ab" and not has_join
    assert restoring.find(None, config, 7 if has_id else 8).is_founder == expected


@pytest.fixture
def ab(monkeypatch):
    """A backup of the cluster 7, with the members a and b."""
    peers = (("http://a:2380",), ("http://b:2380",))
    head = Mock(Header, history="7-1", peers=peers)
    monkeypatch.setattr(relatives, "relatives", lambda *_: [])
    monkeypatch.setattr(relatives, "current", lambda *_: [relatives.Relative("7-1", "", head)])
    monkeypatch.setattr(restoring, "Restoration", lambda *_: Mock(choose=lambda: (None, Mock(last=Mock(peers=peers)))))


@pytest.mark.parametrize(("change", "sentence"), [("token", "start all members once"), ("place", "is not shared")])
def test_members_that_can_never_agree_end_with_a_sentence(tmp_path, change, sentence):
    with Cluster(2, *flags(tmp_path / "shared")) as cluster:
        first, second = nodes = cluster.nodes
        shipped(nodes, b"v")
        for node in nodes:
            lose(node)
        if change == "token":
            for node in nodes:
                node._flags += ("--initial-cluster-token=other", f"--join=http://{first.endpoint}")
        else:
            second._flags += (f"--backup-to={tmp_path / 'own'}", "--restore-from-backup=false")
            first._flags += (f"--backup-to={tmp_path / 'none'}", "--restore-from-backup=false")
            start(nodes)
            wait_until(lambda: ctl(second, "backup", "now") and state(second).revision, "the second ships")
            for node in nodes:
                lose(node)
            first._flags += flags(tmp_path / "shared")
            second._flags += flags(tmp_path / "own")
        for node in nodes:
            node.start(wait=False)
        wait_until(lambda: any(node.process.poll() == 1 and sentence in node.log for node in nodes), "one ends", 120)


def without_cluster(words):
    pairs = zip(words[::2], words[1::2], strict=True)
    return tuple(word for pair in pairs if not pair[0].startswith("--initial-cluster") for word in pair)


def test_members_restore_under_mutual_tls(tmp_path):
    with secured_cluster(tmp_path, 3, *flags(tmp_path / "place")) as secured:
        nodes = secured.cluster.nodes
        revision = secured.put(nodes[0], b"k", b"v")
        wait_until(lambda: any(state(node).revision >= revision for node in nodes), "the change is shipped")
        for node in nodes:
            lose(node)
        secured.cluster.start()
        assert [b"v"] * 3 == [secured.get(node, b"k") for node in nodes]


@pytest.mark.parametrize("left", ["the draft", "the database"])
def test_an_interrupted_restore_begins_again(tmp_path, left):
    with Node(*flags(tmp_path)) as node:
        revision = shipped([node], b"v")
        lose(node)
        restore(node, tmp_path)
        shutil.rmtree(node.data_dir / "member" / "wal")
        (draft := node.data_dir / AT_START).mkdir()
        if left == "the draft":
            (node.data_dir / "member" / "snap" / "db").rename(draft / "db")
            for path in (node.data_dir / "member" / "snap").iterdir():
                path.unlink()
        node.start()
        assert ((b"v", revision + BUMP), False) == (read(node), draft.exists())


def test_a_left_over_force_is_refused_before_the_restore(tmp_path):
    node = Node(*flags(tmp_path), "--force-new-cluster")
    try:
        assert 1 == node.start(wait=False).process.wait(60)
        assert "drop that flag" in node.log
    finally:
        node.remove()


def test_a_backup_that_cannot_be_restored_ends_the_start_with_its_reason(tmp_path):
    with Node(*flags(tmp_path)) as node:
        shipped([node], b"v")
        lose(node)
        next(tmp_path.rglob("full.db")).write_bytes(b"damaged")
        node.start(wait=False)
        assert 1 == node.process.wait(60)
        assert "quorate: --restore-from-backup: " in node.log
        assert "full.db is damaged" in node.log
