"""Logs on disk with numbered entries."""

from pathlib import Path

from quorate.consensus.log.wal import Wal
from quorate.consensus.raft.messages import Entry, EntryKind, HardState

SEGMENT_BYTES = 128 * 1024
BATCH = int(EntryKind.BATCH)


def create(directory: Path) -> Wal:
    return Wal.create(directory, 7, 9, SEGMENT_BYTES, fsync=False)


def recover(directory: Path) -> Wal:
    return Wal.recover(directory, SEGMENT_BYTES, fsync=False, keep_kinds=frozenset({int(EntryKind.CONF)}))


def entries(first: int, last: int, term: int = 1, size: int = 20) -> list[Entry]:
    return [Entry(i, term, BATCH, b"%d/%d:" % (i, term) + b"x" * size) for i in range(first, last + 1)]


def fill(wal: Wal, last: int = 99) -> None:
    """Append large entries one by one. A segment holds about fifteen."""
    for index in range(1, last + 1):
        wal.append(entries(index, index, size=8000), HardState(1, 9, 0))
