"""The report of the backup process, which the api workers read from the run directory."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Final

from quorate.node import text_files
from quorate.node.places import BACKUP_STATE_FILE, RENDERED_FILE
from quorate.wire import system

SAVED_S: Final = 1.0  # between two reports that differ only in their time


@dataclass(slots=True)
class BackupState:
    """The backup as one member knows it."""

    covered_at: float | None = None  # on the monotonic clock: all that the member had then can be restored
    revision: int = 0  # the newest that can be restored; 0 for none
    history: str = ""
    shipper: str = ""  # name of the member that wrote the newest piece
    is_shipping: bool = False
    interval_s: float = 2.0  # between two pieces
    problem: str = ""  # why the last attempt failed
    is_locked: bool = False  # the problem is a file for which this member has no key
    verified_at: float = 0.0  # Unix time; 0 for never
    verification_problem: str = ""
    verification_obstacle: str = ""  # why the last verification could not run
    retention_problem: str = ""  # why old backups were not deleted
    has_lost_files: bool = False  # the history had disappeared from the target, and was begun again
    abandoned_history: str = ""  # has data that this cluster began without; several are joined by "and"
    abandoned_revision: int = 0

    @classmethod
    def load(cls, run_path: Path) -> BackupState:
        """The last report of this node's backup process; an empty one if there is none."""
        with suppress(OSError, ValueError, TypeError):
            return cls(**json.loads((run_path / BACKUP_STATE_FILE).read_bytes()))
        return cls()

    def save(self, run_path: Path) -> None:
        with suppress(OSError):  # the age then grows, which raises the alert
            text_files.replace(run_path / BACKUP_STATE_FILE, json.dumps(asdict(self)))

    def differs_from(self, saved: BackupState) -> bool:
        """Whether this report is worth saving over another."""
        is_later = abs((self.covered_at or 0.0) - (saved.covered_at or 0.0)) >= SAVED_S
        return is_later or replace(self, covered_at=saved.covered_at) != saved

    def age_s(self, run_path: Path) -> float:
        """Seconds since the member first had a change that cannot be restored. Grows while the backup process is
        silent, and counts from the node's start until its first report.
        """
        if self.covered_at is not None:
            return max(0.0, system.clock.monotonic() - self.covered_at)
        with suppress(OSError):
            return abs(system.clock.time() - (run_path / RENDERED_FILE).stat().st_mtime)
        return 0.0
