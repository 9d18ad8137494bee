"""A plugin of pytest that sorts failures into missed deadlines and findings, and writes both to `--failures FILE`.

The file is written at the regular end of a run. A run that leaves none was killed.
"""

import subprocess
from collections.abc import Generator
from pathlib import Path
from typing import Final

import grpc
import httpx
import pytest

from harness.deadlines import MissedDeadline
from harness.suite.results import Failures

TIMEOUTS: Final = (MissedDeadline, TimeoutError, subprocess.TimeoutExpired, httpx.TimeoutException)


def is_missed_deadline(error: BaseException) -> bool:
    """Whether the error only says that something took too long.

    False for a timeout during the handling of a failed assertion, and for a test that reached its own time limit.
    """
    if _follows_finding(error):
        return False
    if isinstance(error, BaseExceptionGroup):
        return all(map(is_missed_deadline, error.exceptions))
    if isinstance(error, grpc.Call | grpc.aio.AioRpcError):
        return error.code() is grpc.StatusCode.DEADLINE_EXCEEDED
    return isinstance(error, TIMEOUTS)


def _follows_finding(error: BaseException) -> bool:
    earlier = error.__context__
    if isinstance(earlier, AssertionError | pytest.fail.Exception | BaseExceptionGroup):
        return not is_missed_deadline(earlier)
    return earlier is not None and _follows_finding(earlier)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--failures", type=Path, metavar="FILE", help="write the failures by kind, as JSON")


def pytest_configure(config: pytest.Config) -> None:
    if config.option.failures is not None and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Recorder(config.option.failures))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(call: pytest.CallInfo[None]) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    is_late = call.excinfo is not None and is_missed_deadline(call.excinfo.value)
    vars(report)["is_late"] = is_late  # travels from the worker
    return report


class Recorder:
    """Collects the failures of all workers."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._failures = Failures()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            is_late = getattr(report, "is_late", False)  # the report on a crashed worker has no such attribute
            (self._failures.late if is_late else self._failures.found).append(report.nodeid)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._failures.found.append(report.nodeid)

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, error: object) -> None:
        if error is not None:
            self._failures.found.append(f"a worker crashed: {error}")

    def pytest_keyboard_interrupt(self) -> None:
        self._failures.found.append("the run was interrupted")  # also by `pytest.exit`, whose status may be 0

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if session.shouldfail or session.shouldstop:
            self._failures.found.append("the run stopped before its last test")
        self._failures.write(self._path)
