"""A disk loses acknowledged data. Its member detects this, does not vote on the lost entries, and recovers."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from contextlib import contextmanager

import grpc
import pytest

from harness.deadlines import wait_until
from harness.nodes.calls import ask, get, put
from harness.nodes.cluster import page, quorate_cluster
from harness.nodes.servers import Node
from quorate.consensus.recovery.lost_log import PROBLEM
from quorate.proto import rpc_pb2
from tests.cluster.disks.healing import RECOVERIES, everything_is_there, heals, voters, wal_of
from tests.cluster.writing import writing

VALUE = b"v" * 1500


@contextmanager
def lying_disk(node: Node) -> Iterator[None]:
    """Writes of this block reach the log file, but are lost when the node is killed at the end and restarted."""
    segment = max(wal_of(node).glob("*.wal"))
    before = segment.read_bytes()
    yield
    node.kill()
    segment.write_bytes(before)


def spoil_last_batch(node: Node) -> None:
    """Overwrite 512 octets within the last batch. Recovery treats it as a torn write."""
    segment = max(wal_of(node).glob("*.wal"))
    data = bytearray(segment.read_bytes())
    place = data.rfind(VALUE[:1000])
    data[place : place + 512] = bytes(octet ^ 0xA5 for octet in data[place : place + 512])
    segment.write_bytes(data)


def errors_of(node: Node) -> list[str]:
    """The errors in the member's status, over HTTP because it may not have joined. Empty while it does not answer."""
    code, text = page(node, "/v3/maintenance/status", "{}")
    return list(json.loads(text).get("errors", [])) if code == 200 else []


def test_a_member_whose_disk_lost_acknowledged_writes_heals_and_votes() -> None:
    with quorate_cluster(3) as cluster:
        leader, victim, third = cluster.leader_first()
        before = voters(cluster)
        put(leader, b"before", b"1")
        with writing(cluster) as writer:
            with lying_disk(victim):
                writer.wait_for(50)
            victim.start()
            heals(cluster, victim)
            wait_until(lambda: victim.metric(RECOVERIES % "log") == 1, "the member has recovered")
        assert len(voters(cluster).keys() - before.keys()) == 1
        assert "lost entries: " in victim.log_path.read_text()
        everything_is_there(cluster, writer)
        third.kill()
        put(leader, b"after", b"1")  # two of three are a majority again


def test_damage_to_an_acknowledged_last_batch_is_detected() -> None:
    """Recovery treats the batch as a torn write, unless the log was idle long enough to be marked as complete."""
    with quorate_cluster(3) as cluster:
        leader, victim, _ = cluster.leader_first()
        for number in range(5):
            put(leader, b"k%d" % number, VALUE)
        wait_until(lambda: get(victim, b"k4", serializable=True) == VALUE, "the member has the last write")
        victim.kill()
        spoil_last_batch(victim)
        victim.start()
        heals(cluster, victim)
        victim.wait_logged("recovered from the others")


def test_without_a_majority_a_healing_member_reports_the_reason() -> None:
    with quorate_cluster(3) as cluster:
        leader, victim, third = cluster.leader_first()
        with lying_disk(victim):
            for number in range(5):
                put(leader, b"k%d" % number, VALUE)
            wait_until(lambda: get(victim, b"k4", serializable=True) == VALUE, "the member has the last write")
        victim.start()
        victim.wait_logged("starting again to recover")
        third.kill()
        victim.wait_logged("waiting for the others")
        wait_until(lambda: PROBLEM in errors_of(victim), "its status says why")
        wait_until(lambda: victim.metric("quorate_recovering") == 1, "its metrics say so, too")
        third.start()
        heals(cluster, victim)
        wait_until(lambda: PROBLEM not in errors_of(victim), "its status has no error")


def test_a_log_older_than_its_database_elects_no_outdated_leader() -> None:
    """The log's disk returns to its state before the writes, and the only other running member was away meanwhile."""
    with quorate_cluster(3) as cluster:
        leader, victim, third = cluster.leader_first()
        third.kill()
        old = victim.directory / "old log"
        shutil.copytree(wal_of(victim), old, ignore=shutil.ignore_patterns("spare*"))
        for number in range(6):
            put(leader, b"k%d" % number, b"acknowledged")
        wait_until(lambda: get(victim, b"k5", serializable=True) is not None, "the member has the last write")
        leader.kill()
        victim.stop()  # its database is complete
        shutil.rmtree(wal_of(victim))
        old.rename(wal_of(victim))
        third.start()
        victim.start()
        victim.wait_logged("storage has applied entry")
        wait_until(lambda: PROBLEM in errors_of(victim), "its status says why it does not vote")
        leader.start()
        heals(cluster, victim)
        for node in cluster.nodes:
            assert [get(node, b"k%d" % number) for number in range(6)] == [b"acknowledged"] * 6


def test_a_database_of_another_history_is_replaced() -> None:
    """One member continues alone. Another one returns with an empty log and the database of the old cluster."""
    with quorate_cluster(3) as cluster:
        leader, alone, stray = cluster.leader_first()
        put(leader, b"both", b"1")
        wait_until(lambda: get(alone, b"both", serializable=True) is not None, "the member has the write")
        alone.kill()
        for number in range(60):
            put(leader, b"old%d" % number, b"1")
        for node in (leader, stray):
            node.stop()
        flags = alone.flags
        alone.flags = (*flags, "--force-new-cluster")
        alone.start_and_wait()
        alone.stop()
        alone.flags = flags
        alone.start_and_wait()
        for number in range(5):
            put(alone, b"new%d" % number, b"1")
        ask(alone, "Cluster/MemberAdd", rpc_pb2.MemberAddRequest(peerURLs=[stray.peer_url]))
        shutil.rmtree(wal_of(stray))
        place = stray.flags.index("--initial-cluster") + 1
        both = f"{alone.name}={alone.peer_url},{stray.name}={stray.peer_url}"
        stray.flags = (*stray.flags[:place], both, *stray.flags[place + 1 :], "--initial-cluster-state", "existing")
        stray.start_and_wait()
        assert get(stray, b"new4") == b"1"
        assert get(stray, b"old0") is None
        assert "is of another history than the log" in stray.log_path.read_text()


def test_a_founder_with_an_emptied_disk_elects_no_outdated_leader() -> None:
    """All members are stopped, one disk is replaced by an empty one, and the member with all data starts last."""
    with quorate_cluster(3) as cluster:
        knows, emptied, away = cluster.nodes
        put(knows, b"before", b"1")
        wait_until(lambda: get(away, b"before", serializable=True) is not None, "all members have the write")
        away.stop()
        for number in range(3):
            put(knows, b"k%d" % number, b"acknowledged")
        knows.kill()
        emptied.kill()
        shutil.rmtree(emptied.data_dir)
        emptied.start()
        wait_until(lambda: any(wal_of(emptied).glob("*.wal")), "it founds the cluster again")
        away.start()
        emptied.wait_logged("was started before")
        knows.start()
        heals(cluster, emptied)
        for node in cluster.nodes:
            assert [get(node, b"k%d" % number) for number in range(3)] == [b"acknowledged"] * 3


def test_members_with_two_histories_stop_with_an_error() -> None:
    """Two of three disks are emptied, and their members form a new cluster. The third member returns with its data."""
    with quorate_cluster(3) as cluster:
        old, *emptied = cluster.nodes
        for number in range(30):
            put(old, b"k%d" % number, b"1")
        cluster.kill()
        for node in emptied:
            shutil.rmtree(node.data_dir)
            node.start()
        for node in emptied:
            node.wait_ready()
        old.start()
        wait_until(lambda: any("different histories" in each for each in errors_of(old)), "the old member says so")
        wait_until(lambda: any("CORRUPT" in each for each in errors_of(emptied[0])), "the others have the alarm")
        with pytest.raises(grpc.RpcError, match="corrupt cluster"):
            put(old, b"refused", b"1")
