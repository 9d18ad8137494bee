"""Snapshots: the whole database in one file at one applied index, made while entries are applied.

A snapshot is for another member. It belongs to consensus, which sends it and deletes it. Clients get a backup in etcd's
format instead (`backup`).

A snapshot is a complete database and contains its own applied index. To make one, a low-priority process copies the
file while `held_still` keeps it unchanged. If a long read prevents that, SQLite's VACUUM INTO makes the snapshot. The
snapshot is not synced: it is not needed after a crash, and it is deleted before the system writes it to the disk.

Installing a snapshot is a rename between closing the old database and opening the new one. So a crash leaves either the
old or the new database.
"""

from __future__ import annotations

import os
import shutil
import sqlite3
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from quorate.node.disk.directories import sync_directory
from quorate.storage.db import schema
from quorate.storage.db.database import Database
from quorate.wire import system

SUFFIX: Final = ".image.db"
DRAFT: Final = "image.tmp"
JOURNAL_MODE_OFFSET: Final = 18  # in the header of an SQLite file: write version and read version
ROLLBACK_MODE, WAL_MODE = b"\1\1", b"\2\2"
EXPORTS: Final = "export-*.tmp"  # left by version 0.1.0, which copied the database for clients
STILL_TRIES: Final = 20  # attempts to copy the file while reads keep a part of it in the WAL
STILL_PAUSE_S: Final = 0.05


@dataclass(frozen=True, slots=True)
class SnapshotFile:
    """A file that holds the state after the entry `index` of `term`."""

    index: int
    term: int
    path: Path


def create(database: Database) -> SnapshotFile:
    """Write a snapshot of the committed state next to the database. Earlier snapshots are deleted.

    OSError or sqlite3.OperationalError if it cannot be written.
    """
    draft = database.path.with_name(DRAFT)
    draft.unlink(missing_ok=True)
    try:
        _copy_committed(database, draft)
        index, term = _position_of(draft)
    except BaseException:
        draft.unlink(missing_ok=True)
        raise
    drop_snapshots(database.path.parent)
    path = database.path.with_name(f"{index:016x}{SUFFIX}")
    draft.rename(path)
    return SnapshotFile(index, term, path)


def _copy_committed(database: Database, target: Path) -> None:
    """Copy the file, which takes a fifth of the time of VACUUM INTO. If reads prevent that for too long, use VACUUM
    INTO.
    """
    for _ in range(STILL_TRIES):
        with database.held_still() as is_whole:
            if is_whole:
                _copy_file(database.path, target)
                return
        system.clock.sleep(STILL_PAUSE_S)
    _copy(database.path, target)


def drop_drafts(database: Path) -> None:
    """Delete unfinished files of killed processes. Call it only while no snapshot is being written."""
    database.with_name(DRAFT).unlink(missing_ok=True)
    for path in database.parent.glob(EXPORTS):
        path.unlink(missing_ok=True)


def drop_snapshots(directory: Path) -> None:
    """Delete the snapshots that were made for members."""
    for path in directory.glob(f"*{SUFFIX}"):
        path.unlink(missing_ok=True)


def _copy_file(database: Path, target: Path) -> None:
    """Copy the file in a separate process: closing it in this process would release SQLite's locks on it (POSIX).

    The target is deleted first: ext4 writes a truncated file to the disk as soon as it is closed.
    """
    target.unlink(missing_ok=True)
    import subprocess  # late, because it costs memory and snapshots are rare

    copied = subprocess.run(
        ["nice", "cp", "--", str(database), str(target)], check=False, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE
    )
    if copied.returncode:
        raise OSError(copied.stderr.decode(errors="replace").strip() or f"cp ended with {copied.returncode}")
    with target.open("r+b") as file:
        file.seek(JOURNAL_MODE_OFFSET)
        file.write(ROLLBACK_MODE)  # not in WAL mode, so that it can be read in a read-only directory


def _copy(database: Path, target: Path) -> None:
    with closing(sqlite3.connect(database.absolute(), isolation_level=None)) as connection:
        connection.execute("PRAGMA synchronous = OFF")  # the caller syncs the copy if it keeps it
        connection.execute("VACUUM INTO CAST(? AS TEXT)", (bytes(target.absolute()),))


class BadSnapshot(Exception):
    """The received file is not a valid snapshot. It is deleted, so that it is requested again."""


def check(path: Path, index: int) -> None:
    """BadImage unless `path` is a snapshot at log index `index`.

    Consensus has already compared the bytes with those that were sent. The scrub after every start reads the content,
    and each value is compared with its checksum when it is read.
    """
    try:
        schema.check_ours(path)
        stands_at, _ = _position_of(path)
        if stands_at != index:
            raise schema.DamagedDatabase(f"the image {path} stands at index {stands_at}, not at {index}")
    except (schema.DamagedDatabase, *schema.READING_FAILED) as damage:
        path.unlink(missing_ok=True)
        raise BadSnapshot(str(damage)) from damage


def install(snapshot: Path, database: Path) -> None:
    """Replace a closed database by a checked snapshot. The snapshot's file is gone afterwards.

    The snapshot keeps its name until the database is complete, so that the caller can install it again after a crash.
    """
    is_near = snapshot.parent.stat().st_dev == database.parent.stat().st_dev
    whole = snapshot if is_near else database.with_name(DRAFT)
    if not is_near:
        shutil.copyfile(snapshot, whole)
    with whole.open("rb") as file:
        os.fsync(file.fileno())
    for suffix in ("-wal", "-shm"):  # those of another database must not be read into this one
        Path(f"{database}{suffix}").unlink(missing_ok=True)
    whole.replace(database)
    sync_directory(database.parent)
    snapshot.unlink(missing_ok=True)


def rebuild(database: Path) -> tuple[int, int]:
    """Rewrite a closed database without free pages. Returns its size in bytes before and after.

    DamagedDatabase if it is damaged. A crash leaves either the old or the new file.
    """
    schema.check(database)
    before = sum(path.stat().st_size for path in (database, Path(f"{database}-wal")) if path.exists())
    with closing(schema.open_writer(database)) as connection:
        connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    draft = database.with_name(DRAFT)
    draft.unlink(missing_ok=True)
    try:
        _copy(database, draft)
        install(draft, database)
    except BaseException:
        draft.unlink(missing_ok=True)
        raise
    return before, database.stat().st_size


def _position_of(path: Path) -> tuple[int, int]:
    with closing(schema.open_reader(path)) as connection:
        index, term = schema.marks(connection)[:2]
        return index, term
