"""Tracks the remaining space of the log while the disk has no room for another segment.

A batch that does not fit would end the process in the middle of a write. Entries are therefore checked against the free
space in the existing segments before they are accepted.
"""

from __future__ import annotations

from quorate.consensus.log.wal import ENTRY_BYTES, Wal
from quorate.node import logs
from quorate.node.problem_log import ProblemLog

log = logs.named("raft")


class LogSpace:
    """The free space. Read from the log once a tick; accepted entries are subtracted in between."""

    def __init__(self, wal: Wal) -> None:
        self.has_space = True  # False: refuse writes of clients; another member should lead
        self._wal = wal
        self._left_bytes: int | None = None  # None while the disk has room for further segments
        self._was_short = False  # entries were rejected since the disk had room last
        self._full_disk = ProblemLog(log, "there is room for the log again")

    def refresh(self, now: float) -> None:
        """Read the free space from the log."""
        wal = self._wal
        has_space = wal.has_space()
        reason = wal.no_space_error
        self._left_bytes = None if reason is None else wal.free_bytes
        self._was_short = self._was_short and reason is not None
        self.has_space = has_space and not self._was_short
        if not self.has_space:
            self._full_disk.report(
                now,
                "no room for a further log segment; writes are refused",
                directory=str(wal.directory),
                error=reason.strerror if reason is not None else None,
            )
        elif self._full_disk.is_active:
            self._full_disk.report_success(now)

    @property
    def is_tight(self) -> bool:
        """True if the disk has no room for another segment."""
        return self._left_bytes is not None

    def reserve(self, size: int) -> bool:
        """True if entries of `size` bytes fit. Their size is subtracted at once.

        Otherwise `has_space` is false from the next `refresh` on. A leader then hands over, and large requests need not
        wait for it.
        """
        if self._left_bytes is None:
            return True
        if not self.has_space or size > self._left_bytes:
            self._was_short = True
            return False
        self._left_bytes -= size
        return True

    def written(self) -> None:
        """The accepted entries were written: read the free space again. Small segments fill up faster than a tick."""
        if self._left_bytes is not None or self._wal.no_space_error is not None:
            self._left_bytes = self._wal.free_bytes

    @property
    def fits_leader_entry(self) -> bool:
        """True if a leader's first entry fits."""
        return self._left_bytes is None or self._left_bytes >= ENTRY_BYTES
