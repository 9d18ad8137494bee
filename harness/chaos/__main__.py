"""`make chaos`: runs with given or fresh seeds, one after the other, and their figures. `sum` totals the stored
figures. The exit status is 1 after a finding, and 3 if all findings are missed deadlines.
"""

from __future__ import annotations

import argparse
import json
import random
import shlex
import signal
import sys
import time
import traceback
from collections import Counter
from itertools import count
from pathlib import Path

import uvloop

from harness.chaos.record import FIGURES, Record
from harness.chaos.run import run
from harness.chaos.verdicts import Late, Verdict, repeating_late, verdict, worst
from harness.deadlines import MissedDeadline
from harness.nodes import servers
from harness.nodes.releases import release

REFUSALS_SHOWN = 5
SUMMED = (
    *("operations", "rounds_served", "unknown", "abandoned", "changes", "events"),
    *("watchers", "locks", "leases", "rights", "visits"),
)


def main() -> int:
    """The exit status: the worst `Verdict` of all runs."""
    parser = argparse.ArgumentParser(prog="python -m harness.chaos", description=__doc__)
    parser.add_argument("--seed", type=int, default=None, help="the first run's; the next ones count up from it")
    parser.add_argument("--seconds", type=float, default=60.0, help="of faults in each run")
    parser.add_argument("--runs", type=int, default=1, help="at least so many")
    parser.add_argument("--hours", type=float, default=0.0, help="go on for so long, however many runs that takes")
    parser.add_argument("--nodes", type=int, default=0, help="1, 3 or 5; 0: drawn, mostly 3")
    parser.add_argument("--only", action="append", default=[], help="part of the names of faults; repeatable")
    parser.add_argument(
        "--upgrade-from",
        metavar="VERSION",
        help="start with members of this release or commit, or of real `etcd`, and replace them one by one",
    )
    parser.add_argument("--repeat-late", action="store_true", help="repeat a seed once if it only missed deadlines")
    parser.add_argument("--sum", type=Path, nargs="?", const=FIGURES, help="add up a file of figures instead")
    arguments = parser.parse_args()
    signal.signal(signal.SIGINT, signal.default_int_handler)  # also in the background, where SIGINT is ignored
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))  # so that the clean-up runs
    if arguments.sum is not None:
        print(json.dumps(summed(arguments.sum), indent=1))
        return 0
    earlier = _earlier(arguments.upgrade_from) if arguments.upgrade_from else None
    more = [f"--only {shlex.quote(word)}" for word in arguments.only]
    more += [f"--upgrade-from {arguments.upgrade_from}"] if earlier is not None else []
    first = arguments.seed if arguments.seed is not None else random.SystemRandom().randrange(1 << 30)

    def attempt(seed: int) -> Verdict:
        size = arguments.nodes or random.Random(f"size {seed}").choice((1, 3, 3, 3, 3, 3, 3, 5))
        print(f"seed {seed}: {size} nodes, {arguments.seconds:g} s of faults", flush=True)
        try:
            record = uvloop.run(run(seed, arguments.seconds, size, arguments.only, earlier))
        except MissedDeadline:  # of the first start; a later one arrives in an ExceptionGroup
            traceback.print_exc(file=sys.stdout)
            return Verdict.LATE
        except Exception:  # an error of the harness itself; the next seeds are still worth running
            traceback.print_exc(file=sys.stdout)
            return Verdict.FOUND
        record.more = " ".join(more)
        record.keep()
        tell(record)
        return verdict(record.findings)

    verdicts = []
    ends = time.monotonic() + arguments.hours * 3600
    for seed in count(first):
        if seed >= first + arguments.runs and time.monotonic() >= ends:
            break
        verdicts.append(repeating_late(seed, attempt) if arguments.repeat_late else attempt(seed))
    return worst(verdicts)


def _earlier(name: str) -> servers.Product:
    return servers.etcd() if name == "etcd" else release(name)


def tell(record: Record) -> None:
    """Print one run."""
    for name, value in record.figures().items():
        if name not in ("findings", "seed", "nodes", "options"):
            print(f"  {name}: {value}")
    for text, times in Counter(record.failures).most_common(REFUSALS_SHOWN):
        print(f"  refused {times} times: {text}")
    for finding in record.findings:
        print(f"  {'LATE' if isinstance(finding, Late) else 'FOUND'} {finding[:2000]}")
    if record.findings:
        print(f"  kept in {record.directory}\n  again: {record.replay}")
    sys.stdout.flush()


def summed(path: Path) -> dict[str, object]:
    """Totals over many runs."""
    runs = [json.loads(line) for line in path.read_text().splitlines()]
    faults: Counter[str] = Counter()
    for one in runs:
        faults.update(one["faults"])
    total = {name: sum(one.get(name, 0) for one in runs) for name in SUMMED}
    return {
        "runs": len(runs),
        "hours": round(sum(one["seconds"] for one in runs) / 3600, 2),
        **total,
        "faults": sum(faults.values()),
        "kinds": len(faults),
        "by kind": dict(sorted(faults.items())),
        "runs with findings": [one["seed"] for one in runs if one["findings"]],
        "commits": sorted({one["commit"] for one in runs}),
    }


if __name__ == "__main__":
    sys.exit(main())
