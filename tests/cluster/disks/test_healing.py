"""Damaged files on one of three members: the member detects the damage, restores its data from the others, and votes
again.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from harness.deadlines import wait_until
from harness.nodes.calls import ask
from harness.nodes.servers import Cluster, Node
from quorate.consensus.recovery.replacement import NotGranted, ReplacementClaim, claim_sender
from quorate.proto import rpc_pb2
from tests.cluster.catching_up import VALUE, forgetful_cluster, same_everywhere, write_much
from tests.cluster.disks.disks import scribble
from tests.cluster.disks.healing import HEALS_WITHIN_S, RECOVERIES, everything_is_there, heals, voters, wal_of
from tests.cluster.writing import Writer, writing


@pytest.fixture(scope="module")
def whole() -> Iterator[Cluster]:
    """Three members with few log entries, in small files, under writes."""
    with forgetful_cluster() as cluster:
        write_much(cluster.leader(), 8_000)
        yield cluster


def damaged_log(node: Node) -> None:
    """Damage the middle of the log, as damage at the end looks like a torn write. Overwrite more octets than lie
    between records.
    """
    start = 4096 + 300
    written = (path for path in wal_of(node).glob("*.wal") if len(path.read_bytes().rstrip(b"\0")) > start + 8192)
    scribble(max(written), start, 32)


def lost_membership(node: Node) -> None:
    for path in wal_of(node).glob("meta.*"):
        scribble(path, 100, 1)


def damaged_and_healed(cluster: Cluster, victim: Node, damage: Callable[[Node], None], what: str) -> Writer:
    """Damage the files of a stopped member and wait until it has recovered. Returns the writes made meanwhile."""
    victim.stop()
    damage(victim)
    with writing(cluster) as writer:
        writer.wait_for(50)
        victim.start()
        heals(cluster, victim)
        wait_until(lambda: victim.metric(RECOVERIES % what) == 1, "the member has recovered", HEALS_WITHIN_S)
    same_everywhere(cluster)
    return writer


LOG_DAMAGES = [damaged_log, lost_membership]


@pytest.mark.parametrize("damage", LOG_DAMAGES)
def test_a_member_with_a_damaged_log_returns_with_a_new_id_and_votes(
    whole: Cluster, damage: Callable[[Node], None]
) -> None:
    victim = whole.follower()
    before = voters(whole)
    writer = damaged_and_healed(whole, victim, damage, "log")
    after = voters(whole)
    assert len(after.keys() - before.keys()) == 1
    assert list((wal_of(victim) / "quarantine").iterdir())
    assert "recovered from the others" in victim.log_path.read_text()
    everything_is_there(whole, writer)


def test_a_member_that_missed_the_answer_with_its_new_id_votes_again(whole: Cluster) -> None:
    leader, victim, _ = whole.leader_first()
    lost_id = victim.status()["member_id"]
    cluster_id = ask(leader, "Cluster/MemberList", rpc_pb2.MemberListRequest()).header.cluster_id
    victim.stop()
    damaged_log(victim)
    claim = ReplacementClaim(cluster_id, lost_id, (victim.peer_url,))
    wait_until(lambda: is_granted(leader, claim), "the leader gives it a new id", HEALS_WITHIN_S)
    victim.start()
    heals(whole, victim)


def is_granted(leader: Node, claim: ReplacementClaim) -> bool:
    try:
        return claim_sender(ssl.create_default_context)(leader.peer_url, claim).votes
    except NotGranted:  # it still considers the member active
        return False


def test_a_follower_names_the_leader_to_a_healing_member(whole: Cluster) -> None:
    leader, follower, victim = whole.leader_first()
    claim = ReplacementClaim(0, victim.status()["member_id"], (victim.peer_url,))
    with pytest.raises(NotGranted) as refused:
        claim_sender(ssl.create_default_context)(follower.peer_url, claim)
    assert refused.value.leader_urls == (leader.peer_url,)


def database_of(node: Node) -> Path:
    return node.data_dir / "member" / "snap" / "db"


def damaged_pages(node: Node) -> None:
    for page in range(1, database_of(node).stat().st_size // 4096, 7):
        scribble(database_of(node), page * 4096, 256)


def damaged_value(node: Node) -> None:
    """Flip one bit of one value in the middle of the file."""
    path = database_of(node)
    data = bytearray(path.read_bytes())
    position = data.index(VALUE, len(data) // 2)
    data[position + 7] ^= 1
    path.write_bytes(data)


@pytest.mark.parametrize("damage", [damaged_pages, damaged_value])
def test_a_member_rebuilds_a_damaged_database_and_keeps_its_id(whole: Cluster, damage: Callable[[Node], None]) -> None:
    victim = whole.follower()
    before = voters(whole)
    writer = damaged_and_healed(whole, victim, damage, "database")
    assert before == voters(whole)
    assert list((database_of(victim).parent / "quarantine").iterdir())
    assert "the database is damaged; it is made anew" in victim.log_path.read_text()
    everything_is_there(whole, writer)
