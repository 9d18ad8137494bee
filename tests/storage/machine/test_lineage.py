"""The database keeps the name of its cluster through everything that rewrites it, and a restore replaces the name."""

from pathlib import Path
from struct import pack

from quorate.storage.backup import restoration
from quorate.storage.db import snapshot
from quorate.storage.machine.lessor import RENEWALS_KEPT
from quorate.wire.lineage import NO_ENTRY, Lineage, checksum_of
from quorate.wire.messages import START, AppliedKind, Kind, Op, chunks_of, commands_of
from tests.storage.member import Member
from tests.storage.ring import CLUSTER_ID, MEMBER_ID, Ring, put


def test_the_lineage_survives_rewritten_renewals_snapshots_and_defragmentation(tmp_path: Path) -> None:
    member = Member(tmp_path / "db")
    assert Lineage() == member.state.lineage.current
    member.grant(1, 60)
    member.state.lineage.note(CLUSTER_ID, 1, b"entry", AppliedKind.BATCH)
    member.state.lineage.note(CLUSTER_ID, 2, b"", AppliedKind.NOOP)
    member.state.commit()
    member.apply(Op.LEASE_RENEW, pack("<q", 1) * 2 * RENEWALS_KEPT)
    member.state.commit()
    image = snapshot.create(member.state.database)
    member.close()
    snapshot.install(image.path, member.path)
    snapshot.rebuild(member.path)
    member.open()
    member.close()
    assert Lineage(CLUSTER_ID, 1, checksum_of(b"entry")) == member.state.lineage.current

    restoration.renew(member.path, 3, 1, cluster_id=7)
    member.open()
    member.close()
    assert Lineage(7, 3, NO_ENTRY) == member.state.lineage.current


def restarted(ring: Ring, cluster_id: int) -> None:
    """Start storage again, with a database that was restored for this cluster."""
    ring.stop_storage()
    restoration.renew(ring.directory / "db", ring.index, 1, cluster_id=cluster_id)
    ring.consensus.received.clear()
    ring.start_storage()
    ring.until(lambda: ring.all_have_met() and len(ring.consensus.opened) == 2)


def test_the_first_entry_names_the_cluster(ring: Ring) -> None:
    ring.apply(put(b"a"))
    assert ring.state.lineage.current[:2] == (CLUSTER_ID, 1)


def test_a_restored_member_compares_its_keys_with_the_others(ring: Ring) -> None:
    restarted(ring, CLUSTER_ID)
    ring.start(leader=False)
    (chunk,) = chunks_of(ring.received(ring.consensus, Kind.PROPOSE)[0])
    assert [op for op, _, _ in commands_of(chunk.commands)] == [Op.CORRUPT_CHECK]


def test_storage_applies_nothing_to_the_database_of_another_cluster(ring: Ring) -> None:
    restarted(ring, CLUSTER_ID ^ 1)
    ring.consensus.channel.send(Kind.START, START.pack(CLUSTER_ID, MEMBER_ID, 1, 0))
    ring.entry(put(b"a"))
    ring.consensus.channel.send(Kind.METRICS_READ, bytes(8))
    ring.until(lambda: ring.consensus.of(Kind.METRICS))
    assert ring.state.database.marks.applied_index == 0
