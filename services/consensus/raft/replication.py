"""Replication of entries to the followers, and their commitment (paper 5.3, 5.4.2).

Sending is lazy. Proposals and acknowledgements only mark work, and one pass per Ready sends as much as each follower's
window allows. Everything that happens during one turn of the host's loop therefore travels in one message. A follower
acknowledges in the same way: at most once per Ready, and only entries that are on its disk.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate.consensus.raft import confchange, election
from quorate.consensus.raft.messages import (
    INDEX_MAX,
    NOBODY,
    Append,
    AppendAck,
    AppendReject,
    Commit,
    Entry,
    EntryKind,
    Heartbeat,
    HeartbeatAck,
    ImpossibleMessage,
    InstallSnapshot,
    LostEntries,
    OtherHistory,
    ReadReq,
    ReadResp,
    ReadState,
    Role,
)
from quorate.consensus.raft.progress import Progress, ProgressState
from quorate.consensus.raft.quorum import agreed_value
from quorate.consensus.raft.state import RaftState

# Leader


def send_appends(state: RaftState) -> None:
    """Send each follower its missing entries, as far as its window allows."""
    state.send_due = False
    for member_id, progress in state.progress.items():
        if member_id != state.id:
            _send_to(state, member_id, progress)


def _send_to(state: RaftState, member_id: int, progress: Progress) -> None:
    if progress.state is ProgressState.PROBE:
        if not progress.is_paused:
            _send_append(state, member_id, progress)
            progress.is_paused = True
        return
    if progress.state is ProgressState.SNAPSHOT:
        return
    config = state.config
    while (
        progress.next_index <= state.log.last_index
        and len(progress.inflights) < config.inflight_appends_max
        and progress.inflight_bytes < config.inflight_bytes_max
    ):
        if not _send_append(state, member_id, progress):
            return
    commit = min(state.commit_index, progress.match_index)
    if commit > progress.commit_sent:
        progress.commit_sent = commit
        state.messages.append(Commit(state.id, member_id, state.term, commit))


def _send_append(state: RaftState, member_id: int, progress: Progress, is_probe: bool = False) -> bool:
    """Send one Append from next_index on. Returns False if a snapshot is needed instead.

    The Append has no entries if there are none to send, or if `is_probe` asks only for the follower's position.
    """
    log = state.log
    prev_index = progress.next_index - 1
    prev_term = log.term(prev_index)
    if prev_term is None or (prev_index < log.cached_index and prev_index + 1 < log.first_index()):
        if progress.is_active:
            progress.become_snapshot()
            state.snapshot_peers.append(member_id)
        return False
    last_index = log.last_index
    if is_probe or prev_index == last_index:
        state.messages.append(Append(state.id, member_id, state.term, prev_index, prev_term, state.commit_index, ()))
        return True
    entries = log.entries(prev_index + 1, last_index, state.config.append_bytes_max)
    state.messages.append(Append(state.id, member_id, state.term, prev_index, prev_term, state.commit_index, entries))
    if progress.state is ProgressState.REPLICATE:
        sent_index = entries[-1].index
        progress.sent(sent_index, sum([len(entry.payload) for entry in entries]))
        progress.commit_sent = max(progress.commit_sent, min(state.commit_index, sent_index))
    return True


def on_append_ack(state: RaftState, message: AppendAck) -> None:
    """A follower has the log up to `match_index` on its disk."""
    progress = state.progress.get(message.from_id)
    if progress is None or state.role is not Role.LEADER:
        return
    match_index = message.match_index
    if match_index > state.log.last_index:
        raise ImpossibleMessage(f"index {match_index} is acknowledged, but the log ends at {state.log.last_index}")
    progress.is_active = True
    advanced = progress.maybe_advance(match_index)
    if progress.state is ProgressState.REPLICATE:
        progress.free_to(match_index)
    elif progress.state is ProgressState.PROBE:
        if advanced or match_index == progress.match_index:
            progress.become_replicate()
    elif match_index + 1 >= state.log.first_index():
        progress.become_replicate()
    state.send_due = True
    if advanced:
        if match_index > state.commit_index:
            maybe_commit(state)
        if message.from_id == state.transferee:
            election.maybe_send_timeout_now(state)


def maybe_commit(state: RaftState) -> None:
    """Commit the entries that a quorum has on disk. Only an entry of this term can commit older ones (paper 5.4.2,
    figure 8).
    """
    index = agreed_value(state.conf, {m: progress.match_index for m, progress in state.progress.items()})
    if index > state.commit_index and index >= state.term_start_index:
        state.advance_commit(index)
        state.send_due = True


def on_append_reject(state: RaftState, message: AppendReject) -> None:
    """Move back towards the last position at which both logs can be equal (paper 5.3, last paragraphs)."""
    progress = state.progress.get(message.from_id)
    if progress is None or state.role is not Role.LEADER:
        return
    progress.is_active = True
    if message.prev_index <= progress.match_index:
        return  # an old rejection: the follower has acknowledged that position since
    if progress.state is ProgressState.REPLICATE:
        progress.become_probe(progress.match_index + 1)
    elif progress.state is ProgressState.PROBE:
        if message.prev_index != progress.next_index - 1:
            return
        agreed = message.hint_index
        if message.hint_term:
            agreed = state.log.last_index_within_term(agreed, message.hint_term)
        progress.become_probe(min(agreed + 1, message.prev_index))
    state.send_due = True


def send_heartbeats(state: RaftState) -> None:
    """Send the tick's heartbeat. The answers also reveal lost Appends."""
    for member_id, progress in state.progress.items():
        if member_id != state.id:
            progress.probe_due = True
            _send_heartbeat(state, member_id, progress)


def _send_heartbeat(state: RaftState, member_id: int, progress: Progress) -> None:
    commit = min(progress.match_index, state.commit_index)
    state.messages.append(Heartbeat(state.id, member_id, state.term, commit, state.read_rounds.seq))


def on_heartbeat_ack(state: RaftState, message: HeartbeatAck) -> None:
    """The follower is alive, and knew no newer leader when the heartbeat arrived."""
    progress = state.progress.get(message.from_id)
    if progress is None or state.role is not Role.LEADER:
        return
    progress.is_active = True
    if progress.probe_due:
        progress.probe_due = False
        _probe_for_losses(state, message.from_id, progress)
    if message.read_seq > progress.read_seq:
        if message.read_seq > state.read_rounds.seq:
            raise ImpossibleMessage(f"read round {message.read_seq} is confirmed before it began")
        progress.read_seq = message.read_seq
        if state.read_rounds.awaits(message.read_seq):
            confirm_reads(state)


def _probe_for_losses(state: RaftState, member_id: int, progress: Progress) -> None:
    progress.is_paused = False
    state.send_due = True
    if progress.state is not ProgressState.REPLICATE or progress.match_index >= state.log.last_index:
        return
    if len(progress.inflights) >= state.config.inflight_appends_max:
        progress.free_first()
    if progress.next_index > state.log.last_index or progress.inflight_bytes >= state.config.inflight_bytes_max:
        _send_append(state, member_id, progress, is_probe=True)  # a follower that missed an Append rejects this one


def report_snapshot(state: RaftState, member_id: int, ok: bool, index: int) -> None:
    """Resume sending after a snapshot, behind it if it arrived. Sending starts with the next answer or tick."""
    progress = state.progress.get(member_id)
    if progress is None or progress.state is not ProgressState.SNAPSHOT:
        return
    progress.become_probe(index + 1 if ok else progress.match_index + 1)
    progress.is_paused = True


# Reads


def start_reads(state: RaftState) -> None:
    """Start a round for the waiting reads, but not before the term's no-op is committed (etcd #7331)."""
    if state.commit_index < state.term_start_index:
        return
    if not state.read_rounds.maybe_start(state.commit_index):
        return
    for member_id, progress in state.progress.items():
        if member_id != state.id and state.conf.is_voter(member_id):
            _send_heartbeat(state, member_id, progress)
    if len(state.conf.voters) == 1:
        confirm_reads(state)  # there is no other voter to confirm them


def confirm_reads(state: RaftState) -> None:
    """Release the reads of all rounds that a quorum has confirmed. The quorum may have changed since a round began."""
    rounds = state.read_rounds
    seqs = {member: progress.read_seq for member, progress in state.progress.items()}
    seqs[state.id] = rounds.seq
    for confirmed in rounds.confirm(agreed_value(state.conf, seqs)):
        for read in confirmed.reads:
            if read.from_id == NOBODY:
                state.read_states.append(ReadState(read.ctx, confirmed.read_index))
            else:
                state.messages.append(ReadResp(state.id, read.from_id, state.term, read.ctx, confirmed.read_index))


def request_read_index(state: RaftState) -> None:
    """Send the leader a request for this follower's waiting reads."""
    if state.leader_id == NOBODY:
        return
    ctx = state.read_requests.maybe_request(state.config.read_rounds_max)
    if ctx is not None:
        state.messages.append(ReadReq(state.id, state.leader_id, state.term, ctx))


def on_read_req(state: RaftState, message: ReadReq) -> None:
    """Answer at once if this member and the sender are a quorum; otherwise add the request to the waiting reads.

    The sender was in this term when it sent the request, which is after its reads began, and this member is in it now.
    So no newer leader was elected before the reads began by a quorum that includes the two. A member that does not lead
    sends no answer: the sender learns of the new leader and repeats the request.
    """
    if state.role is not Role.LEADER:
        return
    is_ready = message.term == state.term and state.commit_index >= state.term_start_index
    if is_ready and agreed_value(state.conf, {state.id: 1, message.from_id: 1}):
        answer = ReadResp(state.id, message.from_id, state.term, message.ctx, state.commit_index)
        state.messages.append(answer)
    elif len(state.read_rounds) < state.config.reads_waiting_max:
        state.read_rounds.add(message.ctx, message.from_id)


def on_read_resp(state: RaftState, message: ReadResp) -> None:
    """Release the reads that waited for this answer of the leader."""
    for ctx in state.read_requests.answer(message.ctx):
        state.read_states.append(ReadState(ctx, message.read_index))


# Follower


def follow_leader(state: RaftState, leader_id: int) -> None:
    """Process the fact that a message of this term's leader arrived: follow it and restart the election timeout."""
    if state.role is not Role.FOLLOWER:
        if state.role is Role.LEADER:
            raise ImpossibleMessage(f"two leaders in term {state.term}")
        state.become_follower(state.term, leader_id)
    state.election_elapsed = 0
    state.follow(leader_id)


def _check_entries(message: Append) -> None:
    """Raise ImpossibleMessage if these entries cannot be part of a log."""
    term = message.prev_term
    for entry in message.entries:
        if not term <= entry.term <= message.term or not entry.term:
            raise ImpossibleMessage(f"entry {entry.index} of term {entry.term} follows one of term {term}")
        term = entry.term
        if entry.kind != EntryKind.BATCH:
            try:
                EntryKind(entry.kind)
                if entry.kind == EntryKind.CONF:
                    confchange.decode(entry.payload)
            except ValueError as error:
                raise ImpossibleMessage(f"entry {entry.index} cannot be read: {error}") from error


def _check_history(state: RaftState, message: Append, index: int) -> None:
    """Raise OtherHistory if the leader has a different entry at the committed `index`.

    The payloads are compared as well, because two clusters that were founded separately count their terms from the same
    start.
    """
    log = state.log
    position = index - message.prev_index
    term = log.term(index)
    is_same = term is None or term == (message.entries[position - 1].term if position else message.prev_term)
    if is_same and position and index >= log.first_index():
        (ours,) = log.entries(index, index, 1)
        is_same = ours == message.entries[position - 1]
    if not is_same:
        raise OtherHistory(f"the committed entry {index} is another one")


def on_append(state: RaftState, message: Append) -> None:
    """Append the leader's entries if the logs agree up to them."""
    _check_entries(message)
    follow_leader(state, message.from_id)
    log = state.log
    entries: Sequence[Entry] = message.entries
    last_index = message.prev_index + len(entries)
    if message.prev_index < state.commit_index:
        settled = state.commit_index - message.prev_index
        _check_history(state, message, min(last_index, state.commit_index))
        entries = entries[settled:]
        last_index = max(last_index, state.commit_index)
    elif log.term(message.prev_index) != message.prev_term:
        hint = log.last_index_within_term(message.prev_index, message.prev_term)
        state.messages.append(
            AppendReject(state.id, message.from_id, state.term, message.prev_index, hint, log.term(hint) or 0)
        )
        return
    entries = log.new_entries(entries)
    if entries:
        state.append_received(entries)
    state.verified_index = max(state.verified_index, last_index)
    if not state.ack_due:
        # Do not acknowledge older entries separately: the acknowledgement after this write covers them.
        state.acked_index = max(state.acked_index, state.durability.stable_index)
        state.ack_due = True
    state.advance_commit(min(message.commit, last_index))


def maybe_acknowledge(state: RaftState) -> None:
    """Acknowledge the entries that are durable and equal to the leader's, once the term is durable too."""
    durability = state.durability
    if state.leader_id == NOBODY or durability.term != state.term:
        return
    match_index = min(durability.stable_index, state.verified_index)
    complete = match_index == state.verified_index
    if complete or match_index > state.acked_index:
        state.acked_index = match_index
        state.messages.append(AppendAck(state.id, state.leader_id, state.term, match_index))
    if complete:
        state.ack_due = False


def on_heartbeat(state: RaftState, message: Heartbeat) -> None:
    """Answer the leader's heartbeat at once: the answer promises nothing about the log."""
    follow_leader(state, message.from_id)
    _learn_commit(state, message.commit)
    state.messages.append(HeartbeatAck(state.id, message.from_id, state.term, message.read_seq))


def on_commit(state: RaftState, message: Commit) -> None:
    """More entries that this member acknowledged are committed."""
    follow_leader(state, message.from_id)
    _learn_commit(state, message.commit)


def _learn_commit(state: RaftState, commit: int) -> None:
    """Advance the commit index. The leader never sends one beyond the entries that this member acknowledged to it."""
    last_index = state.log.last_index
    if commit > last_index:
        raise LostEntries(f"this member acknowledged entry {commit}, and its log ends at {last_index}")
    state.advance_commit(commit)


def on_install_snapshot(state: RaftState, message: InstallSnapshot) -> None:
    """Replace the log by a snapshot, unless the log already has the snapshot's last entry (paper section 7)."""
    follow_leader(state, message.from_id)
    snapshot = message.snapshot
    if snapshot.index > INDEX_MAX or snapshot.term > message.term:
        raise ImpossibleMessage(f"a snapshot at index {snapshot.index} of term {snapshot.term}")
    if snapshot.index > state.commit_index:
        if state.log.term(snapshot.index) == snapshot.term:
            state.advance_commit(snapshot.index)
        else:
            state.restore(snapshot)
    state.verified_index = max(state.verified_index, snapshot.index)
    state.ack_due = True
