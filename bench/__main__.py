"""`python -m bench`: Quorate beside real etcd, in alternating rounds, judged against the goals."""

import argparse
import json
import sys
from fnmatch import fnmatch
from pathlib import Path

from bench import report
from bench.cases.backups import BACKUP_CASES
from bench.cases.basic import Case, Context
from bench.cases.failover import FAILOVER_CASES
from bench.cases.floods import FLOOD_CASES
from bench.cases.footprint import FOOTPRINT_CASES
from bench.cases.go_client import GO_CASES, MEAN_GOAL, LoadFailedError
from bench.cases.lists import LIST_CASES
from bench.cases.queries import QUESTION_CASES
from bench.cases.quiet import QUIET_CASES
from bench.cases.watchers import WATCHER_CASES
from harness.nodes import servers
from harness.programs import reference

ROOT = Path(__file__).resolve().parent.parent
ALL = (
    *LIST_CASES,
    *FOOTPRINT_CASES,
    *QUIET_CASES,
    *WATCHER_CASES,
    *BACKUP_CASES,
    *QUESTION_CASES,
    *FLOOD_CASES,
    *FAILOVER_CASES,
    *GO_CASES,
)


def named(pattern: str) -> list[Case]:
    """The cases whose names match."""
    if not (found := [case for case in ALL if fnmatch(case.name, pattern)]):
        raise argparse.ArgumentTypeError(f"no case is named {pattern}; --list names them")
    return found


def parser() -> argparse.ArgumentParser:
    """The options of this program."""
    parser = argparse.ArgumentParser(prog="bench", description=__doc__)
    parser.add_argument("--case", action="extend", type=named, help="only these, such as quiet or 'go-*' (repeatable)")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=5.0, help="length of one measurement")
    parser.add_argument("--megabytes", type=int, default=1024, help="data in the case backup-restore")
    parser.add_argument("--quick", action="store_true", help="one short round: whether everything runs")
    parser.add_argument("--baseline", default="etcd", help="etcd, quorate, an etcd binary or another checkout")
    parser.add_argument("--candidate", default="quorate", help="the same")
    parser.add_argument("--directory", type=Path, default=ROOT / "build" / "bench", help="where the data goes")
    parser.add_argument("--write", type=Path, metavar="FILE", help="put the tables between the markers of FILE")
    parser.add_argument("--list", action="store_true", help="name the cases and their goals")
    return parser


def measure(case: Case, contexts: tuple[Context, Context], rounds: int) -> list[report.Pair]:
    """All rounds of one case, baseline and candidate in turn."""
    pairs: list[report.Pair] = []
    for number in range(rounds):
        baseline, candidate = (dict(case.measure(context)) for context in contexts)
        pairs.append((baseline, candidate))
        print(json.dumps({"case": case.name, "round": number + 1, "figures": [baseline, candidate]}))
        sys.stdout.flush()
    return pairs


def main() -> int:
    """Run the chosen cases. Exits with 1 if a goal was missed, except after a quick run: its figures mean nothing."""
    options = parser().parse_args()
    chosen = [case for case in ALL if not options.case or case in options.case]
    if options.list:
        for case in chosen:
            print(case.name, "-", case.title, *(f"[{goal.figure} {goal}]" for goal in case.goals))
        return 0
    options.directory.mkdir(parents=True, exist_ok=True)
    seconds, warmup = (0.5, 0.2) if options.quick else (options.seconds, 1.0)
    megabytes = 4 if options.quick else options.megabytes
    rounds = 1 if options.quick else options.rounds
    if "etcd" in (options.baseline, options.candidate):
        reference.build()
    judged: list[report.Row] = []
    try:
        products = servers.product(options.baseline), servers.product(options.candidate)
        first, second = (Context(p, options.directory, seconds, warmup, options.quick, megabytes) for p in products)
        with first.stack, second.stack:
            for case in chosen:
                judged += report.rows(case, measure(case, (first, second), rounds))
    except (servers.NotInstalledError, LoadFailedError) as error:
        print(error, file=sys.stderr)
        return 1
    names = (f"{products[0].name} {products[0].version}", f"{products[1].name} {products[1].version}")
    method = f"Measured on {servers.machine()}; medians of {rounds} alternating rounds"
    of_go = [row for row in judged if row.case in GO_CASES]
    own = [row for row in judged if row.case not in GO_CASES]
    print(f"{method}.", report.verdicts(judged, names), sep="\n\n")
    if of_go:
        print(f"\n{report.comparison(of_go, names)}\n\nThe goal for the mean of the calls is {MEAN_GOAL}.")
    if options.write and of_go:
        report.write(options.write, "go-client", f"{method}.\n\n{report.comparison(of_go, names)}")
    if options.write and own:
        report.write(options.write, "bench", f"{method} of {seconds:g} s.\n\n{report.table(own, names)}")
    is_ahead = not of_go or MEAN_GOAL.met(report.mean(of_go, MEAN_GOAL.figure))
    return 0 if options.quick or (is_ahead and all(row.passed for row in judged)) else 1


if __name__ == "__main__":
    sys.exit(main())
