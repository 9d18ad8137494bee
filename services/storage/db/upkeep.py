"""Work on the database in short slices, with pauses while requests keep arriving: the pacing, and Defragment."""

from __future__ import annotations

from typing import Final

from quorate.node import logs
from quorate.node.buckets import Buckets
from quorate.storage.db.database import Database, detect_full_disk
from quorate.storage.db.schema import PAGE_BYTES
from quorate.wire import system

SLICE_S: Final = 0.001
PAUSE_SHARE: Final = 3  # under load, the pause after a slice is this many times as long as the slice
log = logs.named()

SLICE_PAGES: Final = 128  # at most; half a megabyte, one to two milliseconds on a fast disk
SLICE_PAGES_MIN: Final = 8


class Pause:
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
    """The size of a slice that takes SLICE_S, if one of `size` took `seconds`. At most twice as large."""
    return max(least, min(most, int(size * min(2.0, SLICE_S / max(seconds, 1e-6)))))


class Vacuum:
    """Returns free pages to the file system: Defragment in slices between two batches, without a pause in service."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self.is_due = False
        self.rest = Pause()
        self._pages = SLICE_PAGES  # of the next slice
        self.seconds = Buckets(0.1, 2, 13)  # from the request until no page was free
        self._began = 0.0

    def request_at_start(self, threshold_bytes: int) -> bool:
        """Start if at least this many bytes would be returned; 0 means never. Returns whether it started."""
        self._database.measure()
        free_bytes = self._database.size_bytes - self._database.size_in_use_bytes
        if threshold_bytes and free_bytes >= threshold_bytes:
            self.request()
        elif threshold_bytes:
            log.info("Skipping defragmentation", freeable_bytes=free_bytes, threshold_bytes=threshold_bytes)
        return self.is_due

    def request(self) -> None:
        """Start, or continue, until no page is free."""
        if not self.is_due:
            self._began = system.clock.perf_counter()
            log.info("defragmenting", current_db_size_bytes=self._database.size_bytes)
        self.is_due = True

    def give_up(self) -> None:
        """Stop and leave the free pages in the file."""
        self.is_due = False

    def advance(self) -> None:
        """Do one slice and commit it. The caller has committed all pending rows. DiskFull if there is no room."""
        started = system.clock.perf_counter()
        pages = self._pages
        connection = self._database.connection
        with detect_full_disk(self._database.path), self._database.alone_in_wal():
            connection.executescript(f"PRAGMA incremental_vacuum({pages})")  # `execute` would stop after the first page
        self._database.note_written(pages * PAGE_BYTES)
        (free,) = connection.execute("PRAGMA freelist_count").fetchone()
        self.is_due = free > 0
        self._database.measure()
        if not self.is_due:
            self.seconds.add(took_s := system.clock.perf_counter() - self._began)
            size_bytes = self._database.size_bytes
            log.info("finished defragmenting directory", current_db_size_bytes=size_bytes, took=f"{took_s:.3f}s")
        spent = system.clock.perf_counter() - started
        self._pages = next_size(pages, spent, SLICE_PAGES_MIN, SLICE_PAGES)
        self.rest.begin(spent)
