"""The successor of a leader that is not fit to lead, and the intervals between attempts."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from quorate.consensus.cluster.handover import Complaint, Facts, Fitness, Resignation, successor
from quorate.consensus.loop.replica import Replica, Times
from quorate.consensus.peers.frames import ConditionQuery, ConditionReply
from quorate.consensus.raft.messages import NOBODY, ConfState, Role

SICK = Facts(False, 0, 0, 0, False, 0.0, 0.0, 0, 0.0)
WELL = Facts(True, 0, 0, 0, False, 0.0, 0.0, 0, 0.0)


class Leader:
    """Member 1 of three. `matches` are the match indexes of the others, `connected` the times when they connected."""

    def __init__(self, matches: dict[int, int], connected: dict[int, float]) -> None:
        self.transfers: list[int] = []
        self.sent: list[Any] = []
        self.core = SimpleNamespace(
            role=Role.LEADER,
            term=3,
            conf_state=ConfState((1, 2, 3), learners=(4,)),
            progress=lambda: {number: SimpleNamespace(match_index=match) for number, match in matches.items()},
            transfer_leader=self.transfers.append,
        )
        network: Any = SimpleNamespace(active_since=connected.get, send=self.sent.append)
        self.replica = Replica(1, 1, 0, self.core, None, network, Times(0.1, 1.0), lambda: None)

    def resignation(self, fitness: Fitness) -> Resignation:
        return Resignation(self.replica, SimpleNamespace(applied_index=10), fitness)


@pytest.mark.parametrize(
    ("matches", "connected", "tried", "chosen"),
    [
        ({2: 5, 3: 9, 4: 9}, {2: 1.0, 3: 2.0, 4: 0.0}, set(), 3),  # the most complete log
        ({2: 9, 3: 9}, {2: 2.0, 3: 1.0}, set(), 3),  # the longest connection
        ({2: 9, 3: 9}, {2: 1.0}, set(), 2),
        ({2: 9, 3: 5}, {2: 1.0, 3: 1.0}, {2}, 3),
        ({2: 9}, {2: 1.0}, {2}, 2),
        ({4: 9}, {4: 1.0}, set(), NOBODY),
    ],
)
def test_the_successor(matches: dict[int, int], connected: dict[int, float], tried: set[int], chosen: int) -> None:
    assert successor(Leader(matches, connected).replica, frozenset(tried)) == chosen


def test_the_pause_between_attempts_grows_until_the_member_is_fit() -> None:
    leader = Leader({2: 9, 3: 9}, {2: 1.0, 3: 2.0})
    facts = SICK
    resignation = leader.resignation(Fitness(10, 1.0))

    def tick(now: float) -> None:
        resignation.tick(replace(facts, now=now))
        for number in (2, 3):
            resignation.receive(ConditionReply(number, 1, 3, 10, True), now)
        resignation.tick(replace(facts, now=now))

    times = []
    for now in range(16):
        tick(float(now))
        if len(leader.transfers) > len(times):
            times.append(now)
    assert (times, leader.transfers) == ([0, 2, 6, 14], [2, 3, 2, 2])
    facts = WELL
    tick(100.0)
    facts = SICK
    tick(101.0)
    tick(103.0)
    assert leader.transfers[4:] == [2, 3]


def test_a_follower_hands_nothing_over() -> None:
    follower = Leader({2: 9}, {2: 1.0})
    follower.core.role = Role.FOLLOWER
    follower.resignation(Fitness(10, 1.0)).tick(SICK)
    assert not follower.transfers


ANSWERS = {
    "well": (ConditionReply(2, 1, 3, 10, True), 0.0),
    "well but behind": (ConditionReply(2, 1, 3, 9, True), 0.0),
    "no better": (ConditionReply(2, 1, 3, 11, False), 0.0),
    "well long ago": (ConditionReply(2, 1, 3, 10, True), 1.5),
    "an older version": (None, 0.0),
}


@pytest.mark.parametrize("answer", ANSWERS)
@pytest.mark.parametrize("complaint", Complaint, ids=lambda complaint: complaint.name)
def test_a_leader_hands_over_only_to_a_member_that_is_better_off(complaint: Complaint, answer: str) -> None:
    leader = Leader({2: 9, 3: 9}, {2: 1.0, 3: 0.0})
    fitness: Any = SimpleNamespace(tick=lambda _facts: None, complaint=complaint)
    resignation = leader.resignation(fitness)
    condition, age_s = ANSWERS[answer]
    resignation.tick(SICK)
    assert leader.sent == [ConditionQuery(1, 2, 3), ConditionQuery(1, 3, 3)]
    resignation.receive(ConditionReply(3, 1, 3, 10, False), 2.0)
    if condition is not None:
        resignation.receive(condition, 2.0 - age_s)
    resignation.tick(replace(SICK, now=2.0))
    is_better = {
        "well": True,
        "well but behind": complaint not in (Complaint.LAGS, Complaint.ENDLESS),
        "an older version": complaint in (Complaint.NO_SPACE, Complaint.STILL),
    }.get(answer, False)
    assert leader.transfers == [2] * is_better


def test_a_member_reports_its_condition() -> None:
    member = Leader({}, {})
    member.resignation(Fitness(10, 1.0)).receive(ConditionQuery(2, 1, 3), 0.0)
    assert member.sent == [ConditionReply(1, 2, 3, 10, False)]
