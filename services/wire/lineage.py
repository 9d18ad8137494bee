"""The lineage of a database: the cluster whose entries it has applied. Storage keeps it, and consensus checks it.

The cluster id alone is not enough. As in etcd it is computed from the peer URLs and the token, so a cluster that is
founded or restored again with the same flags has the id of its predecessor. The lineage therefore also has a *witness*:
the index and the checksum of a recent entry with commands. Such an entry contains the random incarnation of the process
that proposed it, so no other cluster has the same one.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import google_crc32c

from quorate.wire.messages import STORAGE_LINEAGE

NO_ENTRY: Final = 1 << 32  # the checksum of no entry: a restored database fits only a log that begins after its index


class Lineage(NamedTuple):
    """All zero for an empty database, and for a database that only versions up to 0.2.0 have written."""

    cluster_id: int = 0
    witness_index: int = 0  # 0 until an entry with commands is applied
    witness_checksum: int = 0

    def is_foreign_to(self, cluster_id: int) -> bool:
        """Whether the database names another cluster than this one."""
        return self.cluster_id not in (0, cluster_id)

    @property
    def is_restored(self) -> bool:
        """Whether the database was restored from a backup and has applied no commands since."""
        return self.witness_checksum == NO_ENTRY

    def pack(self) -> bytes:
        return STORAGE_LINEAGE.pack(*self)

    @classmethod
    def unpack(cls, body: bytes) -> Lineage:
        return cls(*STORAGE_LINEAGE.unpack_from(body))


def checksum_of(payload: bytes) -> int:
    """The checksum of a witness."""
    return int(google_crc32c.value(payload))
