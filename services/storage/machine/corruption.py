"""Checks whether all members hold the same data. The check goes through the log, so that all hash the same state.

The leader proposes a check. Each member that applies it hashes its history as of that entry, on a reader thread, and
proposes the hash as a report. The leader compares the reports; so does a member that verifies itself after a start.
Members that differ from the majority are corrupt. Without a majority the corrupt ones are unknown, and the alarm names
member 0, as in etcd. The log makes separate connections between members unnecessary, and no member has to wait until
all others have reached a revision.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from struct import Struct
from typing import Final

REPORT: Final = Struct("<QQI")  # log index of the check, member id, hash
SETTLE_S: Final = 10.0  # after the last report; members that report later are compared in the next check
NOBODY_KNOWS: Final = 0  # the member id of an alarm when there is no majority


@dataclass(slots=True)
class Check:
    """One check and what was reported."""

    index: int
    reported_at: float
    hashes: dict[int, int] = field(default_factory=dict)


def corrupt_members(hashes: dict[int, int]) -> list[int]:
    """Members whose hash differs from the majority's; [NOBODY_KNOWS] if there is no majority."""
    if len(set(hashes.values())) < 2:
        return []
    most_common, count = Counter(hashes.values()).most_common(1)[0]
    if 2 * count <= len(hashes):
        return [NOBODY_KNOWS]
    return sorted(member_id for member_id, value in hashes.items() if value != most_common)


class Corruption:
    """The schedule and the current check of this member.

    `period_seconds` is the time between checks, 0 for none. `compaction_seconds` is the time between two tests whether
    a compaction has happened, which also causes a check; 0 for none.
    """

    def __init__(
        self, period_seconds: float, compaction_seconds: float, wants_initial: bool, now: float, is_unsure: bool = False
    ) -> None:
        self._started = now
        self._period = period_seconds
        self._compaction_period = compaction_seconds
        self._next_check = now + period_seconds
        self._next_compaction_check = now + compaction_seconds
        self._next_initial = now
        self._checked_compaction = -1
        self._check: Check | None = None
        self._wants_initial = wants_initial  # one check soon after the start, also on a follower
        self.is_unsure = is_unsure  # until the first check is over: a difference ends the process

    def is_due(self, now: float, compact_revision: int, is_leader: bool) -> bool:
        """Whether to propose a check now. Never while the leader still waits for reports."""
        if self._wants_initial and now >= self._next_initial:
            self._next_initial = now + SETTLE_S
            return True
        if not is_leader or self._check is not None:
            return False
        if self._period and now >= self._next_check:
            self._next_check = now + self._period
            return True
        if self._compaction_period and now >= self._next_compaction_check:
            self._next_compaction_check = now + self._compaction_period
            if compact_revision > self._checked_compaction:
                self._checked_compaction = compact_revision
                return True
        return False

    def begun(self, index: int, now: float) -> None:
        """A check was applied. From now on, reports for older checks are ignored."""
        self._check = Check(index, now)
        if self._next_initial > self._started:
            self._wants_initial = False

    def report(self, body: bytes, now: float) -> None:
        """Record an applied report."""
        index, member_id, value = REPORT.unpack(body)
        check = self._check
        if check is not None and check.index == index:
            check.hashes[member_id] = value
            check.reported_at = now

    def verdict(self, now: float) -> tuple[int, list[int]] | None:
        """(log index, corrupt members) of a finished check. Returned once per check."""
        check = self._check
        if check is None or now - check.reported_at < SETTLE_S:
            return None
        self._check = None
        return check.index, corrupt_members(check.hashes)

    def on_verified(self) -> None:
        """A check found no difference on this member."""
        self.is_unsure = False
