"""Chooses the history and the segment from which a moment is restored."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from quorate.backup import catalog
from quorate.backup.archive import Archive, BadFile
from quorate.backup.catalog import History, Point, Segment, time_text
from quorate.backup.restore import replay
from quorate.backup.restore.replay import Reached
from quorate.backup.shipping.kinship import RESTORED_FROM
from quorate.node.process.lifecycle import OperatorError

FAULTS_SHOWN: Final = 5


class Unreachable(OperatorError):
    """The backup does not have the moment. The text says which ones it has."""


@dataclass(slots=True)
class Restoration:
    """The restore of one point. After a damaged file it takes another way, if there is one."""

    archive: Archive
    point: Point
    history: str = ""  # or its end; empty if the point has to name one
    bad: dict[str, str] = field(default_factory=dict)
    chosen: tuple[History, Segment] | None = None
    reached: Reached = Reached(0, 0)  # noqa: RUF009 - immutable

    def choose(self) -> tuple[History, Segment]:
        """Unreachable unless exactly one history has the point."""
        every = catalog.histories(self.archive, self.bad)
        named = [history for history in every if history.name.endswith(self.history)]
        if not named:
            raise _unreachable(f"there is no {'such history' if every else 'backup'} at this place", every)
        found = [(history, segment) for history in named if (segment := history.segment_for(self.point))]
        if len(found) > 1 or (len(named) > 1 and self.point == Point()):
            rivals = named if self.point == Point() else [history for history, _ in found]
            raise _unreachable("several clusters have written here: choose one with --history", rivals)
        if not found:
            raise _unreachable(_why(self.point, named), named)
        self.chosen = found[0]
        return self.chosen

    def write_database(self, target: Path) -> None:
        history, segment = self.chosen or self.choose()
        self.history = history.name
        while True:
            try:
                self.reached = replay.write_database(self.archive, segment, self.point, target)
            except BadFile as error:
                self.bad[error.name] = str(error)
                for left in target.parent.iterdir():
                    left.unlink()
                _, segment = self.choose()
            else:
                target.with_name(RESTORED_FROM).write_text(history.name)
                return


def _why(point: Point, histories: list[History]) -> str:
    obstacles = [each for history in histories for each in history.obstacles()]
    if obstacles and all(history.is_locked for history in histories):
        return obstacles[0]
    if point.time_ms is not None:
        reason = f"the backup does not have the state of {time_text(point.time_ms)}"
    elif point.revision is not None:
        reason = f"the backup does not have revision {point.revision}"
    else:
        reason = "the newest state cannot be restored"
    return "\n".join([f"{reason}; give --at or --revision within a period below", *obstacles[-FAULTS_SHOWN:]])


def _unreachable(reason: str, histories: list[History]) -> Unreachable:
    return Unreachable("\n".join([reason, *catalog.lines([history.described() for history in histories])]))
