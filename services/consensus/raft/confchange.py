"""Membership changes: the configuration that follows a request, its encoding in the log, and its history.

A CONF entry holds the whole resulting configuration, not the steps to it, so a member needs no earlier entry to
understand one. Any change of the voters goes through a joint configuration. A change of learners alone affects no
majority and takes one entry. A configuration is in force on a member as soon as the entry is in its log (paper section
6). If the log is truncated, the previous configuration is in force again; this is the purpose of the history. Decision
and consequences: docs/adr, "A configuration is in force when appended".
"""

from __future__ import annotations

import struct
from collections.abc import Sequence

from quorate.consensus.raft.messages import ConfChange, ConfChangeKind, ConfState, Refusal

_HEADER = struct.Struct("<BBHHH")  # version, flags, numbers of voters, outgoing voters, learners
_VERSION = 1
_FLAGS = 1  # joint configurations are left automatically; version 0.1.0 requires the bit


def encode(conf: ConfState, context: bytes = b"") -> bytes:
    """Encode the payload of a CONF entry. `context` belongs to the host, for example the address of an added member."""
    ids = (*conf.voters, *conf.outgoing, *conf.learners)
    header = _HEADER.pack(_VERSION, _FLAGS, len(conf.voters), len(conf.outgoing), len(conf.learners))
    return header + struct.pack(f"<{len(ids)}Q", *ids) + context


def decode(payload: bytes) -> tuple[ConfState, bytes]:
    """Decode a payload made by `encode`. Raises ValueError for anything else."""
    if len(payload) < _HEADER.size or payload[0] != _VERSION:
        raise ValueError("not a configuration entry of a known version")
    _, _, voters, outgoing, learners = _HEADER.unpack_from(payload)
    count = voters + outgoing + learners
    end = _HEADER.size + 8 * count
    if len(payload) < end:
        raise ValueError("configuration entry is cut short")
    ids = struct.unpack_from(f"<{count}Q", payload, _HEADER.size)
    conf = ConfState(voters=ids[:voters], outgoing=ids[voters : voters + outgoing], learners=ids[voters + outgoing :])
    return conf, bytes(payload[end:])


def replacement(lost_id: int, fresh_id: int) -> tuple[ConfChange, ConfChange]:
    """The change that readmits a member which lost its log or its vote: under a new id, and without a vote.

    Votes and acknowledgements of the old id must not count any more. The member forgot them and could give them a
    second time, to another candidate or leader. The other members treat the old id as crashed for good.

    The change is committed by a majority without the old id. Every later leader therefore has all entries that were
    committed with its help: any electing majority shares a member that forgot nothing with the majority that
    acknowledged an entry, and with the majority that committed this change. Votes that the old id promised to
    candidates of any term are worthless from then on, because none of these candidates has this change in its log.

    The new id has promised nothing. It becomes a voter by a second change, after it has caught up.
    """
    return ConfChange(ConfChangeKind.REMOVE, lost_id), ConfChange(ConfChangeKind.ADD_LEARNER, fresh_id)


def enter(conf: ConfState, changes: Sequence[ConfChange]) -> ConfState | Refusal:
    """The configuration that follows `conf`: joint if the set of voters changes.

    Refused: a change that changes nothing, the removal of the last voter, and anything while `conf` is joint.
    """
    if conf.is_joint:
        return Refusal.CONF_CHANGE_PENDING
    voters, learners = set(conf.voters), set(conf.learners)
    for change in changes:
        voters.discard(change.member_id)
        learners.discard(change.member_id)
        if change.kind == ConfChangeKind.ADD_VOTER:
            voters.add(change.member_id)
        elif change.kind == ConfChangeKind.ADD_LEARNER:
            learners.add(change.member_id)
    new_voters, new_learners = tuple(sorted(voters)), tuple(sorted(learners))
    if not new_voters or (new_voters, new_learners) == (conf.voters, conf.learners):
        return Refusal.INVALID_CONF_CHANGE
    outgoing = () if new_voters == conf.voters else conf.voters
    return ConfState(new_voters, outgoing, new_learners)


def leave(conf: ConfState) -> ConfState:
    """The configuration after a joint one."""
    assert conf.is_joint
    return ConfState(conf.voters, (), conf.learners)


class Configurations:
    """The configurations of the log that may still be needed: the one in force, and those before it in case of a
    truncation.
    """

    __slots__ = ("_history", "current", "current_index")

    def __init__(self, conf: ConfState, index: int):
        """`conf` is in force at `index`, regardless of the entry that introduced it."""
        self._history: list[tuple[int, ConfState]] = [(index, conf)]
        self.current = conf
        self.current_index = index  # index of the entry that introduced it, or the index at which the history begins

    def append(self, index: int, conf: ConfState) -> None:
        """Add the configuration `conf`, introduced by the entry at `index`."""
        assert index > self.current_index
        self._history.append((index, conf))
        self.current_index, self.current = index, conf

    def maybe_truncate(self, index: int) -> bool:
        """Drop configurations at `index` and after it, as the log did. True if an older configuration is in force
        again.
        """
        if self.current_index < index:
            return False
        while self._history[-1][0] >= index:
            self._history.pop()
            assert self._history, "a committed configuration was truncated"
        self.current_index, self.current = self._history[-1]
        return True

    def compact(self, index: int) -> None:
        """Drop configurations needed only before `index`. The log is never truncated or queried there again."""
        while len(self._history) > 1 and self._history[1][0] <= index:
            del self._history[0]

    def at(self, index: int) -> ConfState:
        """The configuration in force at `index`, which must not be before the compacted part."""
        for start, conf in reversed(self._history):
            if start <= index:
                return conf
        raise AssertionError(f"configuration at index {index} is no longer known")
