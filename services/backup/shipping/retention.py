"""Deletes the oldest segments of a history. Other histories are never touched: an empty cluster that starts at the same
place must not outlive the backup of the lost one.

Age is the difference of `elapsed_ms`, which no wall clock affects. It can only be too small: it leaves out the time in
which no member shipped, and begins at 0 again after a piece of release 0.3.0.
"""

from __future__ import annotations

from contextlib import suppress

from quorate.backup.archive import Archive, BadBackupFile


def prune(archive: Archive, history: str, since_ms: int, full_backups: int) -> list[str]:
    """Keep every moment after the elapsed time `since_ms`, and the newest full backups with all that follows them.
    Returns the deleted segments.
    """
    segments = archive.segments(history)
    parents: dict[str, str] = {}  # of the segments without a full backup
    begun_ms: dict[str, int] = {}  # of those with one
    for segment in segments:
        with suppress(BadBackupFile):
            header = archive.header(history, segment, 0)
            if archive.full_bytes(history, segment) is None:
                parents[segment] = header.parent_segment
            else:
                begun_ms[segment] = header.elapsed_ms
    counted = list(begun_ms)[: len(begun_ms) - full_backups + 1] if len(begun_ms) >= full_backups else []
    oldest = max((segment for segment in counted if begun_ms[segment] <= since_ms), default="")
    kept = {segment for segment in segments if segment >= oldest}
    for segment in reversed(segments):  # a second writer may have continued a segment before the oldest
        if segment in kept and segment in parents:
            kept.add(parents[segment])
    doomed = [segment for segment in reversed(segments) if segment not in kept]
    for segment in doomed:
        archive.delete_segment(history, segment)
    return doomed
