"""Pins: keep the log after an image until the member that received the image has caught up.

Under steady writes the log could otherwise be cut beyond the image while the member installs it or reads the entries
after it. The member would then need another image, and so on. `retention` limits the bytes kept for pins; this module
limits the time.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, Protocol

PATIENCE_S: Final = 30.0  # a pin ends after this time without progress


class HasMatch(Protocol):
    """The progress of a member; `raft.progress.Progress` in production."""

    match_index: int


@dataclass(slots=True)
class Pin:
    """A member between its image and the end of the log."""

    index: int  # the log after this index is needed; advances with the member
    goal_index: int  # end of the log when the image had arrived; from there on the member is an ordinary follower
    until: float


class Pins:
    """The pins of all members."""

    def __init__(self) -> None:
        self._pins: dict[int, Pin] = {}

    def add(self, number: int, index: int, goal_index: int, now: float) -> None:
        """Add a pin: a member received the image at `index`."""
        self._pins[number] = Pin(index, goal_index, now + PATIENCE_S)

    def drop_finished(self, now: float, progress: Mapping[int, HasMatch]) -> None:
        """Drop pins of members that caught up, made no progress for PATIENCE_S, or left. On a follower, drop all."""
        for number, pin in list(self._pins.items()):
            match_index = progress[number].match_index if number in progress else pin.goal_index
            if match_index > pin.index:
                pin.index, pin.until = match_index, now + PATIENCE_S
            if match_index >= pin.goal_index or now > pin.until:
                del self._pins[number]

    def lowest(self) -> int | None:
        """The log after this index is needed; None without pins."""
        return min((pin.index for pin in self._pins.values()), default=None)
