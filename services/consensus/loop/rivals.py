"""Detects that a member without other voters has begun a second history beside a cluster that counts on it.

Ids are derived from flags. So the emptied founder of a grown cluster founds a cluster of one again, with its old ids,
and an old copy of its disk or a restored one looks the same. A sole voter asks nobody for a vote. Only the members that
dial it can reveal the other history:

- A member of this cluster that the log does not name. After a restore it is only refused, unless it has a leader.
- A member of this cluster that follows another leader, if this history began at this start.
- A member of another cluster, if this start has founded the history. A history that this start has restored or forced
  yields only to a member with a leader, and only before it has served.

No member is added without the sole voter, so a sender that the log does not name was added in another history. A
restore is the operator's choice, which a leftover of the old cluster must not overrule.

A mark keeps a member that has ended from serving again. Its data stays.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final, NamedTuple

from quorate.consensus.log.segments import write_durably
from quorate.consensus.members.membership import Membership
from quorate.consensus.peers.handshake import Hello
from quorate.consensus.raft.messages import ConfState
from quorate.node.disk.directories import sync_directory
from quorate.node.process.lifecycle import OperatorError

MARK: Final = "second-history"  # in the log's directory; holds the evidence


class HistoryStart(NamedTuple):
    """The beginning of a member's history."""

    is_recent: bool  # `Start.begins_history`
    is_founded: bool  # this start has created the log, without asking the other members
    is_restored: bool  # at any time


class Evidence(NamedTuple):
    """The proof of another history. Its sender is refused in any case."""

    text: str
    ends_member: bool = True


class Rivals:
    """The knowledge with which one member judges the hellos of others."""

    def __init__(self, own_id: int, membership: Membership, origin: HistoryStart) -> None:
        """`membership` includes the whole log."""
        self._own_id = own_id
        self._cluster_id = membership.cluster_id
        self._origin = origin
        self._named: frozenset[int] = frozenset()  # all ids that the log has or had
        self._is_untried = origin.is_recent  # and there has been no other member since
        self.note(membership)

    def note(self, membership: Membership) -> None:
        """Record the members, also those of uncommitted entries."""
        self._named |= membership.members.keys() | membership.removed
        self._is_untried = self._is_untried and membership.members.keys() <= {self._own_id}

    def evidence(self, hello: Hello, conf: ConfState, has_served: bool) -> Evidence | None:
        """The proof of another history in a hello. `conf` is as of the log's end."""
        if not hello.knows_receiver or conf.voters != (self._own_id,) or conf.is_joint:
            return None
        sender = f"member {hello.from_id:x} of the cluster {hello.cluster_id:x}"
        is_namesake = hello.cluster_id == self._cluster_id
        if is_namesake and hello.from_id not in self._named:
            ends_member = hello.has_other_leader or not self._origin.is_restored
            return Evidence(f"{sender} knows this member, whose data does not know it", ends_member)
        yields = hello.has_other_leader and (is_namesake or not has_served)
        if self._is_untried and (yields or self._origin.is_founded):
            return Evidence(f"{sender} expects a member of that cluster here")
        return None


def leave_mark(directory: Path, evidence: str) -> OperatorError:
    """Mark the log in `directory`, durable on return. Returns the error with which the node must end."""
    write_durably(directory / MARK, evidence.encode())
    return _refusal(evidence)


def check_mark(directory: Path) -> None:
    """Raise OperatorError if the log in `directory` is marked."""
    if (directory / MARK).exists():
        raise _refusal((directory / MARK).read_text(errors="replace"))


def remove_mark(directory: Path) -> None:
    """Remove the mark, because the operator chose this history."""
    if (directory / MARK).exists():
        (directory / MARK).unlink()
        sync_directory(directory)


def _refusal(evidence: str) -> OperatorError:
    return OperatorError(
        f"this member has begun a second history ({evidence}): if the others have the right data, start it on an empty "
        "data directory with --join and the client URL of one of them, and without --force-new-cluster; if it has the "
        "right data itself, stop the others for good and run `quorateutl recover` with --keep"
    )
