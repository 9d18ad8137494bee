"""`make sim`: many seeds, or one. Prints a summary, and for a violation the command that replays it."""

from __future__ import annotations

import argparse
import logging
import signal
import sys
from collections.abc import Iterator
from itertools import count, islice
from pathlib import Path

from harness.simulation.whole.faults.kinds import ATTACKS
from harness.simulation.whole.many import lines_of, many, sum_up
from harness.simulation.whole.plan import draw
from harness.simulation.whole.run import Outcome, run
from harness.simulation.whole.shrink import Shrinker, described
from harness.simulation.whole.system.world import SECOND


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, help="run this one, twice, and shrink it if it fails")
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--seeds", type=int, default=300)
    parser.add_argument(
        "--with-fault",
        action="append",
        default=[],
        choices=sorted(ATTACKS),
        metavar="KIND",
        help="only seeds with it; repeatable",
    )
    parser.add_argument("--seconds", type=float, default=float("inf"), help="begin no further seed after so long")
    parser.add_argument("--jobs", type=int, default=1, help="processes")
    parser.add_argument("--figures", type=Path, help="a line for each seed; those that have one are not run again")
    parser.add_argument("--sum", type=Path, help="add up such a file, and run nothing")
    arguments = parser.parse_args()
    logging.disable(logging.CRITICAL)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that its worker processes end, too
    if arguments.sum is not None:
        return sum_up(lines_of(arguments.sum))
    if arguments.seed is not None:
        return one(arguments.seed)
    seeds = islice(seeds_with(set(arguments.with_fault), arguments.first), arguments.seeds)
    return many(seeds, arguments.jobs, arguments.seconds, arguments.figures)


def seeds_with(kinds: set[str], first: int) -> Iterator[int]:
    """The seeds from `first` on whose plans have a fault of each of these kinds."""
    return (seed for seed in count(first) if kinds <= {fault.kind for fault in draw(seed).faults})


def one(seed: int) -> int:
    """Run a seed twice to show that it repeats exactly, and shrink it if it fails."""
    plan = draw(seed)
    described(plan, print)
    outcome, again = run(plan), run(plan)
    print(said(outcome))
    if again.digest != outcome.digest:
        print(f"NOT DETERMINISTIC: a second run has the hash {again.digest}")
        return 1
    if not outcome.violation:
        return 0
    print(f"violation: {outcome.violation}\nshrinking ...", flush=True)
    shrinker = Shrinker(plan, outcome)
    smaller = shrinker.shrink()
    print(f"after {shrinker.runs} runs this is left, and it still fails:")
    described(smaller, print)
    print(f"{said(shrinker.outcome)}\nviolation: {shrinker.outcome.violation}")
    return 1


def said(outcome: Outcome) -> str:
    return (
        f"seed {outcome.seed}: hash {outcome.digest}, {outcome.events} events, "
        f"{outcome.simulated_us / SECOND:.1f} simulated s, {outcome.operations} operations, "
        f"{outcome.revisions} revisions, {sum(outcome.faults.values())} faults"
    )


if __name__ == "__main__":
    sys.exit(main())
