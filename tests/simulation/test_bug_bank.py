"""Whole simulated clusters detect planted bugs, each with its known seed.

`python -m harness.simulation.bugs` searches for new seeds.
"""

from __future__ import annotations

import pytest

from harness.simulation.bugs.bank import BUGS, notices, plan_of
from harness.simulation.whole.run import run

NEIGHBOURS = 2  # a change of the services may move a bug to the next seed


@pytest.mark.parametrize("name", BUGS)
def test_a_planted_bug_is_detected(name: str) -> None:
    bug = BUGS[name]
    seeds = range(bug.seed, bug.seed + 1 + NEIGHBOURS)
    is_detected = any(notices(bug, seed).violation for seed in seeds)
    assert is_detected, (
        f"seeds {seeds[0]} to {seeds[-1]} do not detect it any more: "
        f"search for another with `python -m harness.simulation.bugs {name}`"
    )


def test_a_restarted_leader_sends_an_image_to_its_only_follower() -> None:
    """The run that detects this bug, without the bug."""
    bug = BUGS["a_leader_ignores_what_its_database_applied"]
    assert "" == run(plan_of(bug, bug.seed)).violation
