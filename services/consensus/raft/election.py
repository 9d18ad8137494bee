"""Elections: timeouts, pre-votes, votes, the leader's quorum check, the leader transfer (paper 5.2)."""

from __future__ import annotations

from quorate.consensus.raft.messages import (
    NOBODY,
    TERM_MAX,
    PreVote,
    PreVoteResp,
    Refusal,
    Role,
    TimeoutNow,
    Vote,
    VoteResp,
)
from quorate.consensus.raft.quorum import VoteResult, vote_result
from quorate.consensus.raft.state import RaftState


def tick_follower(state: RaftState) -> None:
    """Advance the clock of a member that does not lead."""
    state.election_elapsed += 1
    if state.election_elapsed >= state.election_timeout and state.is_promotable():
        state.election_elapsed = 0
        campaign(state)


def tick_leader(state: RaftState) -> None:
    """Advance the clock of a leader. It steps down if no quorum answered within an election timeout."""
    state.election_elapsed += 1
    if state.election_elapsed < state.config.election_ticks:
        return
    state.election_elapsed = 0
    state.transferee = NOBODY  # the transferee did not take over within an election timeout (thesis 3.10)
    active = {member: progress.is_active or member == state.id for member, progress in state.progress.items()}
    if vote_result(state.conf, active) is not VoteResult.WON:
        state.become_follower(state.term, NOBODY)
        return
    for progress in state.progress.values():
        progress.is_active = False


def has_lease(state: RaftState) -> bool:
    """True while this member has a live leader. Other candidates are ignored then, except in a leader transfer (thesis
    4.2.3).
    """
    return state.leader_id != NOBODY and state.election_elapsed < state.config.election_ticks


def campaign(state: RaftState, transfer: bool = False) -> None:
    """Start an election. A pre-vote comes first, except in a leader transfer."""
    if state.role is Role.LEADER or state.stands_back or not state.is_promotable() or state.term >= TERM_MAX:
        return
    if state.config.pre_vote and not transfer:
        _pre_campaign(state)
    else:
        _stand(state, transfer)


def _pre_campaign(state: RaftState) -> None:
    state.become_pre_candidate()
    state.votes = {state.id: True}
    log = state.log
    for voter in _other_voters(state):
        state.messages.append(PreVote(state.id, voter, state.term + 1, log.last_index, log.last_term))
    _count(state)


def _stand(state: RaftState, transfer: bool) -> None:
    """Request votes, after the candidate's state is durable.

    The requests wait for the disk too. Otherwise a candidate that lost the end of its log in a crash could still
    collect the votes granted for the longer log. `note_durable_vote` counts the candidate's own vote.
    """
    state.become_candidate()
    log = state.log
    for voter in _other_voters(state):
        state.hold(Vote(state.id, voter, state.term, log.last_index, log.last_term, transfer))


def _other_voters(state: RaftState) -> list[int]:
    voters = {*state.conf.voters, *state.conf.outgoing}
    return sorted(voters - {state.id})


def note_durable_vote(state: RaftState) -> None:
    """Count a candidate's vote for itself once the vote is durable."""
    durability = state.durability
    if (durability.term, durability.vote) == (state.term, state.id) and state.id not in state.votes:
        state.votes[state.id] = True
        _count(state)


def _count(state: RaftState) -> None:
    result = vote_result(state.conf, state.votes)
    if result is VoteResult.LOST:
        state.become_follower(state.term, NOBODY)
    elif result is VoteResult.WON:
        if state.role is Role.PRE_CANDIDATE:
            _stand(state, transfer=False)
        else:
            state.become_leader()


def _is_up_to_date(state: RaftState, message: Vote | PreVote) -> bool:
    """True if the candidate's log is at least as complete as ours (paper 5.4.1)."""
    return (message.last_term, message.last_index) >= (state.log.last_term, state.log.last_index)


def on_pre_vote(state: RaftState, message: PreVote) -> None:
    """Answer a pre-vote at once. It changes no state here, so nothing has to be durable first."""
    free = state.vote == NOBODY and state.leader_id == NOBODY
    granted = (message.term > state.term or free or state.vote == message.from_id) and _is_up_to_date(state, message)
    term = message.term if granted else state.term
    state.messages.append(PreVoteResp(state.id, message.from_id, term, granted))


def on_vote(state: RaftState, message: Vote) -> None:
    """Grant at most one vote a term, to the first candidate whose log is complete enough (paper 5.2, 5.4.1)."""
    free = state.vote == NOBODY and state.leader_id == NOBODY
    granted = (free or state.vote == message.from_id) and _is_up_to_date(state, message)
    if granted:
        state.vote = message.from_id
        state.election_elapsed = 0
    state.hold(VoteResp(state.id, message.from_id, state.term, granted))


def on_pre_vote_resp(state: RaftState, message: PreVoteResp) -> None:
    """Count an answer to the current pre-vote."""
    if state.role is not Role.PRE_CANDIDATE or message.term != state.term + message.granted:
        return
    state.votes.setdefault(message.from_id, message.granted)
    _count(state)


def on_vote_resp(state: RaftState, message: VoteResp) -> None:
    """Count an answer to the current election."""
    if state.role is Role.CANDIDATE:
        state.votes.setdefault(message.from_id, message.granted)
        _count(state)


def transfer_leader(state: RaftState, transferee: int) -> Refusal | None:
    """Begin a leader transfer. Refuse proposals from now on; send TimeoutNow when the transferee has the whole log."""
    if state.role is not Role.LEADER:
        return Refusal.NOT_LEADER
    if transferee not in state.conf.voters:
        return Refusal.UNKNOWN_MEMBER
    if transferee == state.id or transferee == state.transferee:
        return None
    state.transferee = transferee
    state.election_elapsed = 0
    state.send_due = True
    maybe_send_timeout_now(state)
    return None


def maybe_send_timeout_now(state: RaftState) -> None:
    """Send TimeoutNow if the transferee has the whole log."""
    progress = state.progress.get(state.transferee)
    if progress is not None and progress.match_index == state.log.last_index:
        state.messages.append(TimeoutNow(state.id, state.transferee, state.term))


def on_timeout_now(state: RaftState, message: TimeoutNow) -> None:
    """Campaign at once: the leader chose this member as its successor."""
    if state.role is Role.FOLLOWER:
        campaign(state, transfer=True)
