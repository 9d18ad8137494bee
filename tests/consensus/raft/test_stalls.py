"""Nothing waits for ever: lost Appends of any size, lost read requests, and rounds whose voters were removed."""

import pytest

from quorate.consensus.raft.messages import (
    Append,
    AppendAck,
    AppendReject,
    ConfChange,
    ConfChangeKind,
    ConfState,
    Heartbeat,
    HeartbeatAck,
    Message,
    ReadReq,
    ReadResp,
    Ready,
)
from quorate.consensus.raft.progress import ProgressState
from tests.consensus.raft.cores import (
    established_leader,
    make_core,
    make_leader,
    messages_of,
    reply,
    settle,
)


def appends_to_2(messages: list[Message]) -> list[Append]:
    return [message for message in messages if isinstance(message, Append) and message.to_id == 2]


@pytest.mark.parametrize(("entries", "size"), [(5, 100), (1, 400), (8, 60)])
def test_a_window_full_of_lost_messages_opens_again(entries: int, size: int) -> None:
    leader = established_leader(append_bytes_max=100, inflight_bytes_max=300)
    for _ in range(entries + 5):
        leader.propose(b"x" * size)
        settle(leader)  # each entry is sent in its own message, and none arrives
    assert leader.progress()[2].state is ProgressState.REPLICATE
    assert leader.progress()[2].next_index <= leader.last_index
    heard: list[Append] = []
    for _ in range(entries + 2):
        leader.tick()
        settle(leader)
        heard += appends_to_2(reply(leader, HeartbeatAck(2, 1, 1, 0)))
        if heard:
            break
    assert heard, "the follower never hears of what it missed"
    answer = reply(leader, AppendReject(2, 1, 1, heard[0].prev_index, 1, 1))
    assert [append.prev_index for append in appends_to_2(answer)] == [1]


def test_reads_that_wait_for_a_removed_voter_are_released() -> None:
    leader = established_leader(conf=ConfState((1, 2)))
    for ctx in (1, 2, 3):
        leader.read_index(ctx)
        settle(leader)
    assert leader.propose_conf_change([ConfChange(ConfChangeKind.REMOVE, 2)]) is None
    settle(leader)
    leader.step(AppendAck(2, 1, 1, 2))  # the last message from this member
    done = settle(leader)
    assert leader.conf_state == ConfState((1,))
    leader.tick()
    done += settle(leader)
    assert [state.ctx for ready in done for state in ready.read_states] == [1, 2, 3]


def test_reads_are_released_if_a_smaller_majority_has_confirmed_them() -> None:
    leader = established_leader(conf=ConfState((1, 2, 3, 4)))
    reply(leader, AppendAck(3, 1, 1, 1))
    for ctx in (1, 2):
        leader.read_index(ctx)
        settle(leader)
        reply(leader, HeartbeatAck(2, 1, 1, ctx))
    assert leader.propose_conf_change([ConfChange(ConfChangeKind.REMOVE, 4)]) is None
    settle(leader)
    done: list[Ready] = []
    for index in (2, 3):
        for member in (2, 3):
            leader.step(AppendAck(member, 1, 1, index))
            done += settle(leader)
    assert leader.conf_state == ConfState((1, 2, 3))
    assert [state.ctx for ready in done for state in ready.read_states] == [1, 2]


def test_a_lost_read_request_is_repeated_although_others_are_answered() -> None:
    follower = make_core(term=1)
    follower.step(Heartbeat(2, 1, 1, 0, 0))
    follower.read_index(1)
    (lost,) = [message for message in messages_of(settle(follower)) if isinstance(message, ReadReq)]
    answered = 0
    for ctx in range(2, 40):
        follower.read_index(ctx)
        for message in messages_of(settle(follower)):
            if isinstance(message, ReadReq):
                answered += 1
                assert message.ctx != lost.ctx
                follower.step(Heartbeat(2, 1, 1, 0, 0))
                follower.step(ReadResp(2, 1, 1, message.ctx, 0))
        if 1 in [state.ctx for ready in settle(follower) for state in ready.read_states]:
            break
        follower.tick()
    else:
        raise AssertionError(f"{answered} questions were answered and the first was not asked again")


@pytest.mark.parametrize(("applied", "commit"), [((3, 2), 3), ((3, 1), 1), ((9, 2), 1), ((0, 0), 1)])
def test_a_new_leader_recalls_a_commit_only_for_an_entry_of_its_log(applied: tuple[int, int], commit: int) -> None:
    leader = make_leader([1, 2, 2, 2], commit=1)
    leader.recall_commit(*applied)
    assert commit == leader.commit_index


def test_a_recalled_commit_confirms_no_read() -> None:
    """Further entries may be committed that this member's storage never got."""
    leader = make_leader([1, 2, 2, 2], commit=1)
    leader.recall_commit(3, 2)
    answers = reply(leader, ReadReq(2, 1, leader.term, 7))
    assert leader.awaits_commit
    assert not any(isinstance(message, ReadResp) for message in answers)
