"""The simulation of the Raft core finds bugs: each one here is planted into the core, and some seed has to detect it.

A simulation that never fails proves nothing. Each of these mistakes was made in some implementation of Raft.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import wraps
from typing import Any

import pytest

from harness.simulation.bugs.planting import Patch, Plant, around, instead_of
from harness.simulation.raft_cluster import run_seed
from quorate.consensus.raft import core, election, quorum, replication
from quorate.consensus.raft.durability import Durability
from quorate.consensus.raft.log import RaftLog
from quorate.consensus.raft.messages import (
    Append,
    AppendAck,
    ConfState,
    Entry,
    HeartbeatAck,
    InstallSnapshot,
    Message,
    ReadReq,
    ReadResp,
    Role,
    Vote,
    VoteResp,
)
from quorate.consensus.raft.state import RaftState

SEEDS_MAX = 500
PLANTED: list[tuple[Plant, tuple[str, ...]]] = []


def planted(*kinds: str) -> Callable[[Plant], None]:
    """Register a bug. Its runs have only these kinds of faults, if any are named."""
    return lambda plant: PLANTED.append((plant, kinds))


def on_message(kind: type) -> Callable[[Callable[..., None]], Plant]:
    """Make a plant that lets the decorated function handle messages of this kind."""
    return lambda faulty: wraps(faulty)(lambda patch: patch.setitem(core._STEPS, kind, faulty))


@planted()
@instead_of(replication, "maybe_commit")
def commits_old_terms_by_counting(state: RaftState) -> None:
    index = quorum.agreed_value(state.conf, {m: p.match_index for m, p in state.progress.items()})
    state.advance_commit(index)


@planted()
def sends_votes_before_they_are_durable(patch: Patch) -> None:
    patch.setattr(RaftState, "hold", lambda state, message: state.messages.append(message))


@planted()
@instead_of(replication, "maybe_acknowledge")
def acknowledges_before_the_disk_is_done(state: RaftState) -> None:
    state.messages.append(AppendAck(state.id, state.leader_id, state.term, state.verified_index))
    state.ack_due = False


@planted()
@around(RaftState, "append_own")
def leader_counts_itself_before_its_disk_is_done(original: Any, state: RaftState, kind: int, payload: bytes) -> int:
    index = original(state, kind, payload)
    state.progress[state.id].maybe_advance(index)
    return index


@planted()
@around(replication, "start_reads")
def confirms_reads_without_asking(original: Any, state: RaftState) -> None:
    original(state)
    for progress in state.progress.values():
        progress.read_seq = state.read_rounds.seq
    replication.confirm_reads(state)


@planted()
@on_message(HeartbeatAck)
def accepts_any_late_answer_as_confirmation(state: RaftState, message: HeartbeatAck) -> None:
    replication.on_heartbeat_ack(state, message._replace(read_seq=state.read_rounds.seq))


@planted()
@around(replication, "start_reads")
def serves_reads_before_the_no_op_is_committed(original: Any, state: RaftState) -> None:
    start, state.term_start_index = state.term_start_index, 0
    original(state)
    state.term_start_index = start


@planted("partition")
@on_message(ReadReq)
def answers_followers_without_a_quorum(state: RaftState, message: ReadReq) -> None:
    if state.role is Role.LEADER and state.commit_index >= state.term_start_index:
        answer = ReadResp(state.id, message.from_id, state.term, message.ctx, state.commit_index)
        state.messages.append(answer)


@planted()
def votes_for_incomplete_logs(patch: Patch) -> None:
    patch.setattr(election, "_is_up_to_date", lambda state, message: True)


@planted()
def votes_twice_in_a_term(patch: Patch) -> None:
    def on_vote(state: RaftState, message: Message) -> None:
        state.hold(VoteResp(state.id, message.from_id, state.term, True))

    patch.setitem(core._STEPS, Vote, on_vote)
    patch.setattr("harness.simulation.invariants.check_promise", lambda member, message: None)


@planted()
@instead_of(RaftLog, "new_entries")
def replaces_entries_that_are_equal(log: RaftLog, entries: Sequence[Entry]) -> Sequence[Entry]:
    return entries


@planted()
@on_message(Append)
def commits_entries_that_it_has_not_compared(state: RaftState, message: Any) -> None:
    replication.on_append(state, message)
    state.advance_commit(min(message.commit, state.log.last_index))


@planted()
@instead_of(Durability, "truncate")
def counts_an_old_write_for_a_new_entry(durability: Durability, index: int) -> None:
    durability.written_index = min(durability.written_index, index - 1)
    durability.stable_index = min(durability.stable_index, index - 1)


@planted("change", "partition", "crash")
def ignores_the_old_half_of_a_joint_configuration(patch: Patch) -> None:
    patch.setattr(replication, "agreed_value", lambda c, v: quorum.agreed_value(ConfState(c.voters), v))
    patch.setattr(election, "vote_result", lambda c, v: quorum.vote_result(ConfState(c.voters), v))


@planted()
@on_message(InstallSnapshot)
def installs_old_snapshots(state: RaftState, message: InstallSnapshot) -> None:
    replication.follow_leader(state, message.from_id)
    state.commit_index = min(state.commit_index, message.snapshot.index - 1)
    state.restore(message.snapshot)
    state.verified_index = message.snapshot.index
    state.ack_due = True


@pytest.mark.parametrize(("plant", "kinds"), PLANTED, ids=lambda value: getattr(value, "__name__", ""))
def test_planted_bug_is_found(plant: Plant, kinds: tuple[str, ...], monkeypatch: pytest.MonkeyPatch) -> None:
    plant(monkeypatch)
    for seed in range(SEEDS_MAX):
        try:
            run_seed(seed, kinds)
        except AssertionError:
            return
    pytest.fail(f"no seed of {SEEDS_MAX} noticed")
