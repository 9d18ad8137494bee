"""When this member's database had which revision. Every member notes this, also while another one ships or the target
fails, so changes that are shipped late still get their time.
"""

from __future__ import annotations

from bisect import bisect_right
from contextlib import suppress
from pathlib import Path
from struct import Struct
from typing import Final

from quorate.storage.backup.changes import Sighting
from quorate.wire import system

SIGHTINGS_MAX: Final = 36_000  # an hour of a busy cluster; then every second one is dropped
APPENDED_MAX: Final = 1000
_SAVED: Final = Struct("<qQ")


class Sightings:
    """The sightings that are not in the backup yet, in order. One thread notes, another one reads."""

    def __init__(self, file: Path) -> None:
        """`file` keeps them over a restart of this process."""
        self._lock = system.threads.Lock()
        self._file = file
        self._seen: list[Sighting] = []
        with suppress(OSError):
            saved = file.read_bytes()
            self._seen = list(map(Sighting._make, _SAVED.iter_unpack(saved[: len(saved) - len(saved) % _SAVED.size])))
        self._revision = self._seen[-1].revision if self._seen else 0
        self._appendable = 0  # sightings until the file is written anew, without the forgotten ones

    def note(self, time_ms: int, revision: int) -> None:
        with self._lock:
            if revision > self._revision:
                self._revision = revision
                if len(self._seen) >= SIGHTINGS_MAX:
                    del self._seen[1::2]
                self._seen.append(Sighting(time_ms, revision))
                self._save()

    def after(self, revision: int) -> list[Sighting]:
        with self._lock:
            return self._seen[self._place(revision) :]

    def forget(self, revision: int) -> None:
        """Drop the sightings up to a revision."""
        with self._lock:
            del self._seen[: self._place(revision)]

    def _save(self) -> None:
        appendable, self._appendable = self._appendable, 0  # after a failure, the file may end within a sighting
        with suppress(OSError):
            with self._file.open("ab" if appendable else "wb") as file:
                file.writelines(_SAVED.pack(*each) for each in self._seen[-1 if appendable else 0 :])
            self._appendable = appendable - 1 if appendable else APPENDED_MAX

    def _place(self, revision: int) -> int:
        return bisect_right(self._seen, revision, key=lambda each: each.revision)
