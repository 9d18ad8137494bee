"""Hellos that prove a second history, and those that do not."""

from dataclasses import replace

import pytest

from quorate.consensus.loop.rivals import HistoryStart, Rivals
from quorate.consensus.members.membership import Member, Membership
from quorate.consensus.peers.handshake import URGENT, Hello, pack_hello, parse_hello, parse_request
from quorate.consensus.raft.messages import ConfState
from tests.consensus.local_member import member

ALONE = replace(Membership.founded([Member(1, ("http://m1:2380",))]), removed=frozenset({2}))
WITH_LEARNER = replace(ALONE, members={**ALONE.members, 3: Member(3, ("http://m3:2380",), is_learner=True)})
STRANGER = Hello(URGENT, ALONE.cluster_id, 3, 1, knows_receiver=True)
REMOVED = replace(STRANGER, from_id=2, has_other_leader=True)
FOREIGN = replace(STRANGER, cluster_id=7, has_other_leader=True)


FOUNDED = HistoryStart(True, True, False)
STARTS = {  # the origin, and whether the member has served
    "founded": (FOUNDED, True),
    "forced": (HistoryStart(True, False, False), True),
    "restored, silent": (HistoryStart(True, False, True), False),
    "restored, serving": (HistoryStart(True, False, True), True),
    "restarted": (HistoryStart(False, False, False), True),
    "restored, restarted": (HistoryStart(False, False, True), True),
}


@pytest.mark.parametrize(
    ("hello", "verdicts"),  # for each of STARTS: ends, refuses, or has no evidence
    [
        (STRANGER, "eerrer"),
        (replace(STRANGER, has_other_leader=True), "eeeeee"),
        (replace(STRANGER, to_id=9), "eerrer"),  # this member healed once, so the cluster has another id for it
        (replace(STRANGER, knows_receiver=False), "------"),
        (REMOVED, "eeee--"),
        (FOREIGN, "e-e---"),
        (replace(REMOVED, has_other_leader=False), "e-----"),
        (replace(FOREIGN, has_other_leader=False), "e-----"),
        (replace(FOREIGN, knows_receiver=False), "------"),  # a mistyped `member add`
    ],
)
def test_a_sole_voter_judges_a_hello(hello: Hello, verdicts: str) -> None:
    arrived = parse_hello(parse_request(pack_hello(hello, "m1:2380")))
    assert hello == arrived
    found = [Rivals(1, ALONE, origin).evidence(hello, ALONE.conf, served) for origin, served in STARTS.values()]
    assert verdicts == "".join("-" if each is None else "e" if each.ends_member else "r" for each in found)


@pytest.mark.parametrize("conf", [ConfState(), ConfState((1, 4)), ConfState((1,), (1, 4)), ConfState((4,), (), (1,))])
def test_members_may_be_added_while_one_of_several_is_away(conf: ConfState) -> None:
    assert Rivals(1, ALONE, FOUNDED).evidence(STRANGER, conf, False) is None


@pytest.mark.parametrize("hello", [STRANGER, REMOVED, FOREIGN])
def test_a_history_that_had_another_member_is_kept(hello: Hello) -> None:
    judge = Rivals(1, ALONE, FOUNDED)
    for membership in (WITH_LEARNER, ALONE):
        judge.note(membership)
        assert judge.evidence(hello, ALONE.conf, False) is None


@pytest.mark.parametrize("roster", [[], ["http://localhost:2380"]])
async def test_only_a_founder_that_has_asked_nobody_yields_to_a_stray_member_of_another_cluster(tmp_path, roster):
    async with member(tmp_path, roster=roster) as driver:
        evidence = driver.other_history_in(replace(FOREIGN, has_other_leader=False))
        assert (evidence is None) == bool(roster)
