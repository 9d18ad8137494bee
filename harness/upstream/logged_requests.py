"""`python -m harness.upstream.logged_requests DATA_DIR...`: the changes in the logs of stopped members, in order.

etcd's robustness checks replay them to judge watches and reads of old revisions. Each line is the name of a field of
etcd's `InternalRaftRequest` and its message in hexadecimal. The command fails if two logs differ at an index.
"""

import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from quorate.consensus.log.wal import Wal
from quorate.consensus.raft.messages import Entry, EntryKind
from quorate.wire.messages import Op, chunks_of, commands_of

FIELDS: Final[dict[int, str]] = {
    Op.PUT: "put",
    Op.DELETE_RANGE: "delete_range",
    Op.TXN: "txn",
    Op.COMPACT: "compaction",
    Op.LEASE_GRANT: "lease_grant",
    Op.LEASE_REVOKE: "lease_revoke",
}


def entries_of(data_directory: Path) -> list[Entry]:
    wal = Wal.recover(data_directory / "member" / "wal", fsync=False)
    try:
        return wal.entries(wal.first_index(), wal.last_index + 1, sys.maxsize)
    finally:
        wal.abandon()


def batches(logs: Iterable[list[Entry]]) -> list[bytes]:
    """The payloads with client commands. A log may begin late or end early, but together they have each index."""
    merged: dict[int, bytes] = {}
    for log in logs:
        for entry in log:
            payload = entry.payload if entry.kind == EntryKind.BATCH else b""
            assert merged.setdefault(entry.index, payload) == payload, f"the logs differ at index {entry.index}"
    return [merged[index] for index in range(1, max(merged) + 1)]


def lines(payload: bytes) -> Iterator[str]:
    for chunk in chunks_of(payload):
        yield from (f"{FIELDS[op]} {body.hex()}" for op, _, body in commands_of(chunk.commands) if op in FIELDS)


if __name__ == "__main__":
    for batch in batches(entries_of(Path(name)) for name in sys.argv[1:]):
        sys.stdout.writelines(f"{line}\n" for line in lines(batch))
