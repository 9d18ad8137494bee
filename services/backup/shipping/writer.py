"""Reads the member's changes into pieces, and stores the pieces in order."""

from __future__ import annotations

from collections import deque
from dataclasses import replace
from sqlite3 import Connection
from typing import Final

from quorate.backup import pieces
from quorate.backup.archive import Archive
from quorate.backup.pieces import Header
from quorate.backup.shipping.sightings import Sightings
from quorate.storage.backup.changes import Follower

PIECE_BYTES: Final = 4 << 20  # a piece is closed early when it has so much
QUEUED_BYTES_MAX: Final = 32 << 20  # waiting for the target; further changes wait in the database


class Writer:
    """Writes the segment of `first`, which is its piece 0, and the segments that follow by `branch`."""

    def __init__(self, archive: Archive, sightings: Sightings, first: Header) -> None:
        self.closed = first  # the newest piece that is complete
        self.stored: Header | None = None  # the newest one at the target
        self.is_behind = False  # the last read left changes in the database
        self._archive = archive
        self._sightings = sightings
        self._follower = Follower(first.position)
        self._time_ms = first.time_ms
        self._open: list[bytes] = []  # the packed steps of the next piece
        self._queue = deque([(first, b"")])

    @property
    def has_queue(self) -> bool:
        """Whether closed pieces wait for the target."""
        return bool(self._queue)

    @property
    def has_news(self) -> bool:
        """Whether the member has applied anything since the last closed piece."""
        return bool(self._open) or self._follower.position != self.closed.position

    @property
    def has_room(self) -> bool:
        return sum(len(body) for _, body in self._queue) < QUEUED_BYTES_MAX

    def read(self, connection: Connection, now_ms: int, had_base: bool) -> None:
        """Read a slice of changes from a transaction that began before `now_ms`. Raises as `Follower.read`."""
        steps = self._follower.read(connection, self._sightings.after(self._follower.position.revision), now_ms)
        self.is_behind = bool(steps) and not steps[-1].is_whole
        if not self.is_behind:
            self._time_ms = now_ms
        elif len(steps) > 1:
            self._time_ms = steps[-2].time_ms
        if steps:
            self._open.append(pieces.pack_steps(steps))
        if sum(map(len, self._open)) >= PIECE_BYTES:
            self.close_piece(had_base)

    def close_piece(self, had_base: bool) -> None:
        """Queue what was read. A closed piece never changes: an upload that seemed to fail may have arrived."""
        body, self._open = b"".join(self._open), []
        self.closed = replace(
            self.closed,
            number=self.closed.number + 1,
            time_ms=self._time_ms,
            position=self._follower.position,
            total_bytes=self.closed.total_bytes + len(body),
            had_base=had_base,
        )
        self._queue.append((self.closed, body))

    def branch(self, segment: str, had_base: bool) -> None:
        """Close a piece, and continue in a new segment."""
        self.close_piece(had_base)
        last = self.closed
        self.closed = replace(last, segment=segment, number=0, parent_segment=last.segment, parent_number=last.number)
        self._queue.append((self.closed, b""))

    def store(self) -> None:
        """Store the queued pieces. After an OSError the rest stays queued."""
        while self._queue:
            self._archive.write_piece(*self._queue[0])
            self.stored, _ = self._queue.popleft()
