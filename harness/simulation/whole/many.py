"""Runs many seeds in one or several processes, stores one line for each, and totals them."""

from __future__ import annotations

import json
import logging
import sqlite3
import subprocess
import time
from collections import Counter
from collections.abc import Iterable
from concurrent.futures import FIRST_COMPLETED, ProcessPoolExecutor, wait
from itertools import islice
from multiprocessing import get_context
from pathlib import Path
from typing import Any

from harness.simulation.whole.plan import draw
from harness.simulation.whole.run import run
from harness.simulation.whole.system.world import SECOND

Row = dict[str, Any]  # the figures of one seed
SUMMED = (
    "events",
    "checks",
    "simulated_us",
    "operations",
    "answered",
    "told",
    "visits",
    "served",
    "expired",
    "abandoned",
)
REPLAY = "make sim SEED={seed}"


def many(seeds: Iterable[int], jobs: int, seconds: float, figures: Path | None) -> int:
    """Run each seed once and print the totals."""
    lines = lines_of(figures) if figures is not None and figures.exists() else []
    done = {line["seed"] for line in lines}
    left = (seed for seed in seeds if seed not in done)
    started = time.monotonic()
    commit = subprocess.run(["git", "rev-parse", "--short", "HEAD"], capture_output=True, text=True).stdout.strip()
    with ProcessPoolExecutor(jobs, max_tasks_per_child=200, mp_context=get_context("spawn")) as pool:
        running = {pool.submit(measured, seed) for seed in islice(left, jobs)}
        while running:
            ended, running = wait(running, return_when=FIRST_COMPLETED)
            for line in [future.result() for future in ended]:
                lines.append(line)
                line["commit"] = commit
                if figures is not None:
                    with figures.open("a") as file:
                        file.write(json.dumps(line) + "\n")
                if line["violation"]:
                    replay = REPLAY.format(seed=line["seed"])
                    print(f"seed {line['seed']}: {line['violation'][:1000]}\n  replay: {replay}", flush=True)
                if len(lines) % 50 == 0:
                    print(f"{len(lines)} seeds, {time.monotonic() - started:.0f} s", flush=True)
                if time.monotonic() - started < seconds:
                    running |= {pool.submit(measured, seed) for seed in islice(left, 1)}
    return sum_up(lines)


def measured(seed: int) -> Row:
    """Run one seed and return its figures."""
    logging.disable(logging.CRITICAL)
    plan = draw(seed)
    began = time.process_time()
    outcome = run(plan)
    return {
        "seed": seed,
        "sqlite": sqlite3.sqlite_version,
        "life": plan.is_life,
        "nodes": plan.nodes,
        "cpu_s": round(time.process_time() - began, 3),
        "faults": outcome.faults,
        "violation": outcome.violation,
        "hash": outcome.digest,
        **{name: getattr(outcome, name) for name in SUMMED},
    }


def lines_of(path: Path) -> list[Row]:
    return [json.loads(line) for line in path.read_text().splitlines()]


def sum_up(lines: list[Row]) -> int:
    """Print the totals. Returns 1 if there is a violation."""
    faults: Counter[str] = Counter()
    for line in lines:
        faults.update(line["faults"])
    total = {name: sum(line.get(name, 0) for line in lines) for name in (*SUMMED, "cpu_s", "life")}
    failed = [line["seed"] for line in lines if line["violation"]]
    versions = sorted({line.get("sqlite", "unknown") for line in lines})
    numbers = [line["seed"] for line in lines]
    print(
        f"{len(lines)} seeds ({min(numbers, default=0)} to {max(numbers, default=0)}), {total['life']} of them long "
        f"lives, {len(failed)} failed; {total['simulated_us'] / SECOND / 3600:.2f} simulated hours, "
        f"{total['events']} events, {total['checks']} checks, {sum(faults.values())} faults of {len(faults)} kinds, "
        f"{total['operations']} operations judged, {total['told']} events told to watchers, "
        f"{total['visits']} calls judged by rights, {total['served']} rounds of service, "
        f"{total['expired']} leases that ended on time, {total['abandoned']} abandoned writes; "
        f"{total['cpu_s']:.0f} s of "
        f"processor time, {total['events'] / max(total['cpu_s'], 1e-9):.0f} events/s; SQLite {', '.join(versions)}"
    )
    for kind, number in sorted(faults.items()):
        print(f"  {number:6d}  {kind}")
    return 1 if failed else 0
