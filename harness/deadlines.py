"""A missed deadline: the only failure that a busy machine can cause, and so the only one that may be repeated."""

import asyncio
import time
from collections.abc import Callable
from typing import Final

POLL_S: Final = 0.02
BACK_WITHIN_S: Final = 90.0  # generous, because the machine may be running thirty other busy processes


class MissedDeadline(AssertionError):
    """A condition did not come true in time. Never raise it for a wrong answer or for a process that has ended."""


def check(deadline: float, what: str = "the condition did not come true in time") -> None:
    """Raise `MissedDeadline` with `what` if this time of the monotonic clock has passed."""
    if time.monotonic() > deadline:
        raise MissedDeadline(what)


def wait_until(condition: Callable[[], object], what: str, within_s: float = BACK_WITHIN_S) -> None:
    """Poll until the condition holds. Raises `MissedDeadline` with `what` if the time runs out."""
    deadline = time.monotonic() + within_s
    while not condition():
        check(deadline, f"within {within_s:g} s: {what}")
        time.sleep(POLL_S)


async def until(condition: Callable[[], object], within_s: float = 20.0) -> None:
    """The same in an event loop, for conditions that other tasks or threads make true."""
    deadline = time.monotonic() + within_s
    while not condition():
        check(deadline)
        await asyncio.sleep(0.001)
