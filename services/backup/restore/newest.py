"""Finds the history that a cluster without data continues. A restored cluster begins a new history, which names the
ends of the earlier ones. So the newest history follows from the files, and no clock is asked.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

from quorate.backup.archive import Archive, BadFile, cluster_of
from quorate.backup.catalog import History
from quorate.backup.encryption import Keys
from quorate.backup.note import Note
from quorate.backup.pieces import Header
from quorate.backup.restore.choice import Unreachable
from quorate.backup.targets import open_target
from quorate.node.backups import address_of, check_packages

BY_HAND: Final = "restore the right one with `quorateutl restore --history`"


def last_head(archive: Archive, cluster_id: int) -> Header | None:
    """The newest piece of the one history with this cluster id that no other one has replaced. None for a place without
    any backup. Unreachable if it would be a guess.
    """
    ends = {name: end for name in archive.histories() if _has_begun(archive, name) and (end := archive.end(name))}
    if not ends:
        return None
    heads: dict[str, Header] = {}
    faults: dict[str, BadFile] = {}
    for name in (name for name in ends if cluster_of(name) == cluster_id):
        try:
            if head := archive.head(name):
                heads[name] = head
        except BadFile as error:
            faults[name] = error
    replaced = {end for head in heads.values() if not head.began_empty for end in head.predecessors}
    current = sorted(name for name in (*heads, *faults) if ends[name] not in replaced)
    if not current:
        raise Unreachable(
            f"the place has backups, but none with the cluster id {cluster_id:x} that these flags give: {BY_HAND}, "
            "or start a new cluster once without the flag"
        )
    if faults.keys() & current:
        raise Unreachable(next(str(faults[name]) for name in current if name in faults))
    if len(current) > 1:
        raise Unreachable(f"the histories {' and '.join(current)} both have this cluster's id: {BY_HAND}")
    return heads[current[0]]


def _has_begun(archive: Archive, history: str) -> bool:
    """False for a history whose cluster ended before its first full backup was stored."""
    if any(archive.full_bytes(history, segment) is not None for segment in archive.segments(history)):
        return True
    with suppress(BadFile):
        return (head := archive.head(history)) is not None and head.had_base
    return True


def noted_end(note: Note, cluster_id: int) -> Header | None:
    """The last restorable piece of a stopped member's history; without a noted one, of the only history with this
    cluster id. OSError, and ValueError for an unusable place or key file.
    """
    check_packages(address := address_of(note.place))
    archive = Archive(open_target(address), Keys(Path(note.key_file) if note.key_file else None))
    names = [note.history] if note.history else [each for each in archive.histories() if cluster_of(each) == cluster_id]
    ends = [last for _, last in History(archive, names[0], {}).spans()] if len(names) == 1 else []
    return max(ends, key=lambda last: last.position.applied_index, default=None)
