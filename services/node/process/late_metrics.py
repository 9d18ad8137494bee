"""Answers requests for the metrics of a service. The first one imports their library, which costs memory and time."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache

from quorate.node.process.late_import import LateImport


class LateMetrics:
    """The requests that wait in `waiting`."""

    def __init__(self, module: str, collector: Callable[[], Callable[[], bytes]], wake: Callable[[], None]) -> None:
        """`wake` is called from a thread after the import of `module`, and has to cause a call of `answer`.

        `collector` is called once after the import. Its result renders the metrics in Prometheus' text format.
        """
        self.waiting: list[Callable[[bytes], None]] = []
        self._import = cache(lambda: LateImport(module, wake))
        self._collector = cache(collector)

    def request(self, reply: Callable[[bytes], None]) -> None:
        """Pass the metrics to `reply` in a later `answer`."""
        self.waiting.append(reply)
        self._import()

    def answer(self) -> None:
        """Answer the waiting requests, unless the import is still running."""
        if self.waiting and self._import().is_done:
            waiting, self.waiting = self.waiting, []
            page = self._collector()()
            for reply in waiting:
                reply(page)
