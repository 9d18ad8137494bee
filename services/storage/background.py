"""The work between two turns of the loop, in slices: reads in parts, defragmentation and compaction."""

from __future__ import annotations

from math import inf
from typing import Final

from quorate.storage.answers import Answers
from quorate.storage.commits import Commits
from quorate.storage.db.database import DiskFull
from quorate.storage.db.upkeep import Vacuum
from quorate.storage.machine.state import State
from quorate.storage.mvcc.compaction import Compaction
from quorate.storage.reads.readers import Readers
from quorate.wire import system

BUSY_S: Final = 0.01  # if batches come closer together, there is no idle time between them
# The sync of a checkpoint delays the syncs of the log. A defragmentation causes many, so they are small under load.
BUSY_WAL_BYTES: Final = 512 * 1024
COMPACTION_WAIT_S_MAX: Final = 30.0  # for clients that read long lists slowly


class Background:
    """Chooses the next slice."""

    def __init__(
        self, state: State, commits: Commits, readers: Readers, vacuum: Vacuum, compaction: Compaction, answers: Answers
    ) -> None:
        self._received_at = 0.0  # time of the last batch
        self._pinned_since = inf  # when the compaction began to wait for reads
        self._database = state.database
        self._state = state
        self._commits = commits
        self._readers = readers
        self._vacuum = vacuum
        self._compaction = compaction
        self._answers = answers

    def advance(self, had_input: bool) -> bool:
        """Do a slice of the work that is due. True if more can be done at once."""
        if had_input:
            self._received_at = self._state.now
        commits, readers = self._commits, self._readers
        if self._state.now < commits.again_at:
            readers.continue_flow()
            return False
        is_blocked = self._database.checkpoint_is_running  # a commit would block the loop until the checkpoint ends
        if readers.wants_turn and not (is_blocked and self._database.is_dirty):
            readers.advance(commits.commit)
            return readers.wants_turn
        if is_blocked or self.is_resting:
            return False
        if self._compaction.is_due:  # before a defragmentation, which is to return the space that it frees
            if not self._is_pinned:
                return self._advance_compaction()
            if self._end_slow_lists():
                return False
        if self._vacuum.is_due:
            self._advance_vacuum()
            return True
        return False

    @property
    def is_resting(self) -> bool:
        """Whether batches keep arriving and a slice of the work that is due was just done."""
        if not self._is_busy:
            return False
        return any(work.is_due and work.rest.is_on for work in (self._compaction, self._vacuum))

    @property
    def _is_busy(self) -> bool:
        return self._state.now - self._received_at < BUSY_S

    @property
    def _is_pinned(self) -> bool:
        return any(revision < self._compaction.pinned_by for revision in self._readers.revisions())

    def _end_slow_lists(self) -> bool:
        """End the lists that pin the compaction, if it has waited too long or a call waits for it. True if any ends."""
        self._pinned_since = min(self._pinned_since, self._state.now)
        is_awaited = self._vacuum.is_due or self._answers.awaits_compaction
        is_overdue = self._state.now - self._pinned_since >= COMPACTION_WAIT_S_MAX
        return (is_awaited or is_overdue) and self._readers.give_way(self._compaction.pinned_by)

    def _advance_compaction(self) -> bool:
        compaction, commits = self._compaction, self._commits
        self._pinned_since = inf
        try:
            compaction.advance()
        except DiskFull as finding:
            commits.on_disk_full(finding)
            return False
        commits.hasten()
        if compaction.wants_commit:
            began = system.clock.perf_counter()
            commits.commit()
            compaction.committed(system.clock.perf_counter() - began)
        return compaction.is_due

    def _advance_vacuum(self) -> None:
        if not self._commits.commit():
            return
        try:
            self._vacuum.advance()
        except DiskFull as finding:
            self._commits.on_disk_full(finding)
            return
        if self._is_busy:
            self._database.hasten_checkpoint(BUSY_WAL_BYTES)
        if not self._vacuum.is_due:
            self._answers.defragmented()
