"""Log a lasting problem at its beginning, at growing intervals, and at its end.

A problem that is logged every second would bury everything else, above all on a full disk. It is logged at once, again
after `AGAIN_S`, and then after twice as long each time, up to `AGAIN_S_MAX`. It counts as over when it has not come
back for `CALM_S` after an improvement: a disk that has room now and then is still full.
"""

from __future__ import annotations

from typing import Final

from quorate.node.logs import Log

AGAIN_S: Final = 60.0
AGAIN_S_MAX: Final = 3600.0
CALM_S: Final = 5.0


class ProblemLog:
    """One kind of problem. Times are seconds of one clock that never goes back."""

    def __init__(self, log: Log, end_message: str) -> None:
        self.is_active = False
        self._log = log
        self._end_message = end_message
        self._began_at = 0.0
        self._reported_at = 0.0  # the last time
        self._next_line_at = 0.0
        self._pause_s = AGAIN_S
        self._times = 0
        self._has_succeeded = False

    def report(self, now: float, message: str, **fields: object) -> None:
        """Report that the problem exists, for the first time or still."""
        if not self.is_active:
            self.is_active = True
            self._began_at = self._next_line_at = now
            self._pause_s = AGAIN_S
            self._times = 0
        self._has_succeeded = False
        self._reported_at = now
        self._times += 1
        if now < self._next_line_at:
            return
        if self._times > 1:
            fields |= {"times": self._times, "lasting_seconds": round(now - self._began_at)}
            self._pause_s = min(2 * self._pause_s, AGAIN_S_MAX)
        self._next_line_at = now + self._pause_s
        self._log.error(message, **fields)

    def report_success(self, now: float) -> None:
        """Report a success."""
        if self.is_active:
            self._has_succeeded = True
            self.tick(now)

    def tick(self, now: float) -> None:
        """Check whether the problem is over. Call this regularly while `is_active`. The end is logged as a warning,
        so that a log filtered by level shows it too.
        """
        if self.is_active and self._has_succeeded and now - self._reported_at >= CALM_S:
            self.is_active = False
            self._log.warn(self._end_message, times=self._times, lasted_seconds=round(now - self._began_at))
