"""Finds the history in the archive that this member's data belongs to.

The cluster id does not tell: a cluster that is restored or founded again with the same flags has it too. So the newest
piece of a history is compared with the database. A piece that is ahead of the database is of another cluster if it is
still ahead after a linearizable read; otherwise this member only lags.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path
from typing import Final

from quorate.backup.archive import Archive, BadFile, Locked, cluster_of, new_history
from quorate.backup.pieces import Header
from quorate.proto import rpc_pb2
from quorate.storage.backup import changes
from quorate.storage.backup.changes import Overtaken, Position, Source

# Beside the database: the history that it was restored from. Its cluster may still run and write there.
RESTORED_FROM: Final = "restored-from"

# The member's status after a linearizable read, and its members; None without a quorum.
Confirm = Callable[[], tuple[rpc_pb2.StatusResponse, rpc_pb2.MemberListResponse] | None]


class Kin(Enum):
    """The relation of a position to this member's database."""

    OWN = auto()
    FOREIGN = auto()
    AHEAD = auto()  # this member has not come so far
    COMPACTED = auto()  # this member cannot compare any more


class Kinship:
    """`note` is a file that lives as long as the member's data. It keeps the name of the history over a restart."""

    def __init__(self, archive: Archive, source: Source, cluster_id: int, confirm: Confirm, note: Path) -> None:
        self.history = ""
        self.doubts: set[Kin] = set()  # about other histories with this cluster id, while `history` is empty
        self._archive = archive
        self._source = source
        self._cluster_id = cluster_id
        self._confirm = confirm
        self._note = note
        self._foreign: set[str] = set()
        with suppress(OSError, ValueError):
            self._foreign.add(source.path.with_name(RESTORED_FROM).read_text())
        with suppress(OSError, ValueError):
            if cluster_of(noted := note.read_text()) == cluster_id and noted.replace("-", "").isalnum():
                self.history = noted

    def head(self, known: Header | None) -> Header | None:
        """The newest piece of this member's history. None if there is no such history, or no usable newest piece."""
        if self.history:
            try:
                head = self._archive.head(self.history, known)
                if head is None or self._compare(head.position) is not Kin.FOREIGN:
                    return head
            except Locked:  # its writer has a key that this member lacks: neither could continue the other's files
                pass
            except BadFile:
                return None
            self.leave()
        return self._search()

    def prove(self, position: Position) -> Kin:
        """Compare all live records with a position. Reads the whole history table, in short transactions."""
        if (kin := self._compare(position)) is not Kin.OWN:
            return kin
        try:
            own = changes.position_at(self._source.transaction, position.applied_index, position.revision)
        except Overtaken:
            return Kin.COMPACTED
        return Kin.OWN if own.digest == position.digest else Kin.FOREIGN

    def history_to_write(self) -> str:
        """This member's history, or a name for a new one. Empty if another member has begun one meanwhile."""
        if self.history:
            return self.history
        return "" if self._search() or Kin.AHEAD in self.doubts else new_history(self._cluster_id)

    def leave(self) -> None:
        """The history turned out to be another cluster's."""
        self._foreign.add(self.history)
        self.join("")

    def _search(self) -> Header | None:
        heads: list[Header | None] = []
        self.doubts = set()
        for history in self._archive.histories():
            if cluster_of(history) == self._cluster_id and history not in self._foreign:
                with suppress(BadFile):
                    heads.append(self._archive.head(history))
        for head in sorted(filter(None, heads), key=lambda each: -each.time_ms):
            match self.prove(head.position):
                case Kin.OWN:
                    self.join(head.history)
                    return head
                case Kin.FOREIGN:
                    self._foreign.add(head.history)
                case doubt:
                    self.doubts.add(doubt)
        return None

    def _compare(self, position: Position) -> Kin:
        """The cheap part of `prove`: OWN means that nothing speaks against it."""
        with self._source.transaction() as connection:
            marks = changes.marks_of(connection)
            if marks.applied_index >= position.applied_index and marks.revision >= position.revision:
                return Kin.FOREIGN if changes.contradicts(connection, position) else Kin.OWN
        if (confirmed := self._confirm()) is None:
            return Kin.AHEAD
        status, _ = confirmed
        is_beyond = status.raftAppliedIndex < position.applied_index or status.header.revision < position.revision
        return Kin.FOREIGN if is_beyond else Kin.AHEAD

    def join(self, history: str) -> None:
        """Adopt a history, also for later starts."""
        self.history = history
        with suppress(OSError):  # without the note, the next start compares all records
            self._note.write_text(history)
