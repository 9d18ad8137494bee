"""The database keeps the name of its cluster through everything that rewrites it, and a restore replaces the name."""

from pathlib import Path
from struct import pack

from quorate.proto import rpc_pb2
from quorate.storage import restoring, snapshot
from quorate.storage.lessor import RENEWALS_KEPT
from quorate.wire.lineage import NO_ENTRY, Lineage, checksum_of
from quorate.wire.messages import EntryKind, Op
from tests.storage.member import CLUSTER_ID, Member


def test_the_lineage_survives_rewritten_renewals_images_and_defragmentation(tmp_path: Path) -> None:
    member = Member(tmp_path / "db")
    assert Lineage() == member.state.lineage.current
    member.apply(Op.LEASE_GRANT, rpc_pb2.LeaseGrantRequest(ID=1, TTL=60))
    member.state.lineage.note(CLUSTER_ID, 1, b"entry", EntryKind.BATCH)
    member.state.lineage.note(CLUSTER_ID, 2, b"", EntryKind.NOOP)
    member.state.commit()
    member.apply(Op.LEASE_RENEW, pack("<q", 1) * 2 * RENEWALS_KEPT)
    member.state.commit()
    image = snapshot.take(member.state.database)
    member.close()
    snapshot.install(image.path, member.path)
    snapshot.rebuild(member.path)
    member.open()
    member.close()
    assert Lineage(CLUSTER_ID, 1, checksum_of(b"entry")) == member.state.lineage.current

    restoring.renew(member.path, 3, 1, cluster_id=7)
    member.open()
    member.close()
    assert Lineage(7, 3, NO_ENTRY) == member.state.lineage.current
