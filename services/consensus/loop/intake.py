"""Decides about each message of a peer: pass it to the Raft core, handle it here, or drop it.

A dropped message counts as lost on the way. Raft repeats whatever still matters.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from quorate.consensus.log import loss_mark
from quorate.consensus.log.space import LogSpace
from quorate.consensus.log.wal import ENTRY_BYTES, Wal, batch_bytes
from quorate.consensus.loop.delays import CommitNews
from quorate.consensus.loop.replica import Replica
from quorate.consensus.loop.storage_stream import StorageStream
from quorate.consensus.members.membership import Membership
from quorate.consensus.peers.frames import (
    CallReply,
    ConditionMessage,
    ConditionQuery,
    ConditionReply,
    ForwardedCall,
    PeerMessage,
    SnapshotAck,
    SnapshotChunk,
    SnapshotEnd,
    SnapshotStart,
)
from quorate.consensus.raft.messages import (
    Append,
    EntryKind,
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
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import levels
from quorate.wire.messages import STORAGE_WORKER, Op, Origin, pack_chunk, pack_command

log = logs.named("raft")

# Tuples, because `isinstance` checks them much faster than unions.
_PROMISED: Final = (Vote, PreVote, Append)  # messages answered with a vote or an acknowledgement
_BESIDE_RAFT: Final = (ForwardedCall, CallReply, ConditionQuery, ConditionReply)
_OF_SNAPSHOTS: Final = (SnapshotStart, SnapshotChunk, SnapshotAck, SnapshotEnd)


class Intake:
    """The way of peer messages into the core of one member."""

    def __init__(
        self,
        replica: Replica,
        wal: Wal,
        space: LogSpace,
        stream: StorageStream,
        news: CommitNews,
        on_message: Callable[[ForwardedCall | CallReply | ConditionMessage], None],
    ) -> None:
        """`on_message` handles the messages that are not Raft's."""
        # The log may lack entries that storage has applied: do not vote or acknowledge yet.
        self.is_unsure = wal.last_index > 0 and replica.core.conf_state.members() != {replica.id}
        self.divergence = Divergence(replica.id, replica.incarnation)
        self.received_appends = 0
        self.impossible_messages = 0
        self._core = replica.core
        self._wal = wal
        self._members = replica.members
        self._network = replica.network
        self._space = space
        self._stream = stream
        self._on_message = on_message
        self._news = news

    def trust_log(self) -> None:
        """Vote and acknowledge from now on."""
        self.is_unsure = False

    def process(self, message: PeerMessage) -> None:
        """Process a message. Raises what `step` raises."""
        if self.is_unsure and isinstance(message, _PROMISED):
            return
        if isinstance(message, Append):
            self.received_appends += 1
            if message.entries and self._space.is_tight and not self._space.reserve(batch_bytes(message.entries)):
                return  # the leader repeats the entries; until then this member lags
        elif isinstance(message, Forward):
            core = self._core
            if core.role is Role.LEADER and not self._space.reserve(len(message.payload) + ENTRY_BYTES):
                refusal = Refusal.TRANSFERRING  # the other member keeps the entry until there is a new leader
                self._network.send(ForwardRefused(core.id, message.from_id, 0, message.ref, refusal))
                return
        elif isinstance(message, _BESIDE_RAFT):
            self._on_message(message)
            return
        assert not isinstance(message, _OF_SNAPSHOTS), "images come by streams of their own"
        if self.step(message) and isinstance(message, Forward):
            self._news.expect(message.from_id, self._core.last_index)

    def step(self, message: Message) -> bool:
        """Pass a message to the core; False if the message was dropped because it breaks the rules of Raft.

        Raises DamagedLog, and marks the log durably, if the message proves that this member lost acknowledged entries.
        """
        try:
            check_entries(message, self._members.current)
            self._core.step(message)
        except LostEntries as loss:
            raise loss_mark.leave_mark(self._wal.directory, str(loss)) from loss
        except ImpossibleMessage as finding:
            if isinstance(finding, OtherHistory):
                self._on_divergence(str(finding))
            self.impossible_messages += 1
            if self.impossible_messages & self.impossible_messages - 1 == 0:  # the first, second, fourth, ...
                kind, sender, count = type(message).__name__, f"{message.from_id:x}", self.impossible_messages
                log.warn("dropped a message", sender=sender, kind=kind, reason=str(finding), dropped=count)
            return False
        return True

    def _on_divergence(self, finding: str) -> None:
        core, divergence = self._core, self.divergence
        is_first = not divergence.finding
        divergence.note(finding, core.leader_id)
        if is_first:
            self._stream.isolate()
            core.propose(divergence.alarm())


def check_entries(message: Message, membership: Membership) -> None:
    """Raise ImpossibleMessage for an entry that could not be applied.

    Every member applies every committed entry, and again after each restart. An entry that cannot be decoded would
    therefore end all members for good. Membership changes are decoded before they enter the log.
    """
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


class Divergence:
    """The reaction to a leader whose history contradicts an entry that is committed on this member.

    Raft excludes this as long as no majority forgets its votes and acknowledgements. Two emptied disks of three are
    enough to cause it, and then only the operator can tell which history is the right one. Both sides therefore stop:
    this member refuses its clients and reports the reason in its status, and the CORRUPT alarm makes the other members
    refuse theirs.
    """

    def __init__(self, member_id: int, incarnation: int) -> None:
        self.finding = ""
        self._member_id = member_id
        self._incarnation = incarnation
        self._alarms = 0

    @property
    def problem(self) -> str:
        """The text for the errors of the status."""
        return f"quorate: this member and its leader have different histories: {self.finding}" if self.finding else ""

    def note(self, finding: str, leader_id: int) -> None:
        """Record that the leader sent a message which contradicts a committed entry."""
        if not self.finding:
            log.error("the leader has another history than this member", leader_id=f"{leader_id:x}", finding=finding)
        self.finding = finding

    def alarm(self) -> bytes:
        """The log entry that raises the alarm."""
        request = rpc.AlarmRequest(
            action=rpc.AlarmRequest.ACTIVATE, memberID=self._member_id, alarm=rpc.AlarmType.CORRUPT
        )
        self._alarms += 1
        origin = Origin(self._member_id, self._incarnation, STORAGE_WORKER)  # the result is not needed
        return pack_chunk(origin, self._alarms, [pack_command(Op.ALARM, request.SerializeToString())])
