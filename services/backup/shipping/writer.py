"""Reads the member's changes into pieces, and stores the pieces in order."""

from __future__ import annotations

from collections import deque
from dataclasses import replace
from sqlite3 import Connection
from typing import Any, Final

from quorate.backup import pieces
from quorate.backup.archive import Archive, segment_after
from quorate.backup.pieces import Header, Period
from quorate.backup.shipping.observer import Observer
from quorate.storage.backup import changes
from quorate.storage.backup.changes import Follower

PIECE_BYTES: Final = 4 << 20  # a piece is closed early when it has so much
QUEUED_BYTES_MAX: Final = 32 << 20  # waiting for the target; further changes wait in the database
UNSEEN_MS: Final = 2500  # a change whose time is known less exactly makes a period that a restore refuses
UNREAD_MS: Final = 1000  # likewise for leases, users and the v2 API, of which a restore warns


class Writer:
    """Writes the segment of `first`, which is its piece 0, and the segments that follow by `branch`.

    `first` has all changes of the cluster before `known_ms`; 0 if there is no such time. Its times are of the clock's
    `epoch`. `fields` are written into each further header.
    """

    def __init__(self, archive: Archive, observer: Observer, first: Header, epoch: int, known_ms: int) -> None:
        self.closed = first  # the newest piece that is complete
        self.stored: Header | None = None  # the newest one at the target
        self.is_behind = False  # the last read left changes in the database
        self.fields: dict[str, Any] = {}
        self._archive = archive
        self._timestamps = observer.timestamps
        self._monotonic = observer.clock.monotonic
        self._zero_at = self._monotonic() - first.elapsed_ms / 1000
        self._follower = Follower(first.position)
        self._epoch = epoch
        self._time_ms = first.time_ms
        self._known_ms = self._tables_ms = known_ms  # the second: of the last read that was whole
        self._open: list[bytes] = []  # the packed steps of the next piece
        self._unseen: list[Period] = []
        self._unread: list[Period] = []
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
    def reaches_further(self) -> bool:
        """Whether a piece would have a later time than the last one. A member without a majority knows none."""
        return self._time_ms > self.closed.time_ms

    @property
    def has_room(self) -> bool:
        return sum(len(body) for _, body in self._queue) < QUEUED_BYTES_MAX

    def read(self, connection: Connection, complete_ms: int) -> None:
        """Read a slice of changes. `complete_ms` is that of the timestamps before the transaction. Raises as
        `Follower.read`.
        """
        epoch, now_ms = self._timestamps.note(changes.marks_of(connection))
        if epoch != self._epoch:
            self._change_clock(epoch, now_ms)
            complete_ms = 0
        before = self._follower.position
        seen = self._timestamps.after(before.applied_index)
        steps = self._follower.read(
            connection, [changes.RevisionTime(each.time_ms, each.revision) for each in seen], now_ms
        )
        self.is_behind = bool(steps) and not steps[-1].is_whole
        if steps:
            self._open.append(pieces.pack_steps(steps))
            for since_ms, time_ms, _, revision in seen:
                is_read = before.revision <= revision and time_ms <= steps[-1].time_ms
                if is_read and time_ms - max(since_ms, self._known_ms) > UNSEEN_MS:
                    _add(self._unseen, max(since_ms, self._known_ms), time_ms)
        if self.is_behind:  # the next slice may have more changes of the last step's time
            self._time_ms = max([self._time_ms, *(step.time_ms for step in steps[-2:-1])])
        else:
            if steps and steps[-1].edits and now_ms - self._tables_ms > UNREAD_MS:
                _add(self._unread, self._tables_ms, now_ms)
            self._time_ms, self._tables_ms = max(self._time_ms, now_ms if steps else min(complete_ms, now_ms)), now_ms
        if sum(map(len, self._open)) >= PIECE_BYTES:
            self.close_piece()

    def close_piece(self) -> None:
        """Queue what was read. A closed piece never changes: an upload that seemed to fail may have arrived."""
        body = b"".join(self._open)
        self.closed = replace(
            self.closed,
            number=self.closed.number + 1,
            time_ms=self._time_ms,
            elapsed_ms=int((self._monotonic() - self._zero_at) * 1000),
            position=self._follower.position,
            total_bytes=self.closed.total_bytes + len(body),
            unseen=tuple(self._unseen),
            unread=tuple(self._unread),
            **self.fields,
        )
        self._open, self._unseen, self._unread = [], [], []
        self._queue.append((self.closed, body))

    def branch(self, segment: str, **changed: Any) -> None:
        """Close a piece, and continue in a new segment."""
        self.close_piece()
        self.closed = replace(self.closed.continued_in(segment), **changed)
        self._queue.append((self.closed, b""))

    def store(self) -> None:
        """Store the queued pieces. After an OSError the rest stays queued. BrokenChain if the last one is gone."""
        if self.stored is not None:
            self._archive.expect(self.stored)
        while self._queue:
            self._archive.write_piece(*self._queue[0])
            self.stored, _ = self._queue.popleft()

    def _change_clock(self, epoch: int, now_ms: int) -> None:
        """Times never go back or leap within a segment."""
        segment = segment_after([self.closed.segment])
        self.branch(segment, time_ms=now_ms, clock=segment)
        self._epoch, self._time_ms, self._known_ms, self._tables_ms = epoch, now_ms, 0, 0


def _add(periods: list[Period], since_ms: int, until_ms: int) -> None:
    if periods and since_ms <= periods[-1][1]:
        earlier = periods.pop()
        since_ms, until_ms = min(since_ms, earlier[0]), max(until_ms, earlier[1])
    periods.append((since_ms, until_ms))
