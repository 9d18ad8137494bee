"""Settings for all tests."""

import asyncio
import gc
import inspect
import os
from collections.abc import Generator
from pathlib import Path

import pytest
import uvloop

# A new node fills two segments of its log with zeros. That is 128 MiB at their usual size, for each of many nodes.
os.environ.setdefault("QUORATE_WAL_SEGMENT_BYTES", str(8 << 20))

pytest_plugins = ["harness.suite.failures", "harness.suite.replay", "harness.suite.skips"]

TESTS = Path(__file__).parent
# Folders in which many tests start real servers or simulate whole clusters.
SLOW = ("client", "cluster", "conformance", "console", "ctl", "discovery", "proxy", "simulation", "testing")
# Seconds after which an `async def` test of these folders has missed its deadline. Others have only pytest's limit.
DEADLINES_S = {"api": 40.0, "consensus/peers": 30.0}


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector off the collected tests. Searching them costs a quarter of the collection's time."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.hookimpl(tryfirst=True)  # before `-m` selects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in filter(is_slow, items):
        item.add_marker(pytest.mark.slow)


def is_slow(item: pytest.Item) -> bool:
    return item.path.is_relative_to(TESTS) and item.path.relative_to(TESTS).parts[0] in SLOW


def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Run an `async def` test in a new uvloop, the event loop of the services."""
    test = pyfuncitem.obj
    if not inspect.iscoroutinefunction(test):
        return None
    arguments = {name: pyfuncitem.funcargs[name] for name in inspect.signature(test).parameters}
    deadlines_s = (each for folder, each in DEADLINES_S.items() if pyfuncitem.path.is_relative_to(TESTS / folder))
    uvloop.run(asyncio.wait_for(test(**arguments), next(deadlines_s, None)))
    return True
