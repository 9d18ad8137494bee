"""Coroutines on the heap of events, for clients and faults with several steps. They belong to no process."""

from __future__ import annotations

import types
from collections.abc import Callable, Coroutine, Generator
from typing import Any

from harness.simulation.whole.system.world import World

Resume = Callable[..., None]


def start(script: Coroutine[Any, Any, None], is_over: Callable[[], bool] = lambda: False) -> None:
    """Run a script up to its first wait. It is dropped at the end of a wait if `is_over` holds then."""

    def advance(values: tuple[Any, ...] | None) -> None:
        try:
            arrange = script.send(values)
        except StopIteration:
            return
        is_resumed = False

        def resume(*values: Any) -> None:
            nonlocal is_resumed
            if not is_resumed and not is_over():
                is_resumed = True
                advance(values)

        arrange(resume)

    advance(None)


@types.coroutine
def callback(arrange: Callable[[Resume], object]) -> Generator[Any, Any, Any]:
    """Give `arrange` a callback and wait for its first call. Returns the arguments of that call."""
    return (yield arrange)


async def sleep(world: World, duration: int) -> None:
    await callback(lambda resume: world.after(duration, resume))
