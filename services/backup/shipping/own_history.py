"""Finds the history at the target that this member's data belongs to.

The cluster id does not tell: a cluster that is restored or founded again with the same flags has it too. So the newest
piece of a history is compared with the database. A piece that is ahead of the database is of another cluster if it is
still ahead after a linearizable read; otherwise this member only lags.

A history that the member cannot decrypt may be its own. So `KeyMissing` ends every search, and nothing is shipped.
"""

from __future__ import annotations

from contextlib import suppress
from enum import Enum, auto

from quorate.backup import relatives
from quorate.backup.archive import Archive, BadBackupFile, KeyMissing, cluster_of, is_history, new_history
from quorate.backup.pieces import Header
from quorate.backup.shipping.observer import Observer
from quorate.node.places import RESTORED_FROM
from quorate.storage.backup import changes
from quorate.storage.backup.changes import ChangesCompacted, ChangeSource, HistoryPosition


class Relation(Enum):
    """The relation of a position to this member's database."""

    OWN = auto()
    FOREIGN = auto()
    AHEAD = auto()  # this member has not come so far
    COMPACTED = auto()  # this member cannot compare any more


class OwnHistory:
    """`name` is empty until the history is found or begun. All methods need a member that was confirmed once."""

    def __init__(self, archive: Archive, source: ChangeSource, observer: Observer, noted: str) -> None:
        self.name = noted if is_history(noted) else ""
        self.doubts: set[Relation] = set()  # about other histories with this cluster id, while `name` is empty
        self.has_past = False  # the member's data was restored, or has left a history
        self._archive = archive
        self._source = source
        self._observer = observer
        self._foreign: set[str] = set()
        self._restored_from = ""
        with suppress(OSError, ValueError):
            self._restored_from = source.path.with_name(RESTORED_FROM).read_text()
            self._foreign.add(self._restored_from)
            self.has_past = True

    def head(self, known: Header | None) -> Header | None:
        """The newest piece of this member's history. None if there is no such history, or no usable newest piece."""
        if self.name:
            try:
                head = self._archive.head(self.name, known)
            except KeyMissing:
                raise
            except BadBackupFile:
                return None
            is_ours = cluster_of(self.name) == self._cluster_id
            if is_ours and (head is None or self._compare(head.position) is not Relation.FOREIGN):
                return head
            self.leave()
        return self._search()

    def prove(self, position: HistoryPosition) -> Relation:
        """Compare all live records with a position. Reads the whole history table, in short transactions."""
        if (relation := self._compare(position)) is not Relation.OWN:
            return relation
        try:
            own = changes.position_at(self._source.transaction, position.applied_index, position.revision)
        except ChangesCompacted:
            return Relation.COMPACTED
        return Relation.OWN if own.digest == position.digest else Relation.FOREIGN

    def name_to_write(self) -> str:
        """This member's history, or a name for a new one. Empty if another member has begun one meanwhile."""
        if self.name:
            return self.name
        return "" if self._search() or Relation.AHEAD in self.doubts else new_history(self._cluster_id)

    def leave(self) -> None:
        """The history turned out to be another cluster's."""
        self._foreign.add(self.name)
        self.name, self.has_past = "", True

    def predecessors(self, name: str) -> tuple[str, ...]:
        """The ends that a history names when it begins: all that it replaces, or else those that it abandons."""
        found = [each for each in self._relatives() if each.name != name]
        return tuple(each.end for each in (found if self.has_past else relatives.current(self._archive, found)))

    def _relatives(self) -> list[relatives.Relative]:
        assert self._observer.latest is not None
        urls = relatives.urls_of(member.peerURLs for member in self._observer.latest[1].members)
        return relatives.relatives(self._archive, self._cluster_id, urls, self._restored_from)

    @property
    def _cluster_id(self) -> int:
        assert self._observer.latest is not None
        return self._observer.latest[0].header.cluster_id

    def _search(self) -> Header | None:
        found, self.doubts = self._relatives(), set()
        candidates = [each for each in relatives.unreplaced(found) if cluster_of(each.name) == self._cluster_id]
        candidates = [each for each in candidates if each.name not in self._foreign]
        heads = [each.head for each in candidates if isinstance(each.head, Header)]
        for head in sorted(heads, key=lambda each: -each.position.applied_index):
            match Relation.FOREIGN if self.has_past and relatives.is_blank(head) else self.prove(head.position):
                case Relation.OWN:
                    self.name = head.history
                    return head
                case Relation.FOREIGN:
                    self._foreign.add(head.history)
                case doubt:
                    self.doubts.add(doubt)
        for each in candidates if self._archive.keys.public else found:  # no plain text after encrypted files
            if isinstance(each.head, KeyMissing):
                raise each.head
        return None

    def _compare(self, position: HistoryPosition) -> Relation:
        """The cheap part of `prove`: OWN means that nothing speaks against it."""
        with self._source.transaction() as connection:
            marks = changes.marks_of(connection)
            if marks.applied_index >= position.applied_index and marks.revision >= position.revision:
                return Relation.FOREIGN if changes.contradicts(connection, position) else Relation.OWN
        if (confirmed := self._observer.confirm()) is None:
            return Relation.AHEAD
        status, _ = confirmed
        is_beyond = status.raftAppliedIndex < position.applied_index or status.header.revision < position.revision
        return Relation.FOREIGN if is_beyond else Relation.AHEAD
