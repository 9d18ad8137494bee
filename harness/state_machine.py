"""A program that applies log entries with the state machine of whichever release Python imports as `quorate`.

    python -P state_machine.py DATABASE CLUSTER_VERSION < entries > states

It reads one payload a line, in hexadecimal. After each entry it prints a line with the replicated state, and at the end
one with the checksum of the stored history. It uses only what all releases have; `harness.nodes.releases.states` runs
it.
"""

from __future__ import annotations

import sys
import zlib
from pathlib import Path
from typing import Final

from quorate.wire.messages import chunks_of

try:
    from quorate.storage.db import schema
    from quorate.storage.machine.apply import Applier
    from quorate.storage.machine.state import State
except ModuleNotFoundError:  # versions up to 0.2.0
    from quorate.storage import schema
    from quorate.storage.apply import Applier
    from quorate.storage.headers import Headers
    from quorate.storage.state import State

REOPEN_ENTRIES: Final = 500  # so that the comparison includes what a release stores and loads


def main(database: Path, cluster_version: str) -> None:
    """Apply the entries of the standard input."""
    payloads = [bytes.fromhex(line) for line in sys.stdin]
    for first in range(0, len(payloads), REOPEN_ENTRIES):
        state = State(database, 2, 300_000, 0.0)
        for statement in getattr(schema, "RAISE", ()):
            state.database.later(statement)
        state.commit()
        applier = Applier(state) if hasattr(state, "headers") else Applier(state, Headers(), None)
        if hasattr(applier, "follow_cluster_version"):
            applier.follow_cluster_version(cluster_version)
        for index, payload in enumerate(payloads[first : first + REOPEN_ENTRIES], first + 1):
            applier.index = index  # later versions derive it
            for chunk in chunks_of(payload):
                applier.chunk(chunk)
            state.database.marks.applied_index = index
            state.commit()
            print(described(state))
        print("history", checksum(state, "history"))
        state.close()


def described(state: State) -> str:
    """Everything that has to be equal on all members, apart from the content of the history."""
    leases = sorted(
        (lease.lease_id, lease.granted_ttl, lease.remaining_ttl, lease.renewed_index, sorted(lease.keys))
        for lease in state.lessor.leases.values()
    )
    store = state.store
    tables = [checksum(state, table) for table in ("auth", "alarm", "v2_node", "moment")]
    return f"revision {store.revision} compacted {store.compact_revision} leases {leases} tables {tables}"


def checksum(state: State, table: str) -> int:
    """The checksum of all rows of a table; 0 if there are none, or if this release has no such table."""
    execute = state.database.connection.execute
    if not execute("SELECT 1 FROM sqlite_schema WHERE name = ?", (table,)).fetchone():
        return 0
    return zlib.crc32("".join(map(repr, execute(f"SELECT * FROM {table}"))).encode())


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
