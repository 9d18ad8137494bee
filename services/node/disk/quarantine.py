"""Move damaged files aside in place of deleting them: they may hold the only copy of somebody's data.

A quarantine is a directory beside the files, on the same file system, so that moving is a rename. Each move creates a
*place* in it, a directory named after the time. Places are deleted in two cases only:

- The member was whole after the move (`mark_replaced`), so its data has been replaced. The newest few of these
  places are kept.
- The member was damaged several times before it was whole again. The first of these places holds the data from before
  the first damage and is always kept, and so are the newest few.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from quorate.node import text_files
from quorate.node.disk.directories import sync_directory
from quorate.wire import system

NAME: Final = "quarantine"
MARK: Final = "replaced"  # a file in the quarantine; it names the newest place whose data has been replaced
KEPT_MAX: Final = 3  # repeated damage must not fill the disk


def move_aside(directory: Path, paths: Iterable[Path]) -> Path:
    """Move files of `directory` to a new place in its quarantine. Durable when this returns the place.

    Files that do not exist are skipped, so a move that was interrupted can be completed by another call.
    """
    quarantine = directory / NAME
    quarantine.mkdir(mode=0o700, exist_ok=True)
    place = _new_place(quarantine)
    for path in paths:
        if path.exists():
            path.rename(place / path.name)
    for changed in (place, quarantine, directory):
        sync_directory(changed)
    for outdated in _outdated(quarantine):
        _remove(outdated)
    return place


def mark_replaced(directory: Path) -> None:
    """Record that everything in the quarantine of `directory` has been replaced: the member has all its data again."""
    quarantine = directory / NAME
    places = _places(quarantine)
    if places and _replaced_until(quarantine) != places[-1].name:
        text_files.replace(quarantine / MARK, places[-1].name, suffix=".tmp")


def _remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        for inner in path.iterdir():
            _remove(inner)
        path.rmdir()
    else:
        path.unlink()


def _outdated(quarantine: Path) -> list[Path]:
    places = _places(quarantine)
    replaced_until = _replaced_until(quarantine)
    first_unreplaced = next((place for place in places if place.name > replaced_until), None)
    return [place for place in places[:-KEPT_MAX] if place != first_unreplaced]


def _places(quarantine: Path) -> list[Path]:
    """All places, the oldest first."""
    return sorted(path for path in quarantine.iterdir() if path.is_dir()) if quarantine.is_dir() else []


def _replaced_until(quarantine: Path) -> str:
    try:
        return (quarantine / MARK).read_text()
    except (FileNotFoundError, UnicodeDecodeError):
        return ""


def _new_place(quarantine: Path) -> Path:
    """Create a place whose name sorts last, even if the clock was set back."""
    name = datetime.fromtimestamp(system.clock.time(), UTC).strftime("%Y%m%dT%H%M%S.%fZ")
    newest = max((place.name for place in _places(quarantine)), default="")
    place = quarantine / (name if name > newest else f"{newest}+")
    place.mkdir(mode=0o700)
    return place
