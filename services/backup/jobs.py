"""Long work beside the shipping of changes."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

from quorate.wire import system

R = TypeVar("R")


def in_background(work: Callable[[], R]) -> Future[R]:
    """Run on a thread of its own. Unlike that of a pool, it does not delay the exit while it waits for a target."""
    future: Future[R] = Future()

    def run() -> None:
        try:
            future.set_result(work())
        except Exception as error:  # the owner of the future decides
            future.set_exception(error)

    system.threads.Thread(target=run, daemon=True).start()
    return future
