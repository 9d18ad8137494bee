"""Configurations: their changes, encoding and history, and their majorities compared with plain counting."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.consensus.raft.confchange import Configurations, decode, encode, enter, leave
from quorate.consensus.raft.messages import ConfChange, ConfChangeKind, ConfState, Refusal
from quorate.consensus.raft.quorum import VoteResult, agreed_value, vote_result
from tests.consensus.raft.cores import THREE

ADD, LEARN, REMOVE = ConfChangeKind.ADD_VOTER, ConfChangeKind.ADD_LEARNER, ConfChangeKind.REMOVE
IDS = st.lists(st.integers(1, 2**64 - 1), unique=True, max_size=6).map(lambda ids: tuple(sorted(ids)))
MEMBERS = st.integers(1, 7)
VOTERS = st.sets(MEMBERS, max_size=7).map(lambda ids: tuple(sorted(ids)))
CONFS = st.builds(ConfState, voters=VOTERS.filter(bool), outgoing=VOTERS)


@given(st.builds(ConfState, IDS, IDS, IDS), st.binary(max_size=20))
def test_encoded_configurations_can_be_decoded(conf: ConfState, context: bytes) -> None:
    assert (conf, context) == decode(encode(conf, context))


@pytest.mark.parametrize("payload", [b"", b"\x02" + bytes(7), encode(THREE)[:-1]])
def test_other_bytes_are_rejected_as_a_configuration(payload: bytes) -> None:
    with pytest.raises(ValueError, match="configuration entry"):
        decode(payload)


def test_the_explicit_flag_of_a_joint_configuration_is_ignored() -> None:
    joint = encode(ConfState((1, 2), (1, 2, 3)))
    assert decode(joint[:1] + b"\0" + joint[2:]) == decode(joint)


def test_change_of_voters_is_joint() -> None:
    assert ConfState((1, 2, 3, 4), (1, 2, 3)) == enter(THREE, [ConfChange(ADD, 4)])
    assert ConfState((1, 2), (1, 2, 3)) == enter(THREE, [ConfChange(REMOVE, 3)])


def test_a_demoted_voter_votes_until_the_joint_configuration_ends() -> None:
    joint = enter(THREE, [ConfChange(LEARN, 3)])
    assert joint == ConfState((1, 2), (1, 2, 3), (3,))
    assert joint.is_voter(3)
    assert leave(joint) == ConfState((1, 2), (), (3,))


def test_change_of_learners_needs_no_joint_configuration() -> None:
    grown = enter(THREE, [ConfChange(LEARN, 9)])
    assert grown == ConfState((1, 2, 3), (), (9,))
    assert THREE == enter(grown, [ConfChange(REMOVE, 9)])


def test_replacement_is_one_change() -> None:
    assert ConfState((1, 2, 4), (1, 2, 3)) == enter(THREE, [ConfChange(REMOVE, 3), ConfChange(ADD, 4)])


@pytest.mark.parametrize(
    "changes",
    [[], [ConfChange(ADD, 1)], [ConfChange(REMOVE, 7)], [ConfChange(REMOVE, member) for member in (1, 2, 3)]],
)
def test_empty_changes_and_the_last_voter_are_refused(changes: list[ConfChange]) -> None:
    assert Refusal.INVALID_CONF_CHANGE is enter(THREE, changes)


def test_history_falls_back_when_the_log_is_truncated() -> None:
    history = Configurations(THREE, 5)
    four = ConfState((1, 2, 3, 4))
    history.append(8, four)
    assert not history.maybe_truncate(9)
    assert (history.current, history.at(7), history.at(8)) == (four, THREE, four)
    assert history.maybe_truncate(8)
    assert (history.current, history.current_index) == (THREE, 5)


def test_compaction_keeps_the_configuration_in_force() -> None:
    history = Configurations(THREE, 0)
    four = ConfState((1, 2, 3, 4))
    history.append(8, four)
    history.compact(9)
    assert history.at(9) == four
    with pytest.raises(AssertionError):
        history.at(7)


def has_majority(voters: tuple[int, ...], ids: set[int]) -> bool:
    return len(ids & set(voters)) * 2 > len(voters)


def is_quorum(conf: ConfState, ids: set[int]) -> bool:
    halves = [half for half in (conf.voters, conf.outgoing) if half]
    return all(has_majority(half, ids) for half in halves)


@given(CONFS, st.dictionaries(MEMBERS, st.integers(0, 9)))
def test_agreed_value_is_the_greatest_that_a_quorum_reached(conf: ConfState, values: dict[int, int]) -> None:
    reached = [v for v in range(1, 10) if is_quorum(conf, {m for m, value in values.items() if value >= v})]
    assert max(reached, default=0) == agreed_value(conf, values)


@given(CONFS, st.dictionaries(MEMBERS, st.booleans()))
def test_an_election_is_decided_as_soon_as_no_vote_can_change_it(conf: ConfState, votes: dict[int, bool]) -> None:
    yes = {member for member, vote in votes.items() if vote}
    missing = set(range(1, 8)) - votes.keys()
    if is_quorum(conf, yes):
        expected = VoteResult.WON
    elif is_quorum(conf, yes | missing):
        expected = VoteResult.PENDING
    else:
        expected = VoteResult.LOST
    assert expected is vote_result(conf, votes)


def test_there_is_no_quorum_without_voters() -> None:
    assert agreed_value(ConfState(), {1: 5}) == 0


def test_two_quorums_of_a_configuration_and_its_successor_always_meet() -> None:
    old, new = ConfState((1, 2, 3)), ConfState((4, 5))
    joint = ConfState(new.voters, old.voters)
    assert vote_result(joint, {1: True, 2: True}) is VoteResult.PENDING
    assert vote_result(joint, {4: True, 5: True}) is VoteResult.PENDING
    assert vote_result(joint, {1: True, 2: True, 4: True, 5: True}) is VoteResult.WON
