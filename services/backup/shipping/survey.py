"""What the target holds of this member's history, as of the last look. The member's report is made from it.

A piece counts as restorable only while a full backup leads to it. Each look sees that the newest piece is there, every
fifth interval the full backup is checked, and an *audit* lists all pieces between the two.
"""

from __future__ import annotations

from contextlib import suppress
from math import inf
from typing import Any, Final

from quorate.backup.archive import Archive, BadBackupFile, BaseBackup, Verdict
from quorate.backup.pieces import Header
from quorate.node.backup_state import BackupState

IDLE_INTERVALS: Final = 5  # between two pieces of an idle cluster: they show that the backup reaches up to their time
AUDIT_INTERVALS: Final = 30
AUDITED_PIECES_S: Final = 100  # a long segment is audited less often: listing it costs requests


class TargetSurvey:
    """For one thread; others may read the attributes. Methods raise OSError and KeyMissing."""

    def __init__(self, archive: Archive, state: BackupState, interval_s: float, clock: Any) -> None:
        self.head: Header | None = None  # the newest piece
        self.base: BaseBackup | None = None  # the full backup that leads to it
        self.restorable_index = 0
        self.verdict = Verdict()
        self.moved_at: float = clock.monotonic()  # when the head last changed
        self.looked_at = -inf
        self._archive = archive
        self._state = state
        self._interval_s = interval_s
        self._clock = clock
        self._checked_at = self._audited_at = -inf
        self._stored_verdict = Verdict()
        self._sizes = "", 0  # a segment, and the first size that its full backup had

    def record(self, head: Header | None) -> None:
        """Adopt the newest piece that was just found or stored."""
        now, state, before = self._clock.monotonic(), self._state, self.head
        if head is None:
            self.base = None
        else:
            audit_s = AUDIT_INTERVALS * self._interval_s + head.number / AUDITED_PIECES_S
            is_audited = before is not None and before.segment == head.segment and now - self._audited_at < audit_s
            if now - self._checked_at >= IDLE_INTERVALS * self._interval_s or not is_audited:
                is_audited = is_audited and self.base is not None and self._archive.has_base(self.base)
                self._read_verdict(head)
                self._checked_at = now
            if not is_audited or self.base is None:
                self.base, self._audited_at = self._audit(head), now
                state.abandoned_history, state.abandoned_revision = self._abandoned(head)
            state.has_lost_files = head.has_lost_files
        if head != before:
            self.head, self.moved_at = head, now
        self.looked_at = now
        restorable = head.position if head is not None and self.base is not None else None
        self.restorable_index, state.revision = restorable[:2] if restorable else (0, 0)
        state.shipper = head.member if head else ""

    def audit_soon(self) -> None:
        self._audited_at = self.looked_at = -inf

    def note_verdict(self, verdict: Verdict) -> None:
        self.verdict = verdict
        self._state.verified_at, self._state.verification_problem = verdict.time_ms / 1000, verdict.problem

    def _read_verdict(self, head: Header) -> None:
        """The file has the verdict that was written last. Times do not order them."""
        if (stored := self._archive.verdict(head.history)) != self._stored_verdict:
            self._stored_verdict = stored
            self.note_verdict(stored)

    def _audit(self, head: Header) -> BaseBackup | None:
        """A full backup whose size has changed is damaged."""
        if (base := self._archive.base(head)) is not None and self._sizes[0] != base.header.segment:
            self._sizes = base.header.segment, base.size_bytes
        return base if base is not None and base.size_bytes == self._sizes[1] else None

    def _abandoned(self, head: Header) -> tuple[str, int]:
        """The histories beside which this cluster began without data, and their highest revision. A history that has
        grown since is another cluster's.
        """
        revisions: dict[str, int] = {}
        for end in head.predecessors if head.began_empty else ():
            with suppress(BadBackupFile):
                other = self._archive.head(end.partition("/")[0])
                if other is not None and other.name == end and other.position.revision > 1:
                    revisions[other.history] = other.position.revision
        return " and ".join(sorted(revisions)), max(revisions.values(), default=0)
