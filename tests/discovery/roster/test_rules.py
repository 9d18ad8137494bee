"""All combinations of answers, for rosters of up to five positions."""

from itertools import product

import pytest

from quorate.consensus.members.membership import Member
from quorate.consensus.start.member_list import ReportedMembers
from quorate.discovery.roster.rules import (
    Action,
    Census,
    Identity,
    is_dropped,
    left_over,
    next_removal,
    with_data,
    without_data,
)

OWN = Identity(cluster_id=1, member_id=7)
ANSWERS = {
    "silent": None,
    "empty": None,
    "led": ReportedMembers(1, [Member(7, ())], 5),
    "led without it": ReportedMembers(1, [], 9),
    "leaderless": ReportedMembers(1, [], 0),
    "other led": ReportedMembers(2, [], 5),
    "other leaderless": ReportedMembers(2, [], 0),
}
LED = {"led", "led without it"}


def cases(length=4):
    for position in range(length):
        others = [at for at in range(length) if at != position]
        for words in product(ANSWERS, repeat=length - 1):
            said = dict(zip(others, words, strict=True))
            running = {at: ANSWERS[word] for at, word in said.items() if ANSWERS[word]}
            yield position, said, Census(running, {at for at, word in said.items() if word == "empty"})


@pytest.mark.parametrize("size", range(5))
def test_a_member_without_data_founds_only_at_position_0_and_joins_only_one_led_cluster(size):
    for position, said, census in cases():
        words = set(said.values())
        is_all_empty = words <= {"empty", "silent"} and all(said[at] == "empty" for at in said if at < size)
        expected = Action.WAIT
        if position < size and bool(words & LED) != ("other led" in words):
            expected = Action.JOIN
        elif position == 0 < size and is_all_empty:
            expected = Action.FOUND
        assert expected == without_data(position, size, census).action, (position, said)


@pytest.mark.parametrize("is_patient", [True, False])
def test_data_is_doubted_only_by_a_member_that_knows_a_leader(is_patient):
    for position, said, census in cases():
        words, expected = set(said.values()), Action.START
        if "led without it" in words:
            expected = Action.CONFIRM_REMOVAL
        elif "led" not in words and "other led" in words:
            expected = Action.STAY_OUT
        elif "led" not in words and said.get(0) not in (None, "leaderless"):
            may_be_old = "other leaderless" in words or (is_patient and "silent" in map(said.get, range(position)))
            expected = Action.WAIT if may_be_old else Action.START
        assert expected == with_data(position, OWN, census, is_patient).action, (position, said)


def test_no_advice_empties_the_cluster_at_the_lowest_position():
    for position, said, census in cases():
        if "empty its data" in with_data(position, OWN, census, is_patient=False).reason:
            assert not said.get(min(position, *census.running), "").startswith("other"), (position, said)


def test_a_running_member_is_left_over_only_without_a_leader_beside_another_cluster_at_position_0():
    for own, first in product(("led", "leaderless"), ("led", "leaderless", "other led", "other leaderless", "silent")):
        evidence = left_over(ANSWERS[own], ANSWERS.get(first))
        assert ((own, first) == ("leaderless", "other led")) == bool(evidence), (own, first)


def clusters():
    """Each position is absent, a voter or a learner, and each member answers or not."""
    kinds = [None, *product((False, True), repeat=2)]
    for row in product(kinds, repeat=5):
        members = {at: Member(at, (), is_learner=kind[0]) for at, kind in enumerate(row) if kind}
        yield members, {at for at, kind in enumerate(row) if kind and kind[1]}


def has_majority(members, answering):
    voters = {at for at, member in members.items() if not member.is_learner}
    return 2 * len(voters & answering) > len(voters)


@pytest.mark.parametrize("is_shared", [True, False])
@pytest.mark.parametrize("is_overdue", [True, False])
@pytest.mark.parametrize("size", range(6))
def test_a_removal_hits_only_a_surplus_member_and_keeps_the_majority(size, is_shared, is_overdue):
    for members, answering in clusters():
        for position in answering:
            if (removed := next_removal(members, answering, position, size, is_shared, is_overdue)) is not None:
                assert 0 < size <= removed.id
                assert removed.id == position or removed.id not in answering or is_overdue
                assert is_shared or position >= size
                rest = {at: member for at, member in members.items() if at != removed.id}
                assert has_majority(rest, answering) or not has_majority(members, answering)


@pytest.mark.parametrize("size", range(1, 5))
def test_all_surplus_members_go_if_the_staying_ones_have_a_majority(size):
    for members, answering in clusters():
        staying = {at: member for at, member in members.items() if at < size}
        if has_majority(staying, answering):
            for position in sorted(answering, reverse=True):
                while position in members and (removed := next_removal(members, answering, position, size, True)):
                    del members[removed.id]
            assert staying == members


@pytest.mark.parametrize("size", range(1, 5))
def test_one_staying_member_removes_all_overdue_ones(size):
    for members, answering in clusters():
        staying = {at: member for at, member in members.items() if at < size}
        if has_majority(staying, answering):
            while removed := next_removal(members, answering, min(answering), size, True, True):
                del members[removed.id]
            assert staying == members


@pytest.mark.parametrize(
    ("lists", "expected"),
    [
        ([("a", 5)], True),
        ([("abc", 5), ("abc", 5)], True),
        ([("abc", 5)], False),
        ([("abc", 5), ("abc", 0)], False),
        ([("ab", 5), ("ab", 5), ("abx", 6)], False),
        ([("a", 5), ("abx", 0)], True),
        ([], False),
    ],
)
def test_only_a_majority_with_a_leader_shows_that_a_member_was_dropped(lists, expected):
    answers = [ReportedMembers(1, [Member(ord(url), (url,)) for url in urls], index) for urls, index in lists]
    assert expected == is_dropped("x", Census(dict(enumerate(answers))))
