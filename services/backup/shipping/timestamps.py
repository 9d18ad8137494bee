"""Dates the changes of this member's database. Every member does so, also while another one ships or the target fails,
so changes that are shipped late still get their time.

A change was made before the member saw it, and after the last linearizable read that did not include it. The two times
are far apart if the member lags, is cut off or was stopped. A restore refuses the times between them.

When the wall clock is stepped, a new *epoch* begins, and the times of the old one are dropped.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from contextlib import suppress
from pathlib import Path
from struct import Struct
from typing import Any, Final, NamedTuple

from quorate.storage.backup.changes import Watermarks
from quorate.wire import system

TIMESTAMPS_MAX: Final = 36_000  # an hour of a busy cluster; then every two become one
APPENDED_MAX: Final = 1000
READS_MAX: Final = 64  # linearizable reads whose index the database has not reached yet
STEP_S: Final = 1.0  # a smaller step of the wall clock begins no epoch
READING_S: Final = 0.1  # a longer time between the readings of the two clocks means that the thread was interrupted
_SAVED: Final = Struct("<qqQQ")


class Timestamp(NamedTuple):
    """The changes up to an index and a revision were made between two Unix times."""

    since_ms: int  # 0 if unknown
    time_ms: int
    applied_index: int
    revision: int


class Reading(NamedTuple):
    """The wall clock."""

    epoch: int
    time_ms: int


class Timestamps:
    """The timestamps that are not in the backup yet, in order. For several threads."""

    def __init__(self, file: Path, clock: Any = system.clock) -> None:
        """`file` keeps them over a restart of this process."""
        self.complete_ms = 0  # the timestamps include all changes of the cluster before this time
        self._lock = system.threads.RLock()
        self._file = file
        self._clock = clock
        self._epoch = 0
        self._offset_s: float = clock.time() - clock.monotonic()
        self._reads: deque[tuple[int, int]] = deque(maxlen=READS_MAX)  # time and index
        self._seen: list[Timestamp] = []
        with suppress(OSError):
            saved = file.read_bytes()
            self._seen = list(map(Timestamp._make, _SAVED.iter_unpack(saved[: len(saved) - len(saved) % _SAVED.size])))
        if self._seen and self._seen[-1].time_ms > self.now().time_ms:
            self._seen = []
        self._index = self._seen[-1].applied_index if self._seen else 0
        self._appendable = 0  # timestamps until the file is written anew, without the forgotten ones

    def now(self) -> Reading:
        with self._lock:
            while True:
                before, wall, after = self._clock.monotonic(), self._clock.time(), self._clock.monotonic()
                if after - before < READING_S:
                    break
            if abs(wall - after - self._offset_s) > STEP_S:
                self._epoch += 1
                self._seen, self._index, self._appendable, self.complete_ms = [], 0, 0, 0
                self._reads.clear()
            self._offset_s = wall - after
            return Reading(self._epoch, int(wall * 1000))

    def note(self, marks: Watermarks) -> Reading:
        """Record what the database has now."""
        with self._lock:
            now = self.now()
            if marks.applied_index > self._index:
                if len(self._seen) >= TIMESTAMPS_MAX:
                    pairs = zip(self._seen[::2], self._seen[1::2], strict=True)
                    self._seen = [later._replace(since_ms=earlier.since_ms) for earlier, later in pairs]
                since_ms = self.complete_ms or (self._seen[-1].since_ms if self._seen else 0)
                self._seen.append(Timestamp(since_ms, now.time_ms, marks.applied_index, marks.revision))
                self._index = marks.applied_index
                self._save()
            self._advance()
            return now

    def note_read(self, began: Reading, index: int) -> None:
        """Record that the member had applied `index` after a linearizable read."""
        with self._lock:
            if began.epoch == self.now().epoch:
                self._reads.append((began.time_ms, index))
                self._advance()

    def after(self, index: int) -> list[Timestamp]:
        with self._lock:
            return self._seen[self._place(index) :]

    def forget(self, index: int) -> None:
        """Merge the timestamps up to an index into one. A target that falls back may need their changes again."""
        with self._lock:
            if place := self._place(index):
                self._seen[:place] = [self._seen[place - 1]._replace(since_ms=0)]

    def _advance(self) -> None:
        while self._reads and self._reads[0][1] <= self._index:
            self.complete_ms = max(self.complete_ms, self._reads.popleft()[0])

    def _save(self) -> None:
        appendable, self._appendable = self._appendable, 0  # after a failure, the file may end within a timestamp
        with suppress(OSError):
            with self._file.open("ab" if appendable else "wb") as file:
                file.writelines(_SAVED.pack(*each) for each in self._seen[-1 if appendable else 0 :])
            self._appendable = appendable - 1 if appendable else APPENDED_MAX

    def _place(self, index: int) -> int:
        return bisect_right(self._seen, index, key=lambda each: each.applied_index)
