"""Verifies a continuous backup: restores its newest state, compares that with the member, and reads all other files.

The backup process runs `python -m quorate.backup.restore.verification HISTORY SCRATCH ITS_PID` and reads a JSON report.
"""

from __future__ import annotations

import errno
import json
import os
import sys
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

import quorate.node.process.lean_protobuf  # noqa: F401 - before protobuf is imported
from quorate.backup.archive import Archive, BadBackupFile, full_name
from quorate.backup.catalog import BackupSegment, HistoryCatalog, Point, state_of
from quorate.backup.restore import replay
from quorate.backup.restore.choice import Restoration, Unreachable
from quorate.backup.targets import sentence, spare_bytes
from quorate.node.process import lifecycle
from quorate.node.settings import config as configuration
from quorate.storage.backup import changes, restoration
from quorate.storage.backup.changes import ChangeSource, Content, HistoryPosition, Unreadable
from quorate.storage.db import schema, scrub
from quorate.wire import system

ROOM_FACTOR: Final = 3  # times the files of a restore: their copy, and a database with its index of pages
CATCH_UP_S: Final = 5.0  # for a member that lags behind the backup
NICENESS: Final = 5  # in addition to that of the backup process


class Original(NamedTuple):
    """The member's own state at a position."""

    compact_revision: int
    hash: int
    tables: Content | None  # None if the member has applied more since


def verify(archive: Archive, history: str, database: Path, scratch: Path) -> dict[str, Any]:
    """The report. `problems` has a sentence for each fault. OSError if the target fails or the disk lacks room."""
    report: dict[str, Any] = {"history": history}
    job = Restoration(archive, _newest(HistoryCatalog(archive, history, {})), history)
    problems = []
    try:
        report |= _restore_newest(job, database, scratch)
    except Unreachable as error:
        problems = [str(error).splitlines()[0].partition(";")[0]]
    except (replay.Mismatch, schema.DamagedDatabase) as error:
        problems = [str(error)]
    report["needs_full_backup"] = bool(problems or job.bad)
    report["files"] = _read_all(archive, history, job.bad)
    return report | {"problems": [*HistoryCatalog(archive, history, job.bad).faults, *problems]}


def _newest(history: HistoryCatalog) -> Point:
    """The newest state, or the one before a full backup that is still being written."""
    if history.faults or history.segment_for(Point()) or not history.segments:
        return Point()
    return Point(revision=max(last.position.revision for _, last in history.spans()))


def _restore_newest(job: Restoration, database: Path, scratch: Path) -> dict[str, Any]:
    _, segment = job.choose()
    _check_room(segment, scratch)
    position, restored = segment.last.position, scratch / "db"
    original = _original(database, position)  # first, because compaction goes on
    job.write_database(restored)
    scrub.verify(restored)
    report = state_of(segment.last)
    if original is not None and job.reached.revision == position.revision:
        with closing(ChangeSource(restored)) as source, source.transaction() as connection:
            tables, compact_revision = changes.tables_of(connection), changes.marks_of(connection).compact_revision
        if original.tables not in (None, tables) and job.chosen is not None and job.chosen[1] is segment:
            raise replay.Mismatch(
                f"the restored leases or users differ from the member's at revision {position.revision}"
            )
        if compact_revision <= original.compact_revision:
            if restoration.hash_of(restored, position.revision, original.compact_revision) != original.hash:
                raise replay.Mismatch(f"the restored keys differ from the member's at revision {position.revision}")
            report["hash"] = original.hash
    restored.unlink()
    return report


def _check_room(segment: BackupSegment, scratch: Path) -> None:
    base = segment
    while base.full_bytes is None and base.parent is not None:
        base = base.parent
    needed = ROOM_FACTOR * ((base.full_bytes or 0) + segment.last.total_bytes - base.first.total_bytes)
    if spare_bytes(scratch) < needed:
        raise OSError(errno.ENOSPC, f"the member's disk lacks {needed >> 20} MiB to spare for a trial restore")


def _original(database: Path, position: HistoryPosition) -> Original | None:
    """None if the member has not reached the position in time, or has compacted it."""
    deadline = system.clock.monotonic() + CATCH_UP_S
    with suppress(Unreadable, *schema.READING_FAILED), closing(ChangeSource(database)) as source:
        while source.marks().applied_index < position.applied_index and system.clock.monotonic() < deadline:
            system.clock.sleep(0.1)
        with source.transaction() as connection:
            index, revision, compact_revision = changes.marks_of(connection)
            tables = changes.tables_of(connection) if index == position.applied_index else None
        if compact_revision <= position.revision <= revision:
            value = restoration.hash_of(database, position.revision, compact_revision)
            after = source.marks()
            if after.compact_revision == compact_revision and after.revision >= revision:
                return Original(compact_revision, value, tables)
    return None


def _read_all(archive: Archive, history: str, bad: dict[str, str]) -> int:
    """Check every file against its checksum, and add the damaged ones to `bad`. Returns the number of files."""

    def check(read: Callable[[], object]) -> None:
        try:
            read()
        except BadBackupFile as error:
            bad[error.name] = str(error)

    files = 0
    with system.thread_pool(replay.READ_AHEAD, "pieces") as pool:
        for segment in archive.segments(history):
            reads = [partial(archive.header, history, segment, number) for number in archive.numbers(history, segment)]
            files += len(list(pool.map(check, reads)))
            if archive.full_bytes(history, segment) is not None:
                check(partial(archive.check_full, full_name(history, segment)))
                files += 1
    return files


def main() -> None:
    lifecycle.end_with(int(sys.argv[3]))
    os.nice(NICENESS)
    config, history, scratch = configuration.load(), sys.argv[1], Path(sys.argv[2])
    try:
        scratch.mkdir(exist_ok=True)
        report = verify(Archive.of(config), history, config.database_path, scratch)
    except OSError as error:
        sys.exit(sentence(error))
    print(json.dumps(report))


if __name__ == "__main__":
    main()
