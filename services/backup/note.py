"""What a member keeps about its backup. The file lives as long as the member's data; safety does not need it."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

FILE: Final = "backup.json"  # in the member's directory
OLD_FILE: Final = "backup-history"  # of release 0.3.0: only the history


@dataclass(frozen=True, slots=True)
class Note:
    """The backup as of the member's last run."""

    place: str = ""  # a directory is absolute
    key_file: str = ""
    history: str = ""  # once the member has seen a piece of it
    lags_since_ms: int = 0  # Unix time; 0 while the backup is current

    @classmethod
    def load(cls, member_path: Path) -> Note:
        """An empty one if there is none."""
        with suppress(OSError, ValueError, KeyError, TypeError):
            saved = json.loads((member_path / FILE).read_bytes())
            return cls(str(saved["place"]), str(saved["key_file"]), str(saved["history"]), int(saved["lags_since_ms"]))
        with suppress(OSError, ValueError):
            return cls(history=(member_path / OLD_FILE).read_text())
        return cls()

    def save(self, member_path: Path) -> None:
        with suppress(OSError):  # without the note, the next start compares all records
            draft = (member_path / FILE).with_suffix(".draft")
            draft.write_text(json.dumps(asdict(self)))
            draft.replace(member_path / FILE)
