"""Decides about each message of a peer: pass it to the Raft core, handle it here, or drop it.

A dropped message counts as lost on the way. Raft repeats whatever still matters.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from quorate.consensus.log import loss_mark
from quorate.consensus.log.space import Room
from quorate.consensus.log.wal import ENTRY_BYTES, Wal, batch_bytes
from quorate.consensus.loop import acceptance
from quorate.consensus.loop.commit_news import CommitNews
from quorate.consensus.loop.distrust import Distrust
from quorate.consensus.loop.replica import Replica
from quorate.consensus.loop.storage_stream import StorageStream
from quorate.consensus.peers.frames import (
    Call,
    CallReply,
    Condition,
    ConditionMessage,
    ConditionQuery,
    PeerMessage,
    SnapshotAck,
    SnapshotChunk,
    SnapshotEnd,
    SnapshotMeta,
)
from quorate.consensus.raft.messages import (
    Append,
    Forward,
    ForwardRefused,
    ImpossibleMessage,
    LostEntries,
    Message,
    OtherHistory,
    PreVote,
    Refusal,
    Role,
    Vote,
)
from quorate.node import logs

log = logs.named("raft")

# Tuples, because `isinstance` checks them much faster than unions.
_PROMISED: Final = (Vote, PreVote, Append)  # messages answered with a vote or an acknowledgement
_BESIDE_RAFT: Final = (Call, CallReply, ConditionQuery, Condition)
_OF_IMAGES: Final = (SnapshotMeta, SnapshotChunk, SnapshotAck, SnapshotEnd)


class Intake:
    """The way of peer messages into the core of one member."""

    def __init__(
        self,
        replica: Replica,
        wal: Wal,
        room: Room,
        stream: StorageStream,
        news: CommitNews,
        on_message: Callable[[Call | CallReply | ConditionMessage], None],
    ) -> None:
        """`on_message` handles the messages that are not Raft's."""
        # The log may lack entries that storage has applied: do not vote or acknowledge yet.
        self.is_unsure = wal.last_index > 0 and replica.core.conf_state.members() != {replica.id}
        self.distrust = Distrust(replica.id, replica.incarnation)
        self.received_appends = 0
        self.impossible_messages = 0
        self._core = replica.core
        self._wal = wal
        self._members = replica.members
        self._network = replica.network
        self._room = room
        self._stream = stream
        self._on_message = on_message
        self._news = news

    def trust_log(self) -> None:
        """Vote and acknowledge from now on."""
        self.is_unsure = False

    def take(self, message: PeerMessage) -> None:
        """Process a message. Raises what `step` raises."""
        if self.is_unsure and isinstance(message, _PROMISED):
            return
        if isinstance(message, Append):
            self.received_appends += 1
            if message.entries and self._room.is_tight and not self._room.takes(batch_bytes(message.entries)):
                return  # the leader repeats the entries; until then this member lags
        elif isinstance(message, Forward):
            core = self._core
            if core.role is Role.LEADER and not self._room.takes(len(message.payload) + ENTRY_BYTES):
                refusal = Refusal.TRANSFERRING  # the other member keeps the entry until there is a new leader
                self._network.send(ForwardRefused(core.id, message.from_id, 0, message.ref, refusal))
                return
        elif isinstance(message, _BESIDE_RAFT):
            self._on_message(message)
            return
        assert not isinstance(message, _OF_IMAGES), "images come by streams of their own"
        if self.step(message) and isinstance(message, Forward):
            self._news.expect(message.from_id, self._core.last_index)

    def step(self, message: Message) -> bool:
        """Pass a message to the core; False if the message was dropped because it breaks the rules of Raft.

        Raises DamagedLog, and marks the log durably, if the message proves that this member lost acknowledged entries.
        """
        try:
            acceptance.check(message, self._members.current)
            self._core.step(message)
        except LostEntries as loss:
            raise loss_mark.leave_mark(self._wal.directory, str(loss)) from loss
        except ImpossibleMessage as finding:
            if isinstance(finding, OtherHistory):
                self._distrust_leader(str(finding))
            self.impossible_messages += 1
            if self.impossible_messages & self.impossible_messages - 1 == 0:  # the first, second, fourth, ...
                kind, sender, count = type(message).__name__, f"{message.from_id:x}", self.impossible_messages
                log.warn("dropped a message", sender=sender, kind=kind, reason=str(finding), dropped=count)
            return False
        return True

    def _distrust_leader(self, finding: str) -> None:
        core, distrust = self._core, self.distrust
        is_first = not distrust.finding
        distrust.note(finding, core.leader_id)
        if is_first:
            self._stream.isolate()
            core.propose(distrust.alarm())
