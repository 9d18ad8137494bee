"""Who changed the store, when, and by which command.

A row covers all changes from its revision up to the next row. So a change needs a row only if its user, its second or
its cause differs from those of the change before. Changes without a stamp (`wire.messages`) are covered by one row
without a time.

All members make the same rows, because everything comes from the log. Hashes of the history do not include them.
Compaction deletes a row together with the last record that it covers.
"""

from __future__ import annotations

import sqlite3
from bisect import bisect_right
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from quorate.storage.db.schema import REVISION_MAX, checksummed, verified
from quorate.wire.messages import MAIN_SHIFT

if TYPE_CHECKING:
    from quorate.storage.db.database import Database

STEP_BACK_S_MAX: Final = 10  # difference of two members' clocks that does not show
ROW_BYTES: Final = 48  # in the WAL, besides the user

_IS_THERE: Final = "SELECT count(*) FROM sqlite_schema WHERE name = 'moment'"
_AT: Final = "SELECT * FROM moment WHERE revision <= ? ORDER BY revision DESC LIMIT 1"
_NEXT: Final = "SELECT min(revision) FROM moment WHERE revision > ?"
_COVERS: Final = "SELECT 1 FROM history WHERE id >= ? AND id < ? LIMIT 1"
_INSERT: Final = "INSERT OR REPLACE INTO moment VALUES (?, ?, ?, ?, ?)"  # the row of `interrupt` may be there
_DELETE: Final = "DELETE FROM moment WHERE revision = ?"


class Moment(NamedTuple):
    """A row. All fields but the revision are 0 or empty for changes that were not recorded."""

    revision: int  # the first that it covers
    unix_s: int
    user: bytes  # empty if users were not checked, and for changes by the cluster itself
    cause: int  # the Op that made the change


UNKNOWN: Final = Moment(0, 0, b"", 0)


class Moments:
    """The rows of one member, those not yet written included. DamagedDatabase if a row is not what was written."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._new: list[Moment] = []  # not committed yet
        self._persisted = 0  # number of them that the next transaction has already
        self._stored = lookup(database.connection)
        self._last = self._stored(REVISION_MAX)
        self._noted: tuple[int, str, int] | None = None  # the last arguments of `note`

    @property
    def is_on(self) -> bool:
        """Whether the last change was recorded."""
        return self._last.unix_s > 0

    def note(self, revision: int, unix_s: int, user: str, cause: int) -> None:
        """Record the changes from `revision` on. `unix_s` is 0 if their chunk had no stamp.

        A time slightly before that of the last change is replaced by that one.
        """
        if (unix_s, user, cause) == self._noted:  # most changes of a busy store end here
            return
        self._noted = (unix_s, user, cause)
        last = self._last
        if not unix_s:
            moment = UNKNOWN._replace(revision=revision)
        elif unix_s < last.unix_s <= unix_s + STEP_BACK_S_MAX:
            moment = Moment(revision, last.unix_s, user.encode(), cause)
        else:
            moment = Moment(revision, unix_s, user.encode(), cause)
        if moment[1:] != last[1:]:
            self._last = moment
            self._new.append(moment)

    def at(self, revision: int) -> Moment:
        """The moment of a change."""
        position = bisect_right(self._new, revision, key=_revision)
        return self._new[position - 1] if position else self._stored(revision)

    def persist(self) -> None:
        """Add the new rows to the next transaction."""
        for moment in self._new[self._persisted :]:
            self._database.later(_INSERT, *checksummed(tuple(moment)))
            self._database.note_written(ROW_BYTES + len(moment.user))
        self._persisted = len(self._new)

    def committed(self) -> None:
        """The transaction was committed."""
        if self._new:
            self._stored = lookup(self._database.connection)  # the table may be new
        self._new = []
        self._persisted = 0

    def forget(self, records: Iterable[int]) -> None:
        """Delete the rows that cover no record any more, after the deletion of these records, in order of their ids.

        DiskFull as `Database.commit`.
        """
        if self._last is UNKNOWN:
            return
        self._database.insert_pending()
        end = 0
        doomed: list[tuple[int]] = []
        for record in records:
            if record < end:
                continue
            moment, following = self._span(record >> MAIN_SHIFT)
            if not following:
                break  # the last row says whether the next change needs one
            end = following << MAIN_SHIFT
            covered = (moment.revision << MAIN_SHIFT, end)
            if not self._database.connection.execute(_COVERS, covered).fetchone():
                if moment in self._new[self._persisted :]:
                    self._new.remove(moment)
                elif moment.revision:
                    doomed.append((moment.revision,))
        if doomed:
            self._database.run_many(_DELETE, doomed)

    def _span(self, revision: int) -> tuple[Moment, int]:
        """The moment of a revision, and the first revision that it does not cover; 0 if there is none yet."""
        position = bisect_right(self._new, revision, key=_revision)
        following = self._new[position].revision if position < len(self._new) else 0
        if position:
            return self._new[position - 1], following
        connection = self._database.connection
        (stored,) = connection.execute(_NEXT, (revision,)).fetchone() if is_there(connection) else (None,)
        return self._stored(revision), stored or following


def is_there(connection: sqlite3.Connection) -> bool:
    """Whether the database has the table."""
    return bool(connection.execute(_IS_THERE).fetchone()[0])


def lookup(connection: sqlite3.Connection) -> Callable[[int], Moment]:
    """A function that finds the moment of a committed change."""
    return partial(_read, connection) if is_there(connection) else lambda _revision: UNKNOWN


def interrupt(connection: sqlite3.Connection) -> None:
    """Let the next change count as not recorded. A restored cluster records only when it is told to."""
    if is_there(connection):
        (revision,) = connection.execute("SELECT revision FROM state").fetchone()
        if _read(connection, revision).unix_s:
            connection.execute(_INSERT, checksummed(tuple(UNKNOWN._replace(revision=revision + 1))))


def _read(connection: sqlite3.Connection, revision: int) -> Moment:
    for row in verified(connection.execute(_AT, (revision,))):
        return Moment(*row)
    return UNKNOWN


def _revision(moment: Moment) -> int:
    return moment.revision
