"""The command of `make test` forgives nothing but one missed deadline. Each kind of failure is planted in a suite."""

import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from textwrap import dedent

import pytest

from harness.nodes.servers import ROOT

pytestmark = pytest.mark.slow  # each test runs a suite

CONFTEST = 'pytest_plugins = ["harness.suite.failures", "harness.suite.replay", "harness.suite.skips"]\n'
HEAD = """
import os, signal, threading
from pathlib import Path
import pytest
from harness import seeds
from harness.deadlines import MissedDeadline
from harness.suite.skips import PRIVILEGES

def is_first(value=None):
    with Path("attempts").open("a") as file:
        print(seeds.drawn() if value is None else value, file=file)
    return len(Path("attempts").read_text().split()) == 1
"""
LATE_ONCE = """
def test_late():
    if is_first():
        raise MissedDeadline("planted")
"""
# Each of these would pass in a second attempt.
FINDINGS = {
    "assertion": "assert False",
    "exception": "raise ValueError",
    "killed": "os.kill(os.getpid(), signal.SIGKILL)",
    "silent exit": "os._exit(0)",
    "exit of pytest": "pytest.exit('planted', returncode=0)",
    "hang": "threading.Event().wait()",
    "assertion, then a late clean-up": "clean_up_late()",
    "assertion beside a deadline": "raise ExceptionGroup('both', [MissedDeadline(), AssertionError()])",
}
CLEAN_UP_LATE = """
def clean_up_late():
    try:
        assert False
    finally:
        raise MissedDeadline("planted")
"""


@dataclass
class Outcome:
    status: int
    output: str
    attempts: list[str]


def run(directory: Path, tests: str, *options: str, **variables: str) -> Outcome:
    (directory / "conftest.py").write_text(CONFTEST)
    (directory / "test_planted.py").write_text(HEAD + dedent(tests))
    (directory / "attempts").touch()
    environment = {name: value for name, value in os.environ.items() if not re.match("CI$|QUORATE_|PYTEST_", name)}
    environment |= {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", **variables}
    environment["PYTEST_PLUGINS"] = "xdist.plugin,pytest_timeout,_hypothesis_pytestplugin"  # the others load slowly
    command = [sys.executable, "-m", "harness.suite", *options]
    ran = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, timeout=200)
    return Outcome(ran.returncode, ran.stdout + ran.stderr, (directory / "attempts").read_text().split())


@pytest.mark.parametrize("kind", FINDINGS)
def test_a_finding_fails_and_is_not_repeated(tmp_path: Path, kind: str) -> None:
    limit = "@pytest.mark.timeout(2)\n" if kind == "hang" else ""
    tests = f"{CLEAN_UP_LATE}\n{limit}def test_found():\n    if is_first():\n        {FINDINGS[kind]}\n"
    outcome = run(tmp_path, tests, "--repeat-late")
    assert (1, 1) == (outcome.status, len(outcome.attempts)), outcome.output
    assert "FOUND " in outcome.output


def test_a_crashed_worker_fails_and_is_not_repeated(tmp_path: Path) -> None:
    tests = "def test_found():\n    if is_first():\n        os.kill(os.getpid(), signal.SIGKILL)\n"
    outcome = run(tmp_path, tests, "--repeat-late", "-n1", "--max-worker-restart=0")
    assert (1, 1) == (outcome.status, len(outcome.attempts)), outcome.output
    assert "FOUND a worker crashed" in outcome.output


@pytest.mark.parametrize("workers", ["-n0", "-n1"])
def test_a_missed_deadline_is_repeated_with_its_seed_and_listed(tmp_path: Path, workers: str) -> None:
    outcome = run(tmp_path, LATE_ONCE, "--repeat-late", workers)
    first, second = outcome.attempts
    assert (0, first) == (outcome.status, second), outcome.output
    assert f"REPEATED after a missed deadline, with seed {first}: test_planted.py::test_late" in outcome.output


@pytest.mark.parametrize("second", ["MissedDeadline", "AssertionError"])
def test_a_second_failure_is_final(tmp_path: Path, second: str) -> None:
    tests = f"def test_late():\n    raise MissedDeadline if is_first() else {second}\n"
    outcome = run(tmp_path, tests, "--repeat-late")
    assert (1, 2) == (outcome.status, len(outcome.attempts)), outcome.output


@pytest.mark.parametrize(
    ("further", "options"),
    [
        ("", []),
        ("def test_found():\n    assert False\n", ["--repeat-late"]),
        ("def test_killed():\n    os.kill(os.getpid(), signal.SIGKILL)\n", ["--repeat-late"]),
        ("def test_not_reached():\n    assert False\n", ["--repeat-late", "--exitfirst"]),
    ],
    ids=["not requested", "finding", "killed", "stopped early"],
)
def test_a_missed_deadline_is_repeated_only_on_request_and_alone(tmp_path: Path, further: str, options: list) -> None:
    outcome = run(tmp_path, LATE_ONCE + further, *options)
    assert (1, 1) == (outcome.status, len(outcome.attempts)), outcome.output


def test_a_run_without_tests_fails(tmp_path: Path) -> None:
    assert 1 == run(tmp_path, "").status


@pytest.mark.parametrize(
    ("tests", "ci", "status"),
    [
        ("def test_a(): pytest.skip('no curl')", "", 0),
        ("def test_a(): pytest.skip('no curl')", "true", 1),
        ("@pytest.mark.skipif(True, reason='no curl')\ndef test_a(): pass", "true", 1),
        ("pytest.importorskip('absent', reason='no curl')", "true", 1),
        ("def test_a(): pytest.skip(PRIVILEGES + 'no curl')", "true", 0),
    ],
    ids=["outside of CI", "in a test", "by a marker", "of a module", "privileges"],
)
def test_a_missing_program_fails_in_ci(tmp_path: Path, tests: str, ci: str, status: int) -> None:
    outcome = run(tmp_path, tests, "-rfEs", CI=ci)
    assert status == outcome.status, outcome.output
    assert "no curl" in outcome.output


@pytest.mark.parametrize("given", ["", "77"])
def test_a_failed_test_prints_its_seed_and_accepts_another(tmp_path: Path, given: str) -> None:
    tests = """
    from hypothesis import given, strategies

    def test_fixed(): assert not seeds.fixed(5)
    def test_drawn(): assert is_first() and False

    @pytest.mark.parametrize("seed", range(3))
    def test_series(seed): assert seed < 2

    @given(strategies.just(0))
    def test_hypothesis(number): assert number
    """
    outcome = run(tmp_path, tests, QUORATE_SEED=given)
    printed = re.findall(r"^QUORATE_SEED=(\d+) pytest", outcome.output, re.MULTILINE)
    assert ([given] * 4 if given else ["5", *outcome.attempts, "2", "0"]) == printed, outcome.output
