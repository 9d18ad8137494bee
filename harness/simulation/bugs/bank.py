"""Runs whole simulated clusters with a planted bug, to prove that some seed detects it."""

from __future__ import annotations

import logging
import sys
from typing import Final

import pytest

from harness.simulation.bugs import answers, log, rights, sick_members, storage
from harness.simulation.bugs.planting import BUGS, Bug
from harness.simulation.whole.plan import PROMPT, Plan, Visitor, draw, with_users
from harness.simulation.whole.run import Outcome, run
from harness.simulation.whole.system import world
from harness.simulation.whole.system.world import MS, SECOND

# Importing these modules fills `BUGS`.
MODULES: Final = (answers, log, rights, sick_members, storage)
EVENTS_MAX: Final = 200_000  # in one run; without a bug it needs about a fifth
SEEDS_MAX: Final = 300
CHEAP_EVENTS: Final = 20_000  # the search stops at a seed that needs no more
SEEDS_MORE: Final = 3  # tried after the first find, for a cheaper one


def plan_of(bug: Bug, seed: int) -> Plan:
    """A short run with only the faults and clients that matter for the bug."""
    plan = draw(seed, kinds=bug.kinds, length=bug.seconds * SECOND)
    visitors = tuple(Visitor(n, kind, seed * 100 + n, bug.think) for n, kind in enumerate(bug.clients))
    lease_ttl = plan.lease_ttl if {"leases", "locks"} & {*bug.clients} else 0
    plan = plan.without(
        visitors=visitors, nodes=bug.nodes or plan.nodes, links=bug.links, lease_ttl=lease_ttl, rest=SECOND
    )
    plan = plan.without(constants={**plan.constants, **PROMPT})  # the known seeds depend on these times
    if bug.catchup_entries:
        plan = plan.without(knobs={**plan.knobs, "catchup_entries": bug.catchup_entries})
    if bug.is_far:
        knobs = {**plan.knobs, "heartbeat_ms": 700, "election_ms": 7000}
        plan = plan.without(knobs=knobs, weather={**plan.weather, "distance": 500 * MS})
    return with_users(plan, bug.users) if bug.users else plan


def notices(bug: Bug, seed: int, events_max: int = EVENTS_MAX) -> Outcome:
    """The outcome of a run with the bug. A violation proves something only if the same run without the bug succeeds."""
    with pytest.MonkeyPatch.context() as patch:
        bug.plant(patch)
        outcome = run_for(plan_of(bug, seed), events_max)
    if bug.says not in outcome.violation:
        outcome.violation = ""
    return outcome


def run_for(plan: Plan, events_max: int) -> Outcome:
    """The outcome of a run, without a violation if `events_max` events did not show one."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(world, "EVENTS_MAX", events_max)
        outcome = run(plan)
    if outcome.events > events_max:
        outcome.violation = ""
    return outcome


def cheapest(bug: Bug) -> Outcome | None:
    """The run with the fewest events among the first seeds that detect the bug. The known seed is tried first."""
    best: Outcome | None = None
    left = SEEDS_MAX
    for seed in (bug.seed, *range(SEEDS_MAX)):
        if not left:
            break
        left -= 1
        outcome = notices(bug, seed, best.events * 2 // 3 if best is not None else EVENTS_MAX)
        if outcome.violation and not run_for(plan_of(bug, seed), 2 * outcome.events).violation:
            best = outcome
            left = 0 if outcome.events <= CHEAP_EVENTS else min(left, SEEDS_MORE)
    return best


def main() -> None:
    """Print a seed for each bug, or for the named ones."""
    logging.disable(logging.CRITICAL)
    wanted = sys.argv[1:]
    for name, bug in BUGS.items():
        if not wanted or name in wanted:
            found = cheapest(bug)
            said = f"seed {found.seed}, {found.events} events: {found.violation[:160]}" if found else "NOT FOUND"
            print(f"{name}: {said}", flush=True)
