"""Guarantees for the host of a core: the content of a Ready, disk writes, the pace of storage, replay, the proposals
that a leader rejects, and the log below the cache.
"""

import random
from typing import Any

import pytest

from quorate.consensus.raft.core import RaftCore
from quorate.consensus.raft.messages import (
    Append,
    AppendAck,
    AppendReject,
    ConfChange,
    ConfChangeKind,
    Entry,
    EntryKind,
    Forward,
    ForwardRefused,
    HardState,
    Heartbeat,
    HeartbeatAck,
    RaftConfig,
    ReadReq,
    ReadResp,
    Refusal,
    Role,
    VoteResp,
)
from quorate.consensus.raft.progress import ProgressState
from tests.consensus.raft.cores import (
    THREE,
    ListStorage,
    campaigning,
    elected,
    entries_of,
    established_leader,
    make_core,
    make_leader,
    messages_of,
    next_ready,
    reply,
    settle,
    tick,
)


def applied(core: RaftCore) -> list[int]:
    """The indexes that storage gets now."""
    return [entry.index for ready in settle(core) for entry in ready.committed]


def partly_cached(terms: list[int], base_index: int, **options: Any) -> RaftCore:
    """A follower with committed entries of these terms. Only those after `base_index` are in memory."""
    return RaftCore(
        RaftConfig(id=1, pre_vote=False),
        random.Random(1),
        hard_state=HardState(terms[-1], 0, len(terms)),
        conf_state=THREE,
        base_index=base_index,
        base_term=terms[base_index - 1],
        entries=entries_of(terms)[base_index:],
        **options,
    )


def test_an_index_written_three_times_is_acknowledged_by_the_last_write() -> None:
    core = make_core([1])
    numbers = []
    for term, entry_term in ((1, 1), (2, 2), (3, 1)):
        # A leader of term 3 whose log has the entry of term 1 replaces the entry of term 2.
        core.step(Append(2, 1, term, 1, 1, 0, entries_of([entry_term], 2)))
        ready = next_ready(core)
        assert [entry.term for entry in ready.entries] == [entry_term]
        numbers.append(ready.number)
    sent = []
    for number in numbers:
        core.on_persisted(number)
        sent.append(messages_of(settle(core)))
    assert sent == [[], [], [AppendAck(1, 2, 3, 2)]]


def test_leader_counts_itself_only_after_its_disk_write() -> None:
    leader = make_leader()
    leader.propose(b"x")
    ready = next_ready(leader)
    leader.step(AppendAck(2, 1, 1, 2))
    assert leader.commit_index == 1
    leader.on_persisted(ready.number)
    assert leader.commit_index == 2


def test_the_leader_applies_only_after_its_own_disk_write() -> None:
    leader = make_leader()
    leader.propose(b"x")
    ready = next_ready(leader)
    leader.step(AppendAck(2, 1, 1, 2))
    leader.step(AppendAck(3, 1, 1, 2))
    assert leader.commit_index == 2
    assert applied(leader) == [1]
    leader.on_persisted(ready.number)
    assert applied(leader) == [2]


def test_several_appends_are_acknowledged_by_one_message() -> None:
    core = make_core()
    core.step(Append(2, 1, 1, 0, 0, 0, entries_of([1])))
    core.step(Append(2, 1, 1, 1, 1, 0, entries_of([1], 2)))
    assert messages_of(settle(core)) == [AppendAck(1, 2, 1, 2)]


def test_restarted_storage_gets_everything_again() -> None:
    core = make_core([1, 1, 1], commit=3)
    assert core.applied_index == 3
    core.replay_from(1)
    assert applied(core) == [2, 3]
    with pytest.raises(ValueError, match="cannot continue"):
        core.replay_from(4)


def test_replay_reads_uncached_entries_from_storage() -> None:
    terms = [1, 1, 2, 2]
    core = partly_cached(terms, 2, storage=ListStorage(entries_of(terms)))
    assert applied(core) == [1, 2, 3, 4]
    core.compact(4)
    core.replay_from(1)
    assert applied(core) == [2, 3, 4]


def leader_without_cache(dropped: int) -> RaftCore:
    """A new leader whose first four entries are not in memory. Its disk has those after `dropped`."""
    terms = [1, 1, 1, 1]
    return elected(partly_cached(terms, 4, storage=ListStorage(entries_of(terms), dropped), applied_index=4))


def test_a_lagging_follower_gets_entries_from_disk_or_else_a_snapshot() -> None:
    core = leader_without_cache(dropped=1)
    sent = reply(core, AppendReject(2, 1, core.term, 4, 2, 1))
    assert [[e.index for e in m.entries] for m in sent if isinstance(m, Append)] == [[3, 4]]
    core.step(AppendReject(3, 1, core.term, 4, 0, 0))
    assert [ready.snapshot_peers for ready in settle(core)] == [[3]]


def test_old_answers_do_not_restart_probing_or_a_snapshot() -> None:
    leader = make_leader([1, 1, 1])
    for member_id in (2, 3):
        leader.step(AppendAck(member_id, 1, leader.term, leader.last_index))
    settle(leader)
    leader.step(AppendReject(2, 1, leader.term, 2, 1, 1))
    assert leader.progress()[2].state is ProgressState.REPLICATE
    behind = leader_without_cache(dropped=3)
    behind.step(AppendReject(3, 1, behind.term, 4, 0, 0))
    assert [ready.snapshot_peers for ready in settle(behind)] == [[3]]
    behind.step(AppendAck(3, 1, behind.term, 1))
    assert (behind.progress()[3].state, settle(behind)) == (ProgressState.SNAPSHOT, [])
    behind.step(AppendAck(3, 1, behind.term, 3))
    assert behind.progress()[3].state is ProgressState.REPLICATE


def test_committed_entries_stay_cached_until_the_own_disk_has_them() -> None:
    config = RaftConfig(id=1, pre_vote=False)
    core = campaigning(RaftCore(config, random.Random(1), conf_state=THREE, storage=ListStorage([])))
    core.step(VoteResp(2, 1, core.term, True))
    slow = next_ready(core)
    for member_id in (2, 3):
        core.step(AppendAck(member_id, 1, core.term, core.last_index))
    assert core.commit_index == core.last_index
    core.compact(core.last_index)
    core.on_persisted(slow.number)
    assert [entry.kind for ready in settle(core) for entry in ready.committed] == [EntryKind.NOOP]


def test_storage_can_continue_from_the_start_of_the_log_at_the_earliest() -> None:
    core = partly_cached([1, 1, 1, 1], 2, applied_index=2)
    settle(core)
    core.replay_from(2)
    assert applied(core) == [3, 4]
    for index in (1, 5):
        with pytest.raises(ValueError, match="cannot continue"):
            core.replay_from(index)


def test_a_removed_member_learns_the_commit_of_its_removal() -> None:
    leader = make_leader()
    for index in (1, 2, 3):
        if index == 2:
            leader.propose_conf_change([ConfChange(ConfChangeKind.REMOVE, 3)])
        settle(leader)
        leader.step(AppendAck(3, 1, 1, index))
        leader.step(AppendAck(2, 1, 1, index))
    told = [message for message in messages_of(settle(leader)) if message.to_id == 3]
    assert [type(message).__name__ for message in told] == ["Commit"]
    assert 3 not in leader.progress()


def test_leader_without_contact_steps_down_and_refuses_its_reads() -> None:
    leader = established_leader()
    leader.read_index(4)
    tick(leader, 20)
    assert leader.role is Role.FOLLOWER
    assert (4, Refusal.LEADER_CHANGED) in [pair for r in settle(leader) for pair in r.refused_reads]


def test_a_voters_read_request_confirms_the_leader_if_two_are_a_quorum() -> None:
    leader = established_leader()
    assert reply(leader, ReadReq(3, 1, 1, 7)) == [ReadResp(1, 3, 1, 7, 1)]


def test_a_read_request_without_a_term_waits_for_a_round() -> None:
    leader = established_leader()
    assert {type(message) for message in reply(leader, ReadReq(3, 1, 0, 7))} == {Heartbeat}


def test_a_read_request_waits_for_the_committed_no_op() -> None:
    leader = make_leader()
    assert reply(leader, ReadReq(3, 1, 1, 7)) == []
    reply(leader, AppendAck(2, 1, 1, 1))
    assert ReadResp(1, 3, 1, 7, 1) in reply(leader, HeartbeatAck(2, 1, 1, 1))


def test_leader_with_contact_to_a_quorum_stays() -> None:
    leader = make_leader()
    for _ in range(50):
        leader.tick()
        leader.step(HeartbeatAck(3, 1, 1, 0))
    assert leader.role is Role.LEADER


def test_entries_are_plain_values() -> None:
    assert Entry(1, 2, EntryKind.BATCH, b"x") == Entry(1, 2, 1, b"x")


def test_storage_gets_no_more_entries_than_its_limit() -> None:
    core = make_core([1] * 6, apply_bytes_max=2)
    core.step(Append(2, 1, 1, 6, 1, 6, ()))
    assert [entry.index for entry in next_ready(core).committed] == [1, 2]
    ready = core.ready()
    assert ready is None or not ready.committed
    core.on_applied(2)
    assert [entry.index for entry in next_ready(core).committed] == [3, 4]


def test_commit_only_ready_needs_no_sync() -> None:
    core = make_core([1, 1])
    core.step(Heartbeat(2, 1, 1, 2, 0))
    ready = next_ready(core)
    assert not ready.must_sync
    assert ready.hard_state == HardState(1, 0, 2)


def test_nothing_to_do_gives_no_ready() -> None:
    assert make_core().ready() is None


def test_leader_refuses_proposals_when_its_storage_is_far_behind() -> None:
    leader = make_leader(apply_lag_entries_max=3)
    for _ in range(4):
        assert leader.propose(b"x") is None
    leader.on_persisted(next_ready(leader).number)
    leader.step(AppendAck(2, 1, 1, 5))
    leader.ready()
    assert leader.propose(b"x") is Refusal.OVERLOADED
    leader.on_applied(5)
    assert leader.propose(b"x") is None


def test_committed_entries_free_the_limit_on_uncommitted_bytes() -> None:
    leader = make_leader(uncommitted_bytes_max=10)
    assert leader.propose(b"x" * 8) is None
    assert leader.propose(b"x" * 8) is Refusal.OVERLOADED
    settle(leader)
    leader.step(AppendAck(2, 1, 1, 2))
    assert leader.uncommitted_bytes == 0
    assert leader.propose(b"x" * 8) is None


def test_forwarded_proposal_is_appended_or_refused() -> None:
    leader = make_leader()
    reply(leader, Forward(2, 1, 0, 77, EntryKind.ATTR, b"x"))
    assert leader.last_index == 2
    follower = make_core(term=1)
    assert reply(follower, Forward(2, 1, 0, 77, EntryKind.BATCH, b"x")) == [
        ForwardRefused(1, 2, 0, 77, Refusal.NOT_LEADER)
    ]
    follower.step(ForwardRefused(2, 1, 0, 9, Refusal.OVERLOADED))
    assert [ready.refused_proposals for ready in settle(follower)] == [[(9, Refusal.OVERLOADED)]]


def test_a_delayed_proposal_is_accepted_only_in_its_term() -> None:
    """Its sender has proposed it again, as an entry of a later term was committed without it."""
    leader = make_leader(term=3)
    before = leader.last_index
    assert reply(leader, Forward(2, 1, 2, 77, EntryKind.BATCH, b"x")) == []
    assert leader.last_index == before
    reply(leader, Forward(2, 1, leader.term, 78, EntryKind.BATCH, b"x"))
    assert leader.last_index == before + 1


def test_configuration_changes_wait_for_the_no_op_of_the_term() -> None:
    leader = make_leader()
    change = [ConfChange(ConfChangeKind.ADD_LEARNER, 4)]
    assert leader.propose_conf_change(change) is Refusal.NOT_READY
    leader.step(AppendAck(2, 1, 1, 1))
    assert leader.propose_conf_change(change) is None
    assert leader.propose_conf_change(change) is Refusal.CONF_CHANGE_PENDING
