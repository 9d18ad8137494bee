"""Turn the figures of all rounds into rows of tables: one with the goals, and those of the manual."""

import statistics
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby
from math import inf, nan
from pathlib import Path
from typing import Final

from bench.cases.basic import Case, Figures, Goal

UNITS: Final = {"throughput": "/s", "ms": " ms", "mib": " MiB", "s": " s", "bytes": " B"}
WORDS: Final = {
    "throughput": "calls",
    "p50_ms": "median latency",
    "p99_ms": "99th percentile",
    "cpu_s": "CPU time",
    "growth_mib": "growth of the memory",
    "put_cpu_ms": "CPU time for each put",
    "put_sleeps": "sleeps for each put",
    "took_s": "duration",
    "rss_mib": "resident memory after a restart",
    "loaded_rss_mib": "resident memory after loading",
    "private_mib": "private memory",
    "pss_mib": "proportional memory",
    "first_answer_ms": "restart until the first answer",
    "keys_only_ms": "keys only",
    "whole_ms": "with values",
    "kept": "share of the throughput that is left",
    "of_plain": "multiple of a plain restore",
    "of_tenth": "multiple of a tenth of the data",
    "watcher_bytes": "memory per watcher",
    "put_p99_grew": "growth of the 99th percentile",
    "p99_grew": "growth of the 99th percentile",
    "leases_lost": "lost leases",
}

Pair = tuple[Figures, Figures]  # baseline and candidate of one round


@dataclass(frozen=True, slots=True)
class Row:
    """One goal and its result."""

    case: Case
    goal: Goal
    baseline: float
    candidate: float
    ratio_min: float  # of the single rounds
    ratio_max: float
    pairs: int

    @property
    def ratio(self) -> float:
        """Of the medians, so that a table agrees with itself. It lies within the spread."""
        return _ratio(self.baseline, self.candidate)

    @property
    def spread(self) -> str:
        return f"{self.ratio_min:.2f} to {self.ratio_max:.2f}"

    @property
    def judged(self) -> float:
        """The value to which the bound applies."""
        return self.candidate if self.goal.own else self.ratio

    @property
    def passed(self) -> bool:
        """Whether the median is within the bound."""
        return self.goal.met(self.judged)


def _ratio(baseline: float, candidate: float) -> float:
    return candidate / baseline if baseline else inf


def rows(case: Case, pairs: Sequence[Pair]) -> list[Row]:
    """Medians over the rounds."""
    judged = []
    for goal in case.goals:
        name = goal.figure
        both = [(a[name], b[name]) for a, b in pairs if name in a and name in b]
        if not both:
            continue
        ratios = [_ratio(a, b) for a, b in both]
        judged.append(
            Row(
                case,
                goal,
                statistics.median(a for a, _ in both),
                statistics.median(b for _, b in both),
                min(ratios),
                max(ratios),
                len(both),
            )
        )
    return judged


def amount(figure: str, value: float) -> str:
    """Format a figure with its unit and its significant digits."""
    unit = UNITS.get(figure.rpartition("_")[2], "")
    return f"{value:,.0f}{unit}" if value >= 100 else f"{value:.3g}{unit}"


def verdicts(judged: Sequence[Row], names: tuple[str, str]) -> str:
    """A table of all rows with their spread and their goals."""
    lines = [
        f"| case | figure | {names[0]} | {names[1]} | ratio | min … max (pairs) | goal | |",
        "|---|---|---:|---:|---:|---:|---:|---|",
    ]
    for row in judged:
        goal = f"{row.goal} {'itself' if row.goal.own else ''}".strip()
        lines.append(
            f"| {row.case.name} | {row.goal.figure} | {_amounts(row)} | {row.ratio:.3g} "
            f"| {row.ratio_min:.3g} … {row.ratio_max:.3g} ({row.pairs}) | {goal} | {'' if row.passed else 'MISSED'} |"
        )
    return "\n".join(lines)


def table(judged: Sequence[Row], names: tuple[str, str]) -> str:
    """A table for users, with a line for each figure."""
    lines = [f"| case | figure | {names[0]} | {names[1]} | ratio | spread |", "|---|---|---:|---:|---:|---:|"]
    for row in judged:
        figure = WORDS.get(row.goal.figure, row.goal.figure)
        lines.append(f"| {row.case.title} | {figure} | {_amounts(row)} | {row.ratio:.2f} | {row.spread} |")
    return "\n".join(lines)


def comparison(judged: Sequence[Row], names: tuple[str, str]) -> str:
    """A table for users of cases that all have the same figures: a line for each case, and the means."""
    compared = ("throughput", "p99_ms", "cpu_s")
    lines = [
        f"| case | {names[0]} | {names[1]} | {' | '.join(WORDS[figure] for figure in compared)} | spread of calls |",
        "|---|---:|---:|---:|---:|---:|---:|",
    ]
    for case, of_case in groupby(judged, lambda row: row.case):
        found = {row.goal.figure: row for row in of_case}
        ratios = (f"{found[figure].ratio:.2f}" if figure in found else "" for figure in compared)
        calls = found["throughput"]
        lines.append(f"| {case.title} | {_amounts(calls)} | {' | '.join(ratios)} | {calls.spread} |")
    means = " | ".join(f"**{mean(judged, figure):.2f}**" for figure in compared)
    return "\n".join([*lines, f"| **geometric mean** | | | {means} | |"])


def mean(judged: Sequence[Row], figure: str) -> float:
    """The geometric mean of the ratios of one figure. Ratios to or of 0 are left out."""
    ratios = [row.ratio for row in judged if row.goal.figure == figure and 0 < row.ratio < inf]
    return statistics.geometric_mean(ratios) if ratios else nan


def _amounts(row: Row) -> str:
    return f"{amount(row.goal.figure, row.baseline)} | {amount(row.goal.figure, row.candidate)}"


def write(document: Path, place: str, text: str) -> None:
    """Replace the text between the markers of a place. If the document has none, they are added at its end."""
    begin, end = f"<!-- {place}:begin -->", f"<!-- {place}:end -->"
    old = document.read_text() if document.exists() else "# Performance\n"
    before, found, rest = old.partition(begin)
    after = rest.partition(end)[2] if found else "\n"
    document.parent.mkdir(parents=True, exist_ok=True)
    if not found:
        before = before.rstrip("\n") + "\n\n"
    document.write_text(f"{before}{begin}\n{text}\n{end}{after}")
