"""Decides which member ships. Pure: all times are seconds of this member's monotonic clock.

A member ships until another one begins a newer segment. A member takes over when the target lags behind its own data:
the leader first, any other member a little later. So the cluster's election chooses the shipper, and the fallback
covers a leader whose mount has failed, and a cluster without a majority. Two members may ship for a moment. That wastes
a piece and spoils nothing, because each writes its own segment.
"""

from __future__ import annotations

from bisect import bisect_right
from math import inf
from typing import Final

LEADER_S: Final = 2.0  # of lag beyond the interval between two pieces, until the leader takes over
FALLBACK_S: Final = 4.0  # likewise for the others
PAUSE_S: Final = 300.0  # of a fallback that lagged as well: the target is slow for all
MARKS_MAX: Final = 4000


class IndexTimes:
    """When this member first had each log index. No index counts as younger than it is."""

    def __init__(self, since: float) -> None:
        self.checked_at = since  # the member had nothing but the noted indexes then
        self._marks: list[tuple[int, float]] = []  # an index, and the last time at which the member lacked it

    def note(self, index: int, now: float) -> None:
        if not self._marks or index > self._marks[-1][0]:
            self._marks.append((index, self.checked_at))
        self.checked_at = now
        if len(self._marks) > MARKS_MAX:
            old = self._marks[: MARKS_MAX // 2]
            self._marks[: len(old)] = [
                (later[0], earlier[1]) for earlier, later in zip(old[::2], old[1::2], strict=True)
            ]

    def covered_at(self, index: int) -> float:
        """The time up to which a backup of this index has all changes of the member."""
        place = bisect_right(self._marks, (index, inf))
        return self._marks[place][1] if place < len(self._marks) else self.checked_at


class Duty:
    """The takeovers of one member. `spread_s` differs between the members, so that one fallback is first."""

    def __init__(self, interval_s: float, spread_s: float) -> None:
        self._leader_s = interval_s + LEADER_S
        self._fallback_s = interval_s + FALLBACK_S + spread_s
        self._counts_from = self._paused_until = -inf

    def is_due(self, now: float, lag_s: float, is_leader: bool) -> bool:
        """Whether a member that stands by takes over."""
        lag_s = min(lag_s, now - self._counts_from)
        return lag_s >= self._leader_s if is_leader else lag_s >= self._fallback_s and now >= self._paused_until

    def on_outage(self, now: float) -> None:
        """The target fails. It may fail for the shipper too, which gets its time to catch up afterwards."""
        self._counts_from = max(self._counts_from, now)

    def on_relieved(self, now: float, lag_s: float) -> None:
        """Another member has taken over, when this one's own pieces lagged by `lag_s`."""
        self._counts_from = now
        if lag_s >= self._leader_s:
            self._paused_until = now + PAUSE_S
