"""The rule of service judges only members of a healthy, connected majority."""

from __future__ import annotations

import asyncio

import pytest

from harness.chaos.service_rule import SETTLE_S
from harness.checking.service import ServiceRule, Sight

ALL = frozenset(range(3))
ISOLATED = {(0, 1), (1, 0), (0, 2), (2, 0)}
BRIDGE = {(0, 1), (1, 0)}


@pytest.mark.parametrize(
    ("sight", "majority"),
    [
        (Sight(ALL, ALL), {0, 1, 2}),
        (Sight(ALL, frozenset({0, 2})), {0, 2}),
        (Sight(ALL, frozenset({0})), set()),
        (Sight(ALL, ALL, cut=frozenset(ISOLATED)), {1, 2}),
        (Sight(ALL, frozenset({0, 1}), cut=frozenset(ISOLATED)), set()),
        (Sight(ALL, ALL, cut=frozenset(BRIDGE)), set()),
        (Sight(ALL, ALL, poor=frozenset({(0, 1)})), set()),
        (Sight(range(5), frozenset(range(5)), cut=frozenset((a, b) for a in (3, 4) for b in (0, 1, 2))), set()),
    ],
)
def test_the_majority_is_healthy_and_evenly_connected(sight: Sight, majority: set[int]) -> None:
    assert majority == sight.majority(len(sight.members))


def judged(answering: set[int], seconds: int, majorities: dict[int, frozenset[int]]) -> tuple[int, list[int]]:
    """Look once a second. The number of rounds served, and the members that did not serve. `majorities` has the changes
    of the majority by their second.
    """

    async def ask(number: int) -> None:
        if number not in answering:
            await asyncio.Event().wait()

    async def whole() -> tuple[int, list[int]]:
        service = ServiceRule(lambda number: asyncio.create_task(ask(number)), SETTLE_S, answer_within=5.0)
        late, majority = [], ALL
        for second in range(seconds):
            majority = majorities.get(second, majority)
            late += service.look(float(second), majority, len(ALL))
            await asyncio.sleep(0)
        service.close()
        return service.rounds, late

    return asyncio.run(whole())


ROUND = round(SETTLE_S) + 7


def test_members_that_serve_are_asked_again_and_again() -> None:
    rounds, late = judged({0, 1, 2}, 3 * ROUND, {})
    assert rounds >= 2
    assert not late


def test_a_healthy_member_that_does_not_serve_is_found() -> None:
    assert (0, [2]) == judged({0, 1}, ROUND, {})


def test_a_member_that_fails_meanwhile_does_not_have_to_serve() -> None:
    rounds, late = judged({0, 1}, ROUND, {ROUND - 3: frozenset({0, 1})})
    assert (1, []) == (rounds, late)


def test_without_a_majority_nobody_has_to_serve() -> None:
    assert (0, []) == judged(set(), 3 * ROUND, {second: frozenset({second % 3}) for second in range(3 * ROUND)})
