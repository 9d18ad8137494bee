"""The interface of the Raft core: messages, ticks and requests go in, Readys come out.

Deterministic and without I/O: the same calls in the same order give the same Readys. The host's loop is

    core.tick()                             # any number of inputs, in any order
    core.step(message)
    core.propose(payload)
    core.read_index(ctx)

    while (ready := core.ready()) is not None:
        send(ready.messages)                # may leave before the write
        if ready.must_sync:
            write(ready.snapshot, ready.hard_state, ready.entries)
        hand_to_storage(ready.committed)
        answer(ready.read_states, ready.refused_reads, ready.refused_proposals)

    core.on_persisted(ready.number)         # when the disk has finished, in the order of the writes
    core.on_applied(index)                  # when storage has applied

No step waits for another: the host may take the next Ready while the disk still writes the last one. Safety does not
depend on the order in which the host sends. The core holds each vote and each acknowledgement until the write that it
depends on is reported durable.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from quorate.consensus.raft import admission, election, replication
from quorate.consensus.raft.admission import offer
from quorate.consensus.raft.duties import Duties
from quorate.consensus.raft.log import LogStorage, RaftLog
from quorate.consensus.raft.messages import (
    NOBODY,
    TERM_MAX,
    Append,
    AppendAck,
    AppendReject,
    Commit,
    ConfChange,
    ConfState,
    Entry,
    EntryKind,
    Forward,
    ForwardRefused,
    HardState,
    Heartbeat,
    HeartbeatAck,
    ImpossibleMessage,
    InstallSnapshot,
    Message,
    PreVote,
    PreVoteResp,
    RaftConfig,
    ReadReq,
    ReadResp,
    Ready,
    Refusal,
    Role,
    TimeoutNow,
    Vote,
    VoteResp,
)
from quorate.consensus.raft.progress import Progress
from quorate.consensus.raft.state import Dice, RaftState

_NEW = HardState()
_NO_MEMBERS = ConfState()

# Messages that only the leader of their term sends.
_FROM_LEADER = (Append, Heartbeat, Commit, InstallSnapshot, TimeoutNow, ReadResp)


class RaftCore:
    """The Raft state machine of one member."""

    __slots__ = ("_duties", "_state")

    def __init__(
        self,
        config: RaftConfig,
        rng: Dice,
        *,
        hard_state: HardState = _NEW,
        conf_state: ConfState = _NO_MEMBERS,
        base_index: int = 0,
        base_term: int = 0,
        entries: Sequence[Entry] = (),
        storage: LogStorage | None = None,
        applied_index: int = 0,
    ):
        """Start as a follower from the state on disk.

        `entries` is the end of the log, after (base_index, base_term). base_index is committed, and `entries` hold at
        least everything after hard_state.commit. `conf_state` is the configuration in force at base_index: from the
        snapshot, or from `conf_state_at`. A new cluster starts with an empty log and its founders, the same on each of
        them. A member that joins starts without voters and learns them from the leader. Committed entries are handed
        out from applied_index + 1 on. applied_index may be below base_index only if `storage` has the entries between
        the two.
        """
        log = RaftLog(storage, base_index, base_term, entries)
        self._state = RaftState(config, hard_state, log, conf_state, applied_index, rng)
        self._duties = Duties(self._state, hard_state)

    # State that the host may read at any time

    @property
    def id(self) -> int:
        """The id of this member."""
        return self._state.id

    @property
    def term(self) -> int:
        """The current term."""
        return self._state.term

    @property
    def role(self) -> Role:
        """The current role of this member."""
        return self._state.role

    @property
    def leader_id(self) -> int:
        """The known leader, or NOBODY."""
        return self._state.leader_id

    @property
    def first_index(self) -> int:
        """Index of the oldest entry that can still be sent to a follower."""
        return self._state.log.first_index()

    @property
    def last_index(self) -> int:
        """Index of the newest entry, durable or not."""
        return self._state.log.last_index

    @property
    def stable_index(self) -> int:
        """Index of the newest entry reported durable."""
        return self._state.durability.stable_index

    @property
    def commit_index(self) -> int:
        """Index of the newest entry known to be committed."""
        return self._state.commit_index

    @property
    def awaits_commit(self) -> bool:
        """True on a leader that has not committed an entry of its term yet. Its commit index may be too low (paper
        section 8).
        """
        return self._state.role is Role.LEADER and self._state.commit_index < self._state.term_start_index

    @property
    def applied_index(self) -> int:
        """Index of the newest entry that storage reported applied."""
        return self._state.applied_index

    @property
    def is_restoring(self) -> bool:
        """True if the next Ready contains a snapshot that replaces the log."""
        return self._state.restored is not None

    @property
    def uncommitted_bytes(self) -> int:
        """Payload bytes in the leader's log that are not committed yet; 0 on other members."""
        return self._state.uncommitted_bytes

    @property
    def transferee(self) -> int:
        """The member to which this leader transfers the leadership; NOBODY outside a transfer."""
        return self._state.transferee

    @property
    def conf_state(self) -> ConfState:
        """The configuration in force."""
        return self._state.conf

    def conf_state_at(self, index: int) -> ConfState:
        """The configuration in force at `index`, for a snapshot at that index. `index` must not be before the compacted
        part.
        """
        return self._state.confs.at(index)

    def term_at(self, index: int) -> int | None:
        """The term of the entry at `index`; None if the entry is not in the log."""
        return self._state.log.term(index)

    def payload_at(self, index: int) -> bytes | None:
        """The payload of the entry at `index`; None if the entry is not in the log."""
        if not self.first_index <= index <= self.last_index:
            return None
        return self._state.log.entries(index, index, 1)[0].payload

    @property
    def confirmed_read_seq(self) -> int:
        """The newest round of reads that a quorum has confirmed to this leader."""
        return self._state.read_rounds.confirmed_seq

    def progress(self) -> dict[int, Progress]:
        """The leader's view of every member, itself included; empty on other members. Read only."""
        return self._state.progress

    # Time and messages

    def tick(self) -> None:
        """Advance the clock by one tick."""
        state = self._state
        if state.role is not Role.LEADER:
            election.tick_follower(state)
            state.read_requests.tick(state.config.election_ticks // 2)
            return
        election.tick_leader(state)
        state.heartbeat_elapsed += 1
        if state.role is Role.LEADER and state.heartbeat_elapsed >= state.config.heartbeat_ticks:
            state.heartbeat_elapsed = 0
            replication.send_heartbeats(state)

    def step(self, message: Message) -> None:
        """Process a message of another member. Messages may be lost, repeated and reordered.

        Messages must be from members of this cluster and addressed to this member; the host has checked both. Raises
        ImpossibleMessage for a message that contradicts the state here; at most the term has changed then. Raises
        LostEntries if the message proves that this member's log lost entries which it acknowledged: do not use the core
        after that.
        """
        state = self._state
        if message.term != state.term and not self._admit(message):
            return
        _STEPS[type(message)](state, message)

    def _admit(self, message: Message) -> bool:
        """Resolve a difference of terms (paper 5.1); False if the message must be ignored."""
        state = self._state
        kind = type(message)
        if message.term > state.term:
            if message.term > TERM_MAX:
                raise ImpossibleMessage(f"term {message.term} is beyond all terms")
            if kind is PreVote or kind is Vote:
                # A member with a live leader ignores vote requests, so that nobody replaces that leader (thesis 4.2.3).
                if election.has_lease(state) and not (isinstance(message, Vote) and message.transfer):
                    return False
                if kind is PreVote:
                    return True
            elif isinstance(message, PreVoteResp) and message.granted:
                return True
            leader_id = message.from_id if kind in _FROM_LEADER else NOBODY
            state.become_follower(message.term, leader_id)
            return True
        if message.term == 0:
            return kind in (Forward, ForwardRefused, ReadReq)
        if kind is Append or kind is Heartbeat:
            # The sender no longer leads, or this member has a higher term after an isolation. Send the term.
            state.messages.append(HeartbeatAck(state.id, message.from_id, state.term, 0))
        elif kind is PreVote:
            state.messages.append(PreVoteResp(state.id, message.from_id, state.term, False))
        return False

    # Requests of the host

    def propose(self, payload: bytes, kind: int = EntryKind.BATCH, ref: int = 0) -> Refusal | None:
        """Append an entry; a follower forwards it to the leader.

        None means that the entry is on its way, not that it will be committed. If the leader fails, the entry can be
        lost without a notice: it is lost for good if an entry of a later term is committed before it. A refusal by a
        remote leader arrives as (ref, refusal) in Ready.refused_proposals.
        """
        state = self._state
        if state.role is Role.LEADER:
            return offer(state, kind, payload)
        if state.leader_id == NOBODY:
            return Refusal.NO_LEADER
        state.messages.append(Forward(state.id, state.leader_id, state.term, ref, kind, payload))
        return None

    def read_index(self, ctx: int) -> Refusal | None:
        """Request an index at which a linearizable read is safe. Works on any member, learners included.

        The answer arrives in Ready.read_states, or in Ready.refused_reads if the leader changed meanwhile. A leader
        that has not yet committed in its term delays the read until it has. `ctx` never leaves this member. It names
        one read until the read is answered or refused, and a retry needs a new `ctx` (etcd #20418).
        """
        state = self._state
        if state.role is Role.LEADER:
            if len(state.read_rounds) >= state.config.reads_waiting_max:
                return Refusal.OVERLOADED
            state.read_rounds.add(ctx, NOBODY)
            return None
        if state.leader_id == NOBODY:
            return Refusal.NO_LEADER
        if len(state.read_requests) >= state.config.reads_waiting_max:
            return Refusal.OVERLOADED
        state.read_requests.add(ctx)
        return None

    def campaign(self) -> None:
        """Start an election now, with a pre-vote. Does nothing on a leader or a member without a vote."""
        election.campaign(self._state)

    def stand_back(self, stands_back: bool) -> None:
        """Set whether this member refrains from campaigning. It votes in either case."""
        self._state.stands_back = stands_back

    def transfer_leader(self, to_id: int) -> Refusal | None:
        """Transfer the leadership to a voter. Refuse proposals until it leads or an election timeout has passed."""
        return election.transfer_leader(self._state, to_id)

    def propose_conf_change(self, changes: Sequence[ConfChange], context: bytes = b"") -> Refusal | None:
        """Change the membership. Works on the leader only, one change at a time.

        If the set of voters changes, the leader enters a joint configuration and leaves it when that is committed.
        `context` travels in the first entry (confchange.decode). Ready.conf_state reports when a configuration comes
        into force; the configuration is final when its entry is committed.
        """
        return admission.offer_conf_change(self._state, changes, context)

    # Reports of the host

    def on_persisted(self, number: int) -> None:
        """The writes of Ready `number` and of all earlier Readys are durable."""
        state = self._state
        state.messages += state.durability.persisted(number)
        if state.role is Role.LEADER:
            own = state.progress[state.id]
            if own.maybe_advance(state.durability.stable_index):
                replication.maybe_commit(state)
        elif state.role is Role.CANDIDATE:
            election.note_durable_vote(state)

    def on_applied(self, index: int) -> None:
        """Storage has applied all entries up to `index`."""
        state = self._state
        assert index <= state.delivered_index, "applied what was never committed"
        state.applied_index = max(state.applied_index, index)
        delivered = state.delivered
        while delivered and delivered[0][0] <= index:
            state.delivered_bytes -= delivered.popleft()[1]

    def recall_commit(self, index: int, term: int) -> None:
        """Storage applied this entry before a restart, so it is committed, although the disk has an older commit index.

        A new leader may have no other way to learn this: if its majority needs a snapshot, it commits nothing until it
        has sent one, and the snapshot is at this index. Other members must wait for their leader: a database on which
        `--force-new-cluster` ran has applied entries that the cluster never committed.
        """
        if self.awaits_commit and self.term_at(index) == term:
            self._state.advance_commit(index)

    def replay_from(self, applied_index: int) -> None:
        """Storage restarted with all entries up to `applied_index`: hand out the following ones again.

        Raises ValueError if the log no longer has them, or if storage is ahead of the commit index. Only a snapshot
        helps then.
        """
        state = self._state
        if not state.log.first_index() - 1 <= applied_index <= state.commit_index:
            raise ValueError(f"the log cannot continue a storage at index {applied_index}")
        state.applied_index = state.delivered_index = applied_index
        state.delivered.clear()
        state.delivered_bytes = 0

    def report_snapshot(self, member_id: int, ok: bool, index: int = 0) -> None:
        """The member installed the snapshot requested in Ready.snapshot_peers, or the transfer failed.

        `index` is the index of the snapshot that was sent. The member gets no entries until this report.
        """
        replication.report_snapshot(self._state, member_id, ok, index)

    def compact(self, index: int) -> None:
        """Drop entries up to `index` from memory, as far as they are durable and committed.

        Without a storage that reads them back, followers cannot get them any more either. Only applied entries are
        dropped then.
        """
        state = self._state
        settled = state.commit_index if state.log.has_storage else state.applied_index
        index = min(index, settled, state.durability.stable_index)
        state.log.compact(index)
        state.confs.compact(index)

    # Duties

    def ready(self) -> Ready | None:
        """Return all pending duties, or None.

        A leader batches its reads and sends here. Call this once after each batch of inputs, then again until it
        returns None.
        """
        state = self._state
        if state.role is Role.LEADER:
            self._lead()
        else:
            if state.ack_due:
                replication.maybe_acknowledge(state)
            if len(state.read_requests):
                replication.request_read_index(state)
        return self._duties.collect()

    def _lead(self) -> None:
        state = self._state
        if len(state.read_rounds):
            replication.start_reads(state)
        if state.send_due:
            replication.send_appends(state)
        if state.conf_finished:
            _finish_conf_change(state)


def _finish_conf_change(state: RaftState) -> None:
    """Finish a membership change after the new configuration is committed and every member was informed.

    Removed members are dropped, and a removed leader steps down.
    """
    state.conf_finished = False
    members = state.conf.members()
    for member_id in [m for m in state.progress if m not in members and m != state.id]:
        del state.progress[member_id]
    if not state.conf.is_voter(state.id):
        state.become_follower(state.term, NOBODY)
    else:
        replication.confirm_reads(state)  # removed members answer no more


_STEPS: dict[type[Any], Callable[[RaftState, Any], None]] = {
    Append: replication.on_append,
    AppendAck: replication.on_append_ack,
    AppendReject: replication.on_append_reject,
    Heartbeat: replication.on_heartbeat,
    HeartbeatAck: replication.on_heartbeat_ack,
    Commit: replication.on_commit,
    PreVote: election.on_pre_vote,
    PreVoteResp: election.on_pre_vote_resp,
    Vote: election.on_vote,
    VoteResp: election.on_vote_resp,
    TimeoutNow: election.on_timeout_now,
    ReadReq: replication.on_read_req,
    ReadResp: replication.on_read_resp,
    Forward: admission.on_forward,
    ForwardRefused: admission.on_forward_refused,
    InstallSnapshot: replication.on_install_snapshot,
}
