"""Stores the lineage of the database (`wire.lineage`) in the transactions that apply the entries.

Earlier versions take a further table or column for damage, and they have to open this database after a rollback. So the
lineage is row 0 of the table `renewal`, written as three renewals of no leases. Earlier versions load that without
effect. They keep the row or delete it, and their restore deletes it. A row that they kept is still true.
"""

from __future__ import annotations

import sqlite3
from typing import Any, Final

from quorate.storage.db.database import Database
from quorate.storage.db.schema import checksummed, verified
from quorate.storage.machine.lessor import RENEWED
from quorate.wire.lineage import Lineage, checksum_of
from quorate.wire.messages import AppliedKind

ROW_ID: Final = 0  # SQLite numbers the other rows from 1
WRITE: Final = "INSERT OR REPLACE INTO renewal VALUES (?, ?, ?)"
WITNESS_ENTRIES: Final = 64  # between two witnesses: a witness costs a page, and the log has to have it still


def row_of(lineage: Lineage) -> tuple[Any, ...]:
    """The parameters of WRITE."""
    return ROW_ID, *checksummed((b"".join(RENEWED.pack(number, 0) for number in lineage),))


def stored(connection: sqlite3.Connection) -> Lineage:
    for (record,) in verified(connection.execute("SELECT leases, crc FROM renewal WHERE id = ?", (ROW_ID,))):
        return Lineage(*(number for number, _ in RENEWED.iter_unpack(record)))
    return Lineage()


class StoredLineage:
    """`current` includes the entries that are applied and not committed to the database yet."""

    def __init__(self, database: Database) -> None:
        self.current = stored(database.connection)
        self.due_index = 0  # call `note` for the entries from this one on
        self._database = database

    def note(self, cluster_id: int, index: int, payload: bytes, kind: int) -> None:
        """Record that an entry of this cluster is being applied."""
        lineage = self.current._replace(cluster_id=cluster_id)
        if kind == AppliedKind.BATCH:
            lineage = Lineage(cluster_id, index, checksum_of(payload))
            self.due_index = index + WITNESS_ENTRIES
        if lineage != self.current:
            self.current = lineage
            self._database.later(WRITE, *row_of(lineage))
