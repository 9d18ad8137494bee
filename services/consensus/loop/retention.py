"""Limits the log: in memory for followers and storage, on disk for members that are far behind.

Segments stay on disk while storage could request them again, while a connected follower still needs them, and after a
snapshot until its receiver has caught up (`snapshots.py`). The log kept for members is limited in bytes. On a full
disk none is kept for them, and they get another snapshot. Before segments are dropped, the membership as of a later
index is made durable, because it can no longer be read from the log.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from quorate.consensus.log.wal import Wal
from quorate.consensus.members.membership import Membership, Meta
from quorate.consensus.members.meta import MetaFiles
from quorate.consensus.raft.core import RaftCore
from quorate.consensus.raft.messages import SnapshotMeta
from quorate.node.disk.space import is_full

CACHE_BYTES_MAX: Final = 16 * 1024 * 1024  # entries kept in memory for a follower or a storage that lags
LAG_BYTES_MAX: Final = 256 * 1024 * 1024  # backlog of storage at which proposals are refused
LOG_BYTES_KEPT: Final = 64 * 1024 * 1024  # before storage's position, for slow followers
LOG_BYTES_MAX: Final = 512 * 1024 * 1024  # of the log, while connected followers need it
PINNED_BYTES_MAX: Final = 1024 * 1024 * 1024  # of the log, while receivers of a snapshot need it
CHECK_S: Final = 1.0  # between two checks of the disk


class Retention:
    """Drops old entries from memory and old segments from disk."""

    def __init__(
        self,
        core: RaftCore,
        wal: Wal,
        meta: Meta,
        files: MetaFiles,
        catchup_entries: int,
        held_index: Callable[[], int | None],
    ) -> None:
        """`held_index` returns the index after which members with a snapshot need the log."""
        self.meta = meta
        self._core = core
        self._wal = wal
        self._files = files
        self._catchup_entries = catchup_entries
        self._held_index = held_index
        self._written: deque[tuple[int, int]] = deque()  # (last index, bytes written so far), one pair a tick
        self._checked_at = 0.0

    def trim_cache(self, applied_index: int) -> None:
        """Drop the entries from memory that storage and all followers have, and the oldest if there are too many.

        Called once a tick. The entries can be read back from disk.
        """
        self._core.compact(min([applied_index, *(member.match_index for member in self._core.progress().values())]))
        written = self._written
        total = self._wal.written_bytes
        if not written or written[-1][1] != total:
            written.append((self._core.stable_index, total))
        while len(written) > 1 and total - written[1][1] > CACHE_BYTES_MAX:
            written.popleft()
        if total - written[0][1] > CACHE_BYTES_MAX:
            self._core.compact(written[0][0])

    def lags(self, applied_index: int) -> bool:
        """True while storage's backlog is so large that new proposals must be refused."""
        wal = self._wal
        return wal.bytes > LAG_BYTES_MAX and wal.bytes_between(applied_index, self._core.commit_index) > LAG_BYTES_MAX

    def drop_segments(self, now: float, durable_index: int, membership: Membership, seen_index: int) -> None:
        """Drop segments that are not needed any more.

        Storage never requests entries up to `durable_index` again. `membership` is as of `seen_index`.
        """
        floor = min(durable_index, seen_index)
        if now - self._checked_at < CHECK_S or not self._wal.can_drop(floor):
            return
        self._checked_at = now
        index = self._droppable(floor)
        if not self._wal.can_drop(index):
            return
        meta = replace(self.meta, membership=replace(membership, index=seen_index))
        try:
            self._files.write(meta)
        except OSError as error:
            if is_full(error):
                return  # try again at the next check
            raise
        self.meta = meta
        self._core.compact(index)
        self._wal.compact(index)

    def _droppable(self, floor: int) -> int:
        wal = self._wal
        index = max(floor - self._catchup_entries, wal.index_behind(floor, LOG_BYTES_KEPT))
        if wal.no_space_error is not None:
            return index
        if wal.bytes < LOG_BYTES_MAX:
            for progress in self._core.progress().values():
                if progress.is_active:
                    index = min(index, progress.match_index)
        held = self._held_index() if wal.bytes < PINNED_BYTES_MAX else None
        return index if held is None else min(index, held)

    def restart_at(self, snapshot: SnapshotMeta, membership: Membership) -> None:
        """Record a snapshot that replaces the log. It must be durable before the log is emptied."""
        self.meta = Meta(self.meta.member_id, membership, snapshot.index, snapshot.term)
        self._files.write(self.meta)
        self._written.clear()
