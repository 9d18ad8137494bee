"""The verdict on a run, and the rule for repeating it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from enum import IntEnum


class Late(str):
    """A finding that says only that something took too long. A busy machine can cause it."""

    __slots__ = ()


class Verdict(IntEnum):
    """The values are exit statuses; 2 is argparse's for a wrong command line."""

    PASSED = 0
    FOUND = 1  # a violation of safety, or any other finding that is no missed deadline
    LATE = 3


def verdict(findings: Iterable[str]) -> Verdict:
    """The verdict on a run with these findings."""
    return worst(Verdict.LATE if isinstance(finding, Late) else Verdict.FOUND for finding in findings)


def worst(verdicts: Iterable[Verdict]) -> Verdict:
    """The verdict on several runs."""
    return max(verdicts, key=(Verdict.PASSED, Verdict.LATE, Verdict.FOUND).index, default=Verdict.PASSED)


def repeating_late(seed: int, attempt: Callable[[int], Verdict]) -> Verdict:
    """Run a seed, and run it once more if it only missed deadlines."""
    first = attempt(seed)
    if first is not Verdict.LATE:
        return first
    print(f"REPEATED seed {seed}: it missed a deadline and had no other finding", flush=True)
    return attempt(seed)
