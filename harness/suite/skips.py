"""A plugin of pytest that turns skips into failures in CI, where every program has to be installed.

A test that needs other privileges than those of its user remains skipped. Its reason begins with `PRIVILEGES`.
"""

import os
from collections.abc import Generator
from typing import Final

import pytest

PRIVILEGES: Final = "privileges: "


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    _judge(report)
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    _judge(report)
    return report


def _judge(report: pytest.TestReport | pytest.CollectReport) -> None:
    if os.environ.get("CI") and report.skipped and isinstance(report.longrepr, tuple):
        reason = report.longrepr[2].removeprefix("Skipped: ")
        if not reason.startswith(PRIVILEGES):
            report.outcome, report.longrepr = "failed", f"a skip is a failure in CI: {reason}"
