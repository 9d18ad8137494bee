"""Decides when rows are written.

The log holds every change, and a read in a thread commits first. So a few changes can wait for a second, and a quiet
member writes one transaction for all of them. A commit is *urgent* if the transaction would grow long, or if something
depends on the file. It then follows at the next pause of the loop, or after a short time at the latest.

Then a checkpoint takes the WAL into the database, so that the log can be truncated up to that point. A running
checkpoint ends sooner, and covers the whole WAL, if nothing is added meanwhile. So commits wait for it as long as
memory allows.

A full disk affects only this member. It refuses requests that need disk space and continues to apply what the cluster
has committed; the rows stay in memory. When there are too many, the member lags: it reports no progress to consensus,
which then sends no further entries. The NOSPACE alarm, which binds all members, is only for the quota.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from quorate.node.logs import Log
from quorate.node.problem_log import ProblemLog
from quorate.storage.db.database import PENDING_BYTES_MAX, DiskFull
from quorate.storage.machine.state import State
from quorate.storage.reports import EventPublisher

COMMIT_ROWS: Final = 500  # number of rows that justifies a transaction: one to two milliseconds of writing
COMMIT_S: Final = 1.0  # a commit that is not urgent follows in the first turn after this time
URGENT_S_MAX: Final = 0.05  # the longest delay of an urgent one
URGENT_COMMANDS: Final = 100  # applied since the last commit; leases, users and the v2 API have rows of their own
URGENT_BYTES: Final = 1 << 20  # of pending rows
URGENT_LEFT_BYTES: Final = 16 << 20  # under the quota; only a commit shows how much space the rows take
DISK_FULL_S: Final = 1.0
CHECKPOINT_S: Final = 30.0  # so that the log of an idle member can be truncated, too


class Commits:
    """Writes the pending rows. `refuse` rejects the waiting requests that need disk space when there is none."""

    def __init__(
        self, state: State, publisher: EventPublisher, refuse: Callable[[], None], log: Log, *, is_backed_up: bool
    ) -> None:
        """The backup process dates a change by its appearance in the file. With it, each commit is urgent."""
        self.commands = 0  # applied since the last commit
        self.dirty_since = 0.0  # when the oldest pending row was noted; 0 if there is none
        self.again_at = 0.0  # earliest time of the next attempt after the disk was full
        self._is_backed_up = is_backed_up
        self._is_hastened = False
        self._state = state
        self._publisher = publisher
        self._refuse = refuse
        self._full_disk = ProblemLog(log, "there is room for the database again")
        self._checkpointed = state.now

    @property
    def is_swamped(self) -> bool:
        """The disk is full and memory holds the maximum of rows: stop receiving entries."""
        return self._state.space.disk_is_full and self._state.database.pending_bytes > PENDING_BYTES_MAX

    def mark_dirty(self) -> None:
        """There is something to write."""
        self.dirty_since = self.dirty_since or self._state.now

    def hasten(self) -> None:
        """There is something to write, and its commit is urgent."""
        self.mark_dirty()
        self._is_hastened = True

    @property
    def is_urgent(self) -> bool:
        """Whether there is something to write that should not wait for COMMIT_S."""
        state = self._state
        return bool(self.dirty_since) and (
            self._is_backed_up
            or self._is_hastened
            or self.commands >= URGENT_COMMANDS
            or state.database.pending_bytes >= URGENT_BYTES
            or state.space.left_bytes < URGENT_LEFT_BYTES
            or state.space.disk_is_full
        )

    def write_if_due(self, now: float) -> bool:
        """Called once a turn: commit if it is time, then start or finish a checkpoint.

        Returns True if the size of the database or its durable index may have changed.
        """
        database = self._state.database
        commits = database.commits
        if self.dirty_since:
            waited_s = now - self.dirty_since
            if (
                len(database.pending) >= COMMIT_ROWS
                or waited_s > COMMIT_S
                or (waited_s > URGENT_S_MAX and self.is_urgent)
            ):
                self.maybe_commit()
        if self._full_disk.is_active:
            self._full_disk.tick(now)
            if not self.dirty_since and now >= self.again_at:
                self._state.space.on_disk_usable()  # no pending row is left to test the disk: the next change does
        if database.finish_checkpoint():
            self._checkpointed = now
            return True
        if database.checkpoint_is_due or (now - self._checkpointed > CHECKPOINT_S and self._lacks_checkpoint()):
            self._checkpointed = now
            database.start_checkpoint()
        return database.commits != commits

    def maybe_commit(self) -> None:
        """Commit, unless the disk was full a moment ago, or a checkpoint is running and memory suffices."""
        database = self._state.database
        if self._state.now < self.again_at:
            return
        if database.checkpoint_is_running:
            if database.pending_bytes < PENDING_BYTES_MAX:
                return
            database.wait_for_checkpoint()
        self.commit()

    def commit(self) -> bool:
        """Write everything. Returns False if the disk is full; the commit is retried later."""
        try:
            self._state.commit()
        except DiskFull as finding:
            self.on_disk_full(finding)
            return False
        self._publisher.committed()
        if self.dirty_since:
            self._state.space.on_disk_usable()
            if self._full_disk.is_active:
                self._full_disk.report_success(self._state.now)
        self.dirty_since = 0.0
        self.commands = 0
        self._is_hastened = False
        return True

    def on_disk_full(self, finding: DiskFull) -> None:
        """Refuse the waiting requests that need disk space. Applied changes stay in memory and in the log."""
        self._full_disk.report(self._state.now, str(finding))
        self._state.space.on_disk_full()
        self._refuse()
        self.again_at = self._state.now + DISK_FULL_S

    def _lacks_checkpoint(self) -> bool:
        database = self._state.database
        return (
            not database.checkpoint_is_running
            and not database.is_held_still
            and database.durable_index < database.marks.applied_index
            and not self.dirty_since
        )
