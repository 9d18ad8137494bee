"""Hellos that prove a second history, and those that do not."""

from dataclasses import replace

import pytest

from quorate.consensus.loop.rivals import Rivals
from quorate.consensus.members.membership import Member, Membership
from quorate.consensus.peers.handshake import URGENT, Hello, pack_hello, parse_hello, parse_request
from quorate.consensus.raft.messages import ConfState

ALONE = replace(Membership.founded([Member(1, ("http://m1:2380",))]), removed=frozenset({2}))
WITH_LEARNER = replace(ALONE, members={**ALONE.members, 3: Member(3, ("http://m3:2380",), is_learner=True)})
STRANGER = Hello(URGENT, ALONE.cluster_id, 3, 1, knows_receiver=True)
REMOVED = replace(STRANGER, from_id=2, has_other_leader=True)
FOREIGN = replace(STRANGER, cluster_id=7, has_other_leader=True)


@pytest.mark.parametrize(
    ("hello", "at_first_start", "later"),
    [
        (STRANGER, True, True),
        (replace(STRANGER, to_id=9), True, True),  # this member healed once, so the cluster has another id for it
        (replace(STRANGER, knows_receiver=False), False, False),
        (REMOVED, True, False),
        (FOREIGN, True, False),
        (replace(REMOVED, has_other_leader=False), False, False),
        (replace(FOREIGN, has_other_leader=False), False, False),
        (replace(FOREIGN, knows_receiver=False), False, False),  # a mistyped `member add`
    ],
)
def test_a_sole_voter_judges_a_hello(hello: Hello, at_first_start: bool, later: bool) -> None:
    arrived = parse_hello(parse_request(pack_hello(hello, "m1:2380")))
    assert hello == arrived
    found = [bool(Rivals(1, ALONE, is_first).evidence(hello, ALONE.conf)) for is_first in (True, False)]
    assert [at_first_start, later] == found


@pytest.mark.parametrize("conf", [ConfState(), ConfState((1, 4)), ConfState((1,), (1, 4)), ConfState((4,), (), (1,))])
def test_members_may_be_added_while_one_of_several_is_away(conf: ConfState) -> None:
    assert "" == Rivals(1, ALONE, True).evidence(STRANGER, conf)


@pytest.mark.parametrize("hello", [STRANGER, REMOVED, FOREIGN])
def test_a_history_that_had_another_member_is_kept(hello: Hello) -> None:
    judge = Rivals(1, ALONE, True)
    for membership in (WITH_LEARNER, ALONE):
        judge.note(membership)
        assert "" == judge.evidence(hello, ALONE.conf)
