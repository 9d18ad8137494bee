"""The watchdog kills a service that stands still, and no service that works or waits for work to finish.

The services are real processes; only the time is faked.
"""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness.deadlines import wait_until
from quorate.node.launcher import watchdog
from quorate.node.launcher.watchdog import Activity, Watchdog
from quorate.node.process import scoreboard
from quorate.node.process.scoreboard import Scoreboard

SLOT = scoreboard.PROGRAMS.index("storage")
LONG_S = 120

DEADLOCK = "lock = threading.Lock(); lock.acquire(); print(); lock.acquire()"
STANDING = {
    "deadlock": DEADLOCK,
    "read that never returns": "print(); os.read(os.pipe()[0], 1)",
    "endless sleep": "print(); time.sleep(1e6)",
    "stopped": "print(); os.kill(os.getpid(), signal.SIGSTOP)",
}
WORKING = {
    "long request": "print()\nwhile True: pass",
    "lowest priority": "os.nice(19); print()\nwhile True: pass",
    "wait for a working thread": f"threading.Thread(target=hashlib.pbkdf2_hmac, args=('md5', b'', b'', 2**30)).start(); {DEADLOCK}",  # noqa: E501
}


class Node:
    """A scoreboard and a watchdog with one service."""

    def __init__(self, pid: int, examine=watchdog.examine) -> None:
        self.scoreboard, self.pid, self.now, self.killed = Scoreboard(), pid, 0.0, []
        self.scoreboard.pids[SLOT] = pid
        self.watchdog = Watchdog(self.scoreboard, self.now, examine, self.killed.append)
        self.pass_time(1)

    def beat(self) -> None:
        self.scoreboard.page[SLOT] = scoreboard._BEATING
        self.pass_time(1)

    def pass_time(self, checks: float, step_s: float = 1.0) -> None:
        for _ in range(int(checks)):
            self.now += step_s
            self.watchdog.check(self.now, {"storage": self.pid, "a program of the operator": 1})

    @property
    def is_reported(self) -> bool:
        return self.scoreboard.page[SLOT] == scoreboard._HUNG


@contextmanager
def service(code: str) -> Iterator[int]:
    command = [sys.executable, "-uc", f"import hashlib, os, signal, threading, time\n{code}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            process.stdout.readline()
            yield process.pid
        finally:
            process.kill()


def standing(_pid: int) -> Activity:
    return Activity(is_working=False)


@pytest.mark.parametrize("code", STANDING.values(), ids=STANDING)
@pytest.mark.parametrize("is_starting", [False, True])
def test_a_service_that_stands_still_is_reported_and_then_killed(code: str, is_starting: bool) -> None:
    with service(code) as pid:
        wait_until(lambda: not watchdog.examine(pid).is_working, "it stands still")
        node = Node(pid)
        if not is_starting:
            node.beat()
        node.pass_time(watchdog.HUNG_S + 3)
        assert (True, []) == (node.is_reported, node.killed)
        node.pass_time(watchdog.KILL_S - watchdog.HUNG_S)
        assert [pid] == node.killed


@pytest.mark.parametrize("code", WORKING.values(), ids=WORKING)
def test_a_service_that_works_is_reported_late_and_never_killed(code: str) -> None:
    with service(code) as pid:
        node = Node(pid)
        node.beat()
        node.pass_time(watchdog.SILENT_S - 1)
        assert not node.is_reported
        node.pass_time(LONG_S)
        assert (True, []) == (node.is_reported, node.killed)
        node.beat()
        assert not node.is_reported


def test_a_service_that_loads_its_data_is_not_even_reported() -> None:
    with service(WORKING["long request"]) as pid:
        node = Node(pid)
        node.pass_time(LONG_S)
        assert (False, []) == (node.is_reported, node.killed)


def test_a_service_that_runs_between_two_stops_is_not_killed() -> None:
    with service(WORKING["long request"]) as pid:
        node = Node(pid)
        for _ in range(5):
            os.kill(pid, signal.SIGSTOP)
            wait_until(lambda: watchdog.examine(pid).is_stopped, "it is stopped")
            node.pass_time(watchdog.KILL_S - 2)
            os.kill(pid, signal.SIGCONT)
        assert not node.killed


@pytest.mark.parametrize(
    ("state", "place", "works"),
    [
        ("D", "io_schedule", True),
        ("R", "0", True),
        ("t", "ptrace_stop", True),
        ("S", "request_wait_answer", True),
        ("S", "rpc_wait_bit_killable", True),
        ("S", "futex_do_wait", False),
    ],
)
def test_a_wait_for_any_kind_of_disk_counts_as_work(tmp_path: Path, state: str, place: str, works: bool) -> None:
    (tmp_path / "stat").write_text(f"7 (a name) with S) {state} 1")
    (tmp_path / "wchan").write_text(place)
    assert works == watchdog._works(tmp_path)


def test_the_pause_of_a_whole_node_does_not_count() -> None:
    node = Node(7, standing)
    for _ in range(5):
        node.beat()
        node.pass_time(1, step_s=3600)
        node.pass_time(1)
        assert (False, []) == (node.is_reported, node.killed)


def test_a_wrapper_that_waits_for_the_service_is_not_killed() -> None:
    node = Node(7, standing)
    node.scoreboard.pids[SLOT] = 8
    node.pass_time(LONG_S)
    assert not node.killed


def test_a_successor_starts_without_the_report_of_its_predecessor() -> None:
    node = Node(7, standing)
    node.pass_time(watchdog.KILL_S)
    assert node.is_reported
    node.pid = 0
    node.pass_time(LONG_S)
    assert (False, []) == (node.is_reported, node.killed)
