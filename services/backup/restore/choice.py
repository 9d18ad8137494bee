"""Chooses the history and the segment from which a moment is restored."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from quorate.backup import catalog
from quorate.backup.archive import Archive, BadBackupFile, is_history, is_segment
from quorate.backup.catalog import BackupSegment, HistoryCatalog, Point, time_text
from quorate.backup.restore import replay
from quorate.backup.restore.replay import Reached, Undated
from quorate.node.places import RESTORED_FROM
from quorate.node.process.lifecycle import OperatorError

POINT_FLAGS: Final = "--at or --revision"
FAULTS_SHOWN: Final = 5


class Unreachable(OperatorError):
    """The backup does not have the moment. The text says which ones it has."""


@dataclass(slots=True)
class Restoration:
    """The restore of one point. After a damaged file it takes another way, if there is one."""

    archive: Archive
    point: Point
    history: str = ""  # or its end; empty if the place has only one
    piece: str = ""  # a `Header.name`: nothing after this piece counts
    bad: dict[str, str] = field(default_factory=dict)
    chosen: tuple[HistoryCatalog, BackupSegment] | None = None
    reached: Reached = Reached(0, 0)  # noqa: RUF009 - immutable

    def choose(self) -> tuple[HistoryCatalog, BackupSegment]:
        """Unreachable unless one history is meant, and it has the point. Reads no file of another history."""
        history = HistoryCatalog(self.archive, self._history_name(), self.bad)
        segment = self._up_to_piece(history) if self.piece else history.segment_for(self.point)
        if segment is None:
            raise _unreachable(why_not(self.point, [history], self.piece), [history])
        self.chosen = history, segment
        return self.chosen

    def write_database(self, target: Path) -> None:
        """`target` is a path in an empty directory."""
        history, segment = self.chosen or self.choose()
        self.history = history.name
        while True:
            try:
                self.reached = replay.write_database(self.archive, segment, self.point, target)
            except Undated as reason:
                assert self.point.time_ms is not None
                text = f"the state of {time_text(self.point.time_ms)} is not known exactly: {reason}"
                raise _unreachable(f"{text}; give another time, or --revision", [history]) from None
            except BadBackupFile as error:
                self.bad[error.name] = str(error)
                for left in target.parent.iterdir():
                    left.unlink()
                _, segment = self.choose()
            else:
                target.with_name(RESTORED_FROM).write_text(history.name)
                return

    def _history_name(self) -> str:
        every = self.archive.histories()
        named = [
            name for name in every if name.endswith(self.history) and self.piece.startswith(name if self.piece else "")
        ]
        if len(named) > 1:
            named = list(filter(self.archive.end, named))
        if len(named) > 1:
            found = [HistoryCatalog(self.archive, name, {}) for name in named]
            raise _unreachable("several clusters have written here: choose one with --history", found)
        if not named:
            reason = f"there is no {'such history' if every else 'backup'} at this place"
            raise _unreachable(reason, catalog.histories(self.archive, {}))
        return named[0]

    def _up_to_piece(self, history: HistoryCatalog) -> BackupSegment | None:
        _, name, number = self.piece.split("/")
        segment = history.segments.get(name)
        if segment is None or segment.last.number < int(number):
            return None
        try:
            segment = replace(segment, last=self.archive.header(history.name, name, int(number)))
        except BadBackupFile as error:
            raise Unreachable(str(error)) from None
        return segment if segment.covers(self.point) else None


def is_piece(text: str) -> bool:
    """Whether a text has the form of a `Header.name`."""
    match text.split("/"):
        case [history, segment, number]:
            return is_history(history) and is_segment(segment) and number.isascii() and number.isdigit()
    return False


def why_not(point: Point, histories: list[HistoryCatalog], piece: str = "") -> str:
    """The reason why no history has a point, with the last faults."""
    obstacles = [each for history in histories for each in history.obstacles()]
    if obstacles and all(history.is_locked for history in histories):
        return obstacles[0]
    if piece:
        reason = f"the piece {piece} cannot be restored with these flags"
    elif point.time_ms is not None and any(history.is_ambiguous(point.time_ms) for history in histories):
        return f"the backup's clocks disagree about {time_text(point.time_ms)}: give another time, or --revision"
    elif point.time_ms is not None:
        reason = f"the backup does not have the state of {time_text(point.time_ms)}"
    elif point.revision is not None:
        reason = f"the backup does not have revision {point.revision}"
    else:
        reason = "the newest state cannot be restored"
    return "\n".join([f"{reason}; give {POINT_FLAGS} within a period below", *obstacles[-FAULTS_SHOWN:]])


def _unreachable(reason: str, histories: list[HistoryCatalog]) -> Unreachable:
    return Unreachable("\n".join([reason, *catalog.lines([history.described() for history in histories])]))
