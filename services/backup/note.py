"""What a member keeps about its backup. The file lives as long as the member's data; safety does not need it."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from quorate.backup.archive import Archive, cluster_of
from quorate.backup.catalog import HistoryCatalog
from quorate.backup.encryption import Keyring
from quorate.backup.pieces import Header
from quorate.backup.targets import open_target
from quorate.node import text_files
from quorate.node.backups import address_of, check_packages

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

    def end(self, cluster_id: int) -> Header | None:
        """The last restorable piece of the noted history; without one, of the only history with this cluster id.
        OSError, and ValueError for an unusable place or key file.
        """
        check_packages(address := address_of(self.place))
        archive = Archive(open_target(address), Keyring(Path(self.key_file) if self.key_file else None))
        names = (
            [self.history] if self.history else [each for each in archive.histories() if cluster_of(each) == cluster_id]
        )
        ends = [last for _, last in HistoryCatalog(archive, names[0], {}).spans()] if len(names) == 1 else []
        return max(ends, key=lambda last: last.position.applied_index, default=None)

    def save(self, member_path: Path) -> None:
        with suppress(OSError):  # without the note, the next start compares all records
            text_files.replace(member_path / FILE, json.dumps(asdict(self)))
