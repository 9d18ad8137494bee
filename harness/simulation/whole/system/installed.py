"""The simulated operating system, which takes the place of `quorate.wire.system` during a run."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from harness.simulation.whole.system import disk as disks
from harness.simulation.whole.system.bus import Bus, Context, buses
from harness.simulation.whole.system.lanes import Epoll, Link
from harness.simulation.whole.system.loop import Loop, loops
from harness.simulation.whole.system.threads import Executor, Poll, Threading, WakeUps
from harness.simulation.whole.system.world import SECOND, Waits, current
from quorate.consensus.log import wal
from quorate.consensus.loop import retention as retention_module
from quorate.consensus.loop import snapshots
from quorate.storage import commits, reports
from quorate.storage.db import database
from quorate.storage.mvcc import compaction
from quorate.wire import express
from quorate.wire.system import replaced_by


class System:
    """The simulated operating system of this run."""

    def __init__(self) -> None:
        self.clock = Time()
        self.disk = disks.Os()
        self.file_locks = disks.Fcntl()
        self.threads = Threading
        self.thread_pool = Executor
        self.wake_ups = WakeUps()
        self.polls = SimpleNamespace(poll=Poll, epoll=Epoll)
        self.sockets = SimpleNamespace(socket=Link)
        self.zmq_context = Context
        self.processes = Processes()

    def random_bytes(self, size: int) -> bytes:
        return current().rng.randbytes(size)

    def running_loop(self) -> Loop:
        return loops[current()]


class Processes:
    """The simulated processes by their pids."""

    def getpid(self) -> int:
        return current().pid

    def cpu_seconds(self, pid: int) -> float:
        return current().world.processes[pid - 1].cpu_seconds if pid else 0.0


class Time:
    """The clocks of the running process. Wall clocks agree, and computing takes no time."""

    def monotonic(self) -> float:
        return current().time()

    def time(self) -> float:
        return current().world.now / SECOND

    def time_ns(self) -> int:
        return int(self.time() * 1e9)

    def perf_counter(self) -> float:
        return 0.0

    def sleep(self, _seconds: float) -> None:
        raise Waits


# Constants of the services that a run may reduce, so that rare events happen often.
KNOBS: dict[str, object] = {
    "LOG_BYTES_KEPT": retention_module,
    "CACHE_BYTES_MAX": retention_module,
    "STATE_RESERVE_BYTES": wal,
    "CHECKPOINT_S": commits,
    "CHECKPOINT_WAL_BYTES": database,
    "SLICE_RECORDS": compaction,
    "COMMIT_ROWS": commits,
    "URGENT_COMMANDS": commits,
    "REPORT_ENTRIES": reports,
    "SLACK_SHARE": reports,
    "SNAPSHOT_LIFETIME_S": snapshots,
    "IS_ON": express,
}


@contextmanager
def installed(knobs: dict[str, Any]) -> Iterator[System]:
    """Install the simulated system and replace some constants."""
    system = System()
    buses[:] = [Bus()]
    loops.clear()
    with ExitStack() as stack:
        stack.callback(loops.clear)
        for name, value in knobs.items():
            stack.enter_context(patch.object(KNOBS[name], name, value))
        stack.enter_context(replaced_by(system))
        yield system
