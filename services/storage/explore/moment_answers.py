"""Time, user and cause in the descriptions of changes. Who may read a key may see who changed it."""

from __future__ import annotations

from quorate.proto import explore_pb2 as explore
from quorate.storage.auth.permissions import IntervalSet
from quorate.storage.mvcc.moments import Moment, Moments


def fill_moment(version: explore.Version, moment: Moment) -> None:
    """Copy the moment of a change, if it was recorded."""
    if moment.unix_s:
        version.unix_s, version.user, version.cause = moment.unix_s, moment.user.decode(), moment.cause


def answer(moments: Moments, readable: IntervalSet, question: explore.Moments) -> bytes:
    """The moments of changes that api has already shown to the caller. Only for keys that the caller may read."""
    found = explore.Answer()
    for change in question.changes:
        if readable.covers(change.key, b""):
            fill_moment(found.versions.add(revision=change.revision), moments.at(change.revision))
    return found.SerializeToString()
