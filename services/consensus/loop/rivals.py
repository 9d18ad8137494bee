"""Detects that a member without other voters has begun a second history beside a cluster that counts on it.

Ids are derived from flags. So the emptied founder of a grown cluster founds a cluster of one again, with its old ids,
and an old copy of its disk or a restored one looks the same. A sole voter asks nobody for a vote. Only the members that
dial it can reveal the other history, and they prove it in two ways:

- A member of this cluster that the log does not name. No member is added without the sole voter, so it was added in
  another history.
- A member of any cluster that follows another leader, if this history began at this start. That cluster has a majority
  and expects a member at this address. An older history is not given up for this: its operator chose it.

The member then ends, and a mark keeps it from serving again. Its data stays.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from quorate.consensus.log.segments import write_durably
from quorate.consensus.members.membership import Membership
from quorate.consensus.peers.handshake import Hello
from quorate.consensus.raft.messages import ConfState
from quorate.node.disk.directories import sync_directory
from quorate.node.process.lifecycle import OperatorError

MARK: Final = "second-history"  # in the log's directory; holds the evidence


class Rivals:
    """The knowledge with which one member judges the hellos of others."""

    def __init__(self, own_id: int, membership: Membership, begins_history: bool) -> None:
        """`membership` includes the whole log. `begins_history` is `Start.begins_history`."""
        self._own_id = own_id
        self._cluster_id = membership.cluster_id
        self._named: frozenset[int] = frozenset()  # all ids that the log has or had
        self._is_untried = begins_history  # and there has been no other member since
        self.note(membership)

    def note(self, membership: Membership) -> None:
        """Record the members, also those of uncommitted entries."""
        self._named |= membership.members.keys() | membership.removed
        self._is_untried = self._is_untried and membership.members.keys() <= {self._own_id}

    def evidence(self, hello: Hello, conf: ConfState) -> str:
        """The proof of another history in a hello; empty if there is none. `conf` is as of the log's end."""
        if not hello.knows_receiver or conf.voters != (self._own_id,) or conf.is_joint:
            return ""
        sender = f"member {hello.from_id:x} of the cluster {hello.cluster_id:x}"
        if hello.cluster_id == self._cluster_id and hello.from_id not in self._named:
            return f"{sender} knows this member, whose data does not know it"
        if self._is_untried and hello.has_other_leader:
            return f"{sender} has a leader and expects a member of that cluster here"
        return ""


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
        f"this member has begun a second history ({evidence}): start it on an empty data directory with --join and the "
        "client URL of another member, and without --force-new-cluster; or, if its data is the right one, stop the "
        "others for good and run `quorateutl recover` with --keep"
    )
