"""The data of a member of a roster, and the marks that say what it is worth."""

from __future__ import annotations

import shutil
from contextlib import suppress
from pathlib import Path
from typing import Final

from quorate.consensus.log.segments import segment_paths, write_durably
from quorate.consensus.log.wal_format import DamagedLog
from quorate.consensus.members.meta import MetaFiles
from quorate.consensus.recovery import lost_log
from quorate.discovery.roster.rules import Identity
from quorate.node.disk.directories import sync_directory
from quorate.node.places import LOCK_FILE
from quorate.node.settings.config import Config

# Marks in the member's directory:
FOUNDER: Final = "founder"  # from the founding until a second member votes
REMOVED: Final = "removed"  # a majority has confirmed that the cluster continues without this data
STRANGER: Final = "other-cluster"  # another cluster was seen on the roster; holds the evidence

ASIDE: Final = "before-removal"  # in each directory of the member: its files at the last removal


def has_log(config: Config) -> bool:
    return bool(segment_paths(config.wal_path)) or lost_log.is_unfinished(config.wal_path)


def identity(config: Config) -> Identity | None:
    """The ids of a stopped member with a log; None if it has to heal first."""
    with suppress(DamagedLog):
        if not lost_log.is_unfinished(config.wal_path) and (meta := MetaFiles(config.wal_path).read()) is not None:
            return Identity(meta.membership.cluster_id, meta.member_id)
    return None


def has_mark(config: Config, name: str) -> bool:
    return (config.member_path / name).exists()


def mark(config: Config, name: str, text: str = "") -> None:
    """Durable on return."""
    write_durably(config.member_path / name, text.encode())


def unmark(config: Config, name: str) -> None:
    """Durable on return."""
    if has_mark(config, name):
        (config.member_path / name).unlink()
        sync_directory(config.member_path)


def mark_removed(config: Config) -> None:
    """Record the removal, and drop the files of the one before."""
    if not has_mark(config, REMOVED):
        for directory in _directories(config):
            shutil.rmtree(directory / ASIDE, ignore_errors=True)
        mark(config, REMOVED)


def set_aside(config: Config) -> None:
    """Empty a stopped member that has the mark REMOVED. The mark goes last, so the next start completes the work.

    The directories themselves stay, because the launcher has locked them.
    """
    directories = _directories(config)
    for directory in directories:
        (aside := directory / ASIDE).mkdir(mode=0o700, exist_ok=True)
        for path in list(directory.iterdir()):
            if path.is_file() and path.name not in (REMOVED, LOCK_FILE):
                path.replace(aside / path.name)
        sync_directory(aside)
        sync_directory(directory)
    unmark(config, REMOVED)


def _directories(config: Config) -> tuple[Path, ...]:
    return config.wal_path, config.database_path.parent, config.member_path
