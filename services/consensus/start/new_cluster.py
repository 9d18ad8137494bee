"""`--force-new-cluster`: a member that lost all others for good continues alone, with its ids and all its data.

An additional entry makes it the only voter. The whole log counts as committed then: the commit index of the lost
members is unknown, and an acknowledged entry must not be dropped.

The other members may still be running and continue their own history. The same index and term must never name different
entries in the two histories, or a database moved from one to the other would be accepted (`loop/histories.py`). The new
history therefore begins many terms later.
"""

from __future__ import annotations

from quorate.consensus.members.known_members import known_membership
from quorate.consensus.raft.confchange import encode
from quorate.consensus.raft.messages import ConfState, Entry, EntryKind, HardState
from quorate.consensus.start.bootstrap import Start
from quorate.node import logs
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.advice import RESTORE_BACKUP

log = logs.named("bootstrap")


def go_alone(start: Start, terms: int) -> None:
    """Append this entry with a term that is `terms` higher; durable on return. Does nothing if the member is alone
    already.
    """
    wal, own = start.wal, start.meta.member_id
    index = wal.last_index
    membership = known_membership(start.meta.membership, wal.recovered, index)
    if own not in membership.members:
        raise OperatorError(
            f"member {own:x} was removed from its cluster; add it again on an empty data directory, or, if no member "
            f"is left, {RESTORE_BACKUP}"
        )
    alone = ConfState(voters=(own,))
    if membership.conf == alone and wal.hard_state.commit == index:
        return
    term = max(wal.hard_state.term, wal.term(index)) + terms
    entry = Entry(index + 1, term, EntryKind.CONF, encode(alone))
    wal.append([entry], HardState(term, own, index + 1))
    wal.recovered.append(entry)
    for member in membership.ordered():
        if member.id != own:
            log.warn("forcing removal of member", member_id=f"{member.id:x}", name=member.name)
