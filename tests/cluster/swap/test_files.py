"""A conversion and its reversal survive a kill at each step, and a refusal changes nothing."""

import os
import shutil
import threading
from contextlib import contextmanager
from dataclasses import replace

import pytest

from harness.callers.rpc import calling
from harness.nodes.cluster import page
from harness.programs import reference
from quorate.node.launcher.etcd_data import is_etcds_database, needs_conversion
from quorate.node.places import SEGMENT_VARIABLE
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2 as rpc
from quorate.swap import etcd_member, undo
from quorate.swap.__main__ import attempt
from tests.cluster.swap.etcds import VERSIONS, of_etcd


@pytest.fixture(scope="module")
def stopped(tmp_path_factory):
    """The files of an etcd with a snapshot, without the space that it reserves."""
    directory = tmp_path_factory.mktemp("etcd") / "data"
    with of_etcd("3.5", 1, "--snapshot-count=5") as cluster:
        for _ in range(12):
            cluster.nodes[0].wait_ready()
        cluster.stop()
        shutil.copytree(cluster.nodes[0].data_dir, directory, ignore=shutil.ignore_patterns("*.tmp"))
    (log,) = directory.glob("member/wal/*.wal")
    os.truncate(log, 1 << 16)
    return directory


@pytest.fixture
def config(stopped, tmp_path, monkeypatch):
    monkeypatch.setenv(SEGMENT_VARIABLE, str(1 << 18))
    return Config(data_dir=str(shutil.copytree(stopped, tmp_path / "data")))


def files(config):
    found = [path for path in config.member_path.rglob("*") if path.is_file()]
    return {str(path.relative_to(config.member_path)): path.read_bytes() for path in found}


@contextmanager
def kills(config, tmp_path):
    """Copies of the data directory, as a kill before each change of a name would leave it."""
    copies, is_copying = [], False

    def copying(change):
        def changed(*arguments, **keywords):
            nonlocal is_copying
            if not is_copying and threading.current_thread() is caller:
                is_copying = True
                spare = shutil.ignore_patterns("spare*")  # another thread writes it
                copy = shutil.copytree(config.data_dir, tmp_path / str(len(copies)), ignore=spare)
                copies.append(Config(data_dir=str(copy)))
                is_copying = False
            return change(*arguments, **keywords)

        return changed

    caller = threading.current_thread()
    with pytest.MonkeyPatch.context() as patch:
        for name in ("rename", "unlink", "mkdir", "rmdir", "link"):
            patch.setattr(os, name, copying(getattr(os, name)))
        yield copies
    assert len(copies) > 10


def test_a_conversion_that_is_killed_at_any_step_is_completed(config, tmp_path):
    original = files(config)
    with kills(config, tmp_path) as copies:
        assert "" == attempt(config)
    for copy in copies:
        if is_etcds_database(copy.database_path):
            assert original.items() <= files(copy).items()
        assert needs_conversion(copy)
        assert "" == attempt(copy)
        assert not needs_conversion(copy)
        undo.revert(copy)  # compares the log with that of the conversion
        assert original == files(copy)


def test_data_that_would_fill_the_quota_is_refused(config):
    original = files(config)
    assert "give all members --quota-backend-bytes=" in attempt(replace(config, quota_backend_bytes=10_000))
    assert original == files(config)


@VERSIONS
@pytest.mark.parametrize("later_writes", [0, 12], ids=["in the log", "in the snapshot"])
def test_the_present_names_and_urls_of_the_members_are_kept(version, later_writes):
    with of_etcd(version, 1, *["--snapshot-count=5"] * bool(later_writes)) as cluster:
        (node,) = cluster.nodes
        with calling(node.endpoint) as caller:
            (member,) = caller.unary("Cluster/MemberList", rpc.MemberListRequest()).members
            caller.unary("Cluster/MemberUpdate", rpc.MemberUpdateRequest(ID=member.ID, peerURLs=["http://127.0.0.1:1"]))
        for _ in range(later_writes):
            node.wait_ready()
        cluster.stop()
        (found,) = etcd_member.read(Config(data_dir=str(node.data_dir))).meta.membership.members.values()
    assert (member.name, ("http://127.0.0.1:1",), tuple(member.clientURLs)) == (
        found.name,
        found.peer_urls,
        found.client_urls,
    )


def test_a_reversal_that_is_killed_at_any_step_is_completed(config, tmp_path):
    original = files(config)
    assert "" == attempt(config)
    with kills(config, tmp_path) as copies:
        undo.revert(config)
    for copy in copies:
        if is_etcds_database(copy.database_path):
            assert original == files(copy)
        elif needs_conversion(copy):
            assert "`quorateutl unswap` was interrupted: run it again" == attempt(copy)
        else:
            assert copy.database_path.with_name("etcd-original").exists()
        undo.revert(copy)
        assert original == files(copy)


def test_a_damaged_log_is_refused(config):
    (log,) = config.wal_path.glob("*.wal")
    log.write_bytes(log.read_bytes().replace(b"ready", b"reedy", 1))
    original = files(config)
    assert attempt(config).startswith("its log is damaged")
    assert original == files(config)


def test_a_full_disk_is_refused(config, monkeypatch):
    def fail(*_):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr("quorate.consensus.members.meta.write_durably", fail)
    original = files(config)
    assert attempt(config).startswith("the disk is too full")
    assert original == files(config)


def test_a_running_etcd_is_refused():
    with of_etcd(reference.GENERATION, 1) as cluster:
        assert attempt(Config(data_dir=str(cluster.nodes[0].data_dir))).startswith("an etcd is running on it")
        cluster.nodes[0].wait_ready()


def test_keys_of_the_v2_api_are_refused_in_the_log_and_in_a_snapshot():
    with of_etcd("3.5", 1, "--enable-v2", "--snapshot-count=20") as cluster:
        (node,) = cluster.nodes
        assert 201 == page(node, "/v2/keys/queue", "")[0]
        for _ in range(2):
            node.stop()
            assert attempt(Config(data_dir=str(node.data_dir))).startswith("it has keys of the v2 API")
            node.start()
            for _ in range(50):
                node.wait_ready()


def test_an_unapplied_change_of_members_is_refused(tmp_path):
    with of_etcd(reference.GENERATION, 1) as cluster:
        (node,) = cluster.nodes
        config = Config(data_dir=str(node.data_dir))
        node.stop()
        shutil.copy(config.database_path, tmp_path / "db")
        cluster.start()
        with calling(node.endpoint) as caller:
            update = rpc.MemberUpdateRequest(ID=node.status()["member_id"], peerURLs=[node.peer_url])
            caller.unary("Cluster/MemberUpdate", update)
        node.kill()
        shutil.copy(tmp_path / "db", config.database_path)
        assert attempt(config).startswith("a change of members is pending")
