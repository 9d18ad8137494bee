"""Decides when consensus learns the applied and the durable index. Pure.

A report costs as much as ten puts, so it waits for a quiet moment. A busy storage must report too, and an idle one
repeats its report: consensus takes silence for a standstill, and then gives up the leadership.
"""

from __future__ import annotations

from math import inf
from typing import Final

from quorate.wire.messages import APPLIED_AGAIN_S

TELL_ENTRIES: Final = 64  # a report is due after so many entries
TELL_SECONDS: Final = 0.02  # or after this time, which is far below an election timeout


class PositionReports:
    """The last position reported to the connected consensus process."""

    def __init__(self) -> None:
        self.applied_index = 0
        self.durable_index = 0
        self._due_at = -inf

    def take(self, applied_index: int, durable_index: int, now: float, is_quiet: bool) -> bool:
        """Whether to report this position now. If so, it counts as reported."""
        if durable_index == self.durable_index and now < self._due_at:
            if applied_index == self.applied_index:
                return False
            if not is_quiet and applied_index - self.applied_index < TELL_ENTRIES:
                self._due_at = min(self._due_at, now + TELL_SECONDS)
                return False
        self.applied_index, self.durable_index, self._due_at = applied_index, durable_index, now + APPLIED_AGAIN_S
        return True
