"""Moves the files of a member between a directory and its folders."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from quorate.node.disk.directories import sync_directory


def files(directory: Path) -> list[Path]:
    """The files in a directory, without its folders."""
    return sorted(path for path in directory.iterdir() if path.is_file())


def is_etcds_snapshot(path: Path) -> bool:
    """Whether a file beside the database is a snapshot of etcd's v2 store, or a database that etcd has received."""
    return path.name.endswith((".snap", ".snap.db"))


def move(paths: Iterable[Path], target: Path) -> None:
    """Move files into a directory of the same file system; durable on return."""
    moved = list(paths)
    for path in moved:
        path.rename(target / path.name)
    for directory in (target, *{path.parent for path in moved}):
        sync_directory(directory)
