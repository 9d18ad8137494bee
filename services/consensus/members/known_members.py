"""The membership according to this member's log: current, past, and with uncommitted additions. Pure."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from quorate.consensus.members.membership import Member, Membership
from quorate.consensus.raft.messages import Entry, EntryKind

KEPT: Final = 1024  # changes while an image is written; a member that waits for it causes one change a second


def known_membership(membership: Membership, entries: Iterable[Entry], index: int) -> Membership:
    """Apply `entries` to `membership`, up to `index`."""
    membership = _replayed(membership, entries, index).current
    return replace(membership, index=max(index, membership.index))


def _replayed(membership: Membership, entries: Iterable[Entry], index: int) -> KnownMembers:
    known = KnownMembers(membership)
    for entry in entries:
        if known.current.index < entry.index <= index:
            known.apply(entry)
    return known


class KnownMembers:
    """`current` is the membership as of the newest applied entry."""

    def __init__(self, membership: Membership) -> None:
        self.current = membership
        self._past = deque((membership,), KEPT)  # the latest memberships, in the order of their indexes
        self._newcomers: dict[int, Member] = {}  # members added by uncommitted entries
        self._versions = [(0, membership.cluster_version)]  # each cluster version after the log index that set it

    @classmethod
    def recovered(cls, stored: Membership, entries: Sequence[Entry], index: int) -> KnownMembers:
        """The members as of `index`, and the cluster versions so far, from the stored ones and the log after them."""
        known = cls(known_membership(stored, entries, index))
        known._versions = _replayed(stored, entries, index)._versions
        return known

    def version_at(self, index: int) -> str:
        """The cluster version after the entry at `index`. Before the stored membership, the version of that."""
        return next(version for since, version in reversed(self._versions) if since <= index)

    def apply(self, entry: Entry) -> None:
        """Apply a committed entry that changes the membership."""
        change = self.current.with_conf if entry.kind == EntryKind.CONF else self.current.with_attributes
        self.current = change(entry.index, entry.payload)
        self._past.append(self.current)
        if self.current.cluster_version != self._versions[-1][1]:
            self._versions.append((entry.index, self.current.cluster_version))

    def begin_anew(self, membership: Membership) -> None:
        """Start again from a snapshot that replaced the log."""
        self.current = membership
        self._past.clear()
        self._past.append(membership)
        self._versions = [(0, membership.cluster_version)]

    def at(self, index: int) -> Membership | None:
        """The membership at `index`; None if that is too many changes ago."""
        return next((known for known in reversed(self._past) if known.index <= index), None)

    def member(self, number: int) -> Member | None:
        """A member of the configuration in force, committed or not."""
        return self.current.members.get(number) or self._newcomers.get(number)

    def expect(self, entries: Iterable[Entry]) -> None:
        """Record members added by new entries. Their acknowledgements may be needed to commit these entries."""
        for entry in entries:
            if entry.kind == EntryKind.CONF:
                self._newcomers = self._newcomers | self.current.with_conf(entry.index, entry.payload).members

    def to_reach(self, present: set[int]) -> Membership:
        """The current members, and the uncommitted ones that are in `present`, the configuration in force."""
        known = self.current.members
        self._newcomers = {
            number: member for number, member in self._newcomers.items() if number in present and number not in known
        }
        return replace(self.current, members=known | self._newcomers)
