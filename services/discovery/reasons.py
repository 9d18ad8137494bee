"""Logs why a member waits: each new reason at once, and a lasting one at growing intervals."""

from __future__ import annotations

from quorate.node.logs import Log
from quorate.node.problem_log import ProblemLog
from quorate.wire import system


class Reasons:
    """The reasons of one wait."""

    def __init__(self, log: Log, message: str) -> None:
        self._problem = ProblemLog(log, "")
        self._message = message
        self._reason = ""

    def note(self, reason: str) -> None:
        if reason != self._reason:
            self._reason, self._problem.is_active = reason, False
        self._problem.report(system.clock.monotonic(), self._message, reason=reason)
