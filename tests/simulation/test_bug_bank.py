"""Whole simulated clusters detect planted bugs, each with its known seed.

`python -m harness.simulation.bugs` searches for new seeds.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator

import pytest

from harness.simulation.bugs.bank import BUGS, Bug, notices, plan_of
from harness.simulation.whole.run import run

NEIGHBOURS = 2  # a change of the services may move a bug to the next seed


@pytest.fixture(autouse=True)
def _silence() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.name)
def test_a_planted_bug_is_detected(bug: Bug) -> None:
    seeds = range(bug.seed, bug.seed + 1 + NEIGHBOURS)
    is_detected = any(notices(bug, seed).violation for seed in seeds)
    assert is_detected, (
        f"seeds {seeds[0]} to {seeds[-1]} do not detect it any more: "
        f"search for another with `python -m harness.simulation.bugs {bug.name}`"
    )


def test_a_restarted_leader_sends_an_image_to_its_only_follower() -> None:
    """The run that detects this bug, without the bug."""
    (bug,) = (bug for bug in BUGS if bug.name == "a_leader_ignores_what_its_database_applied")
    assert "" == run(plan_of(bug, bug.seed)).violation
