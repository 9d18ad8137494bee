"""Slices of background work on the main thread: bounded in time, with pauses while requests keep arriving."""

from __future__ import annotations

from typing import Final

from quorate.wire import system

SLICE_SECONDS: Final = 0.001
PAUSE_SHARE: Final = 3  # under load, the pause after a slice is this many times as long as the slice


class Rest:
    """The pause after a slice."""

    def __init__(self) -> None:
        self._until = 0.0

    @property
    def is_on(self) -> bool:
        """Whether the next slice should wait while batches keep arriving."""
        return system.clock.perf_counter() < self._until

    def begin(self, slice_seconds: float) -> None:
        """A slice that took so long has ended."""
        self._until = system.clock.perf_counter() + slice_seconds * PAUSE_SHARE


def next_size(size: int, seconds: float, least: int, most: int) -> int:
    """The size of a slice that takes SLICE_SECONDS, if one of `size` took `seconds`. At most twice as large."""
    return max(least, min(most, int(size * min(2.0, SLICE_SECONDS / max(seconds, 1e-6)))))
