"""Checks a peer's message before the Raft core processes it.

Every member applies every committed entry, and again after each restart. An entry that cannot be decoded would
therefore end all members for good. Membership changes are decoded before they enter the log.
"""

from __future__ import annotations

from quorate.consensus.members.membership import Membership
from quorate.consensus.raft.messages import Append, EntryKind, Forward, ImpossibleMessage, Message
from quorate.wire import levels


def check(message: Message, membership: Membership) -> None:
    """Raise ImpossibleMessage for an entry that could not be applied."""
    if isinstance(message, Append):
        for entry in message.entries:
            if entry.kind > EntryKind.NOOP:
                _check_entry(entry.kind, entry.payload, membership)
    elif isinstance(message, Forward) and message.kind == EntryKind.ATTR:
        _check_entry(message.kind, message.payload, membership)
        if levels.unpack(message.payload, 0) is not None:
            raise ImpossibleMessage("only a leader raises the level of the cluster, after it has asked all members")


def _check_entry(kind: int, payload: bytes, membership: Membership) -> None:
    try:
        if kind == EntryKind.CONF:
            membership.with_conf(0, payload)
        elif kind == EntryKind.ATTR:
            membership.with_attributes(0, payload)
        else:
            raise ImpossibleMessage(f"an entry of kind {kind}, which this version does not know")
    except ValueError as error:
        raise ImpossibleMessage(f"a change of the membership that cannot be read: {error}") from error
