"""Settings for all tests."""

import os
from pathlib import Path

import pytest

# A new node fills two segments of its log with zeros. That is 128 MiB at their usual size, for each of many nodes.
os.environ.setdefault("QUORATE_WAL_SEGMENT_BYTES", str(8 << 20))

pytest_plugins = ["harness.suite.failures", "harness.suite.replay", "harness.suite.skips"]

TESTS = Path(__file__).parent
# Folders in which many tests start real servers or simulate whole clusters.
SLOW = ("client", "cluster", "conformance", "console", "ctl", "discovery", "proxy", "simulation")


@pytest.hookimpl(tryfirst=True)  # before `-m` selects
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in filter(is_slow, items):
        item.add_marker(pytest.mark.slow)


def is_slow(item: pytest.Item) -> bool:
    return item.path.is_relative_to(TESTS) and item.path.relative_to(TESTS).parts[0] in SLOW
