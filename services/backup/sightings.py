"""When this member's database had which revision. Every member notes this, also while another one ships or the target
fails, so changes that are shipped late still get their time.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import Final

from quorate.storage.backup.changes import Sighting
from quorate.wire import system

SIGHTINGS_MAX: Final = 36_000  # an hour of a busy cluster; then every second one is dropped


class Sightings:
    """The sightings that are not in the backup yet, in order. One thread notes, another one reads."""

    def __init__(self) -> None:
        self._lock = system.threads.Lock()
        self._seen: list[Sighting] = []
        self._revision = 0

    def note(self, time_ms: int, revision: int) -> None:
        with self._lock:
            if revision > self._revision:
                self._revision = revision
                if len(self._seen) >= SIGHTINGS_MAX:
                    del self._seen[1::2]
                self._seen.append(Sighting(time_ms, revision))

    def after(self, revision: int) -> list[Sighting]:
        with self._lock:
            return self._seen[self._place(revision) :]

    def forget(self, revision: int) -> None:
        """Drop the sightings up to a revision."""
        with self._lock:
            del self._seen[: self._place(revision)]

    def _place(self, revision: int) -> int:
        return bisect_right(self._seen, revision, key=lambda each: each.revision)
