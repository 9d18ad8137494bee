"""The report of the backup process, which the api workers read from the run directory."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path

from quorate.node.places import BACKUP_STATE_FILE, RENDERED_FILE


@dataclass(slots=True)
class State:
    """The backup as one member knows it. Times are Unix seconds, 0 for never."""

    covered_at: float = 0.0  # all changes before this time can be restored
    revision: int = 0  # the newest that can be restored
    history: str = ""
    shipper: str = ""  # name of the member that wrote the newest piece
    is_shipping: bool = False
    problem: str = ""  # why the last attempt failed
    verified_at: float = 0.0
    verification_problem: str = ""

    @classmethod
    def load(cls, run_path: Path) -> State:
        """The last report of this node's backup process; an empty one if there is none."""
        with suppress(OSError, ValueError, TypeError):
            return cls(**json.loads((run_path / BACKUP_STATE_FILE).read_bytes()))
        return cls()

    def save(self, run_path: Path) -> None:
        with suppress(OSError):  # the age then grows, which raises the alert
            draft = (run_path / BACKUP_STATE_FILE).with_suffix(".draft")
            draft.write_text(json.dumps(asdict(self)))
            draft.replace(run_path / BACKUP_STATE_FILE)

    def age_s(self, run_path: Path, now: float) -> float:
        """Seconds of changes that the backup may lack; since the node's start if no backup is known."""
        with suppress(OSError):
            return max(0.0, now - (self.covered_at or (run_path / RENDERED_FILE).stat().st_mtime))
        return now
