"""A lasting condition is logged when it starts, at growing intervals, and when it ends."""

import logging
from collections.abc import Iterator
from itertools import pairwise

import pytest

from quorate.node.logs import Log
from quorate.node.problem_log import AGAIN_S, AGAIN_S_MAX, CALM_S, ProblemLog


@pytest.fixture
def told() -> Iterator[list[tuple[str, dict[str, object]]]]:
    lines: list[tuple[str, dict[str, object]]] = []

    class Keep(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            lines.append((record.getMessage(), record.__dict__["fields"]))

    logger, handler = logging.getLogger("lasting"), Keep()
    logger.setLevel(logging.INFO)
    logger.addHandler(handler)
    yield lines
    logger.removeHandler(handler)


def problem_log() -> ProblemLog:
    return ProblemLog(Log(logging.getLogger("lasting")), "over")


def test_a_condition_is_logged_at_once_and_then_at_growing_intervals(told: list[tuple[str, dict[str, object]]]) -> None:
    problem = problem_log()
    at = []
    for second in range(8 * 3600):
        before = len(told)
        problem.report(float(second), "full", path="db")
        at += [second] * (len(told) - before)
    assert at[:6] == [0, 60, 180, 420, 900, 1860]
    assert {later - earlier for earlier, later in pairwise(at[7:])} == {AGAIN_S_MAX}
    assert told[0] == ("full", {"path": "db"})
    assert told[1] == ("full", {"path": "db", "times": AGAIN_S + 1, "lasting_seconds": AGAIN_S})


def test_the_end_is_logged_once_after_a_calm_time(told: list[tuple[str, dict[str, object]]]) -> None:
    problem = problem_log()
    problem.report_success(0.0)
    problem.report(1.0, "full")
    problem.tick(100.0)
    assert len(told) == 1
    problem.report_success(100.0)
    assert told[1:] == [("over", {"times": 1, "lasted_seconds": 99})]
    problem.report_success(101.0)
    problem.report(200.0, "full")
    assert [message for message, _ in told] == ["full", "over", "full"]


def test_a_condition_that_returns_each_second_has_not_ended(told: list[tuple[str, dict[str, object]]]) -> None:
    problem = problem_log()
    for second in range(50):
        problem.report(second + 0.0, "full")
        problem.report_success(second + 0.5)
        problem.tick(second + 0.7)
    assert [message for message, _ in told] == ["full"]
    problem.tick(49.0 + CALM_S)
    assert [message for message, _ in told] == ["full", "over"]
