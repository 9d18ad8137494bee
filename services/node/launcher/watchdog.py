"""Finds the services of a node that hang. Runs in supervisor.

Silence alone proves nothing: a service is also silent during a long request, without processor time, or behind a slow
disk, and a restart would only repeat that work. So the watchdog asks the kernel about a silent service. The service
*stands still* if it was stopped by a signal, or if its main thread sleeps without ever waking while no other thread
works for it. Only a service that stands still is killed. Long silence of any other kind is reported, because an endless
loop cannot be told from a long computation.

Time counts only while supervisor itself runs, so the pause of a whole node or machine has no effect.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from quorate.node import logs
from quorate.node.process.scoreboard import OPTIONAL, PROGRAMS, Scoreboard

CHECK_S: Final = 0.9  # least time between two checks; an idle supervisor wakes once a second
STEP_S_MAX: Final = 1.5  # counted between two checks; a longer time means that supervisor did not run
EXAMINE_S: Final = 1.5  # of silence until the kernel is asked; a service beats at least once a second
HUNG_S: Final = 4.0  # of standstill until the report
KILL_S: Final = 14.0  # of standstill until the kill; a short SIGSTOP costs no restart
SILENT_S: Final = 30.0  # of any silence until the report

# Parts of the names of kernel functions. FUSE and network file systems wait in state S, local disks in state D.
DISK_WAITS: Final = ("request_wait_answer", "fuse", "nfs", "rpc_", "p9_", "cifs", "smb", "ceph", "folio_wait")


class Activity(NamedTuple):
    """The kernel's view of a process."""

    is_stopped: bool = False  # by a signal; a debugger's stop counts as work
    is_working: bool = True  # a thread runs, waits for a processor or a disk, or is traced
    progress: object = None  # changes whenever the main thread has run


class Watched:
    """One life of a service. No dataclass: supervisor would import `inspect` and `ast` for it."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self.has_beaten = False  # false while the service starts, for example while storage loads its database
        self.silent_s = self.still_s = 0.0
        self.progress: object = None
        self.is_hung = False


def examine(pid: int) -> Activity:
    """Read the state of all threads of a process. A process that cannot be examined counts as working."""
    try:
        threads = Path(f"/proc/{pid}/task")
        fields = _stat(threads / str(pid))
        switches = [line for line in (threads / str(pid) / "status").read_bytes().splitlines() if b"ctxt" in line]
        is_stopped = fields[0] == b"T"
        is_working = not is_stopped and any(map(_works, threads.iterdir()))
    except (OSError, IndexError):
        return Activity()
    return Activity(is_stopped, is_working, (fields[11:13], switches))  # user and system time


def _stat(thread: Path) -> list[bytes]:
    """The fields of proc_pid_stat(5) from the state on."""
    return (thread / "stat").read_bytes().rpartition(b")")[2].split()


def _works(thread: Path) -> bool:
    if _stat(thread)[0] != b"S":
        return True
    with suppress(OSError):
        place = (thread / "wchan").read_text()
        return any(part in place for part in DISK_WAITS)
    return False


def kill(pid: int) -> None:
    with suppress(OSError):
        os.kill(pid, signal.SIGKILL)


class Watchdog:
    """Marks hanging services on the scoreboard, and kills those that stand still. Supervisor then starts them again."""

    def __init__(
        self,
        scoreboard: Scoreboard,
        now: float,
        examine: Callable[[int], Activity] = examine,
        kill: Callable[[int], None] = kill,
    ) -> None:
        self._scoreboard = scoreboard
        self._examine = examine
        self._kill = kill
        self._checked_at = now
        self._watched: dict[str, Watched] = {}
        self._log = logs.named()

    def is_due(self, now: float) -> bool:
        return now - self._checked_at >= CHECK_S

    def check(self, now: float, pids: Mapping[str, int]) -> None:
        """Judge each program. `pids` has the children of supervisor by name, and 0 for a program that does not run."""
        step_s, self._checked_at = min(now - self._checked_at, STEP_S_MAX), now
        for program, pid in pids.items():
            if program not in PROGRAMS:
                continue
            slot = PROGRAMS.index(program)
            watched = self._watched.get(program)
            if watched is None or watched.pid != pid:
                watched = self._watched[program] = Watched(pid)
                self._scoreboard.consume_beat(slot)  # possibly the last one of its predecessor
            elif pid:
                self._measure(watched, slot, step_s)
                self._judge(watched, program)
            self._scoreboard.mark(slot, is_hung=watched.is_hung and program not in OPTIONAL)

    def _measure(self, watched: Watched, slot: int, step_s: float) -> None:
        if self._scoreboard.consume_beat(slot):
            watched.has_beaten, watched.silent_s, watched.still_s = True, 0.0, 0.0
            return
        watched.silent_s += step_s
        if watched.silent_s < EXAMINE_S:
            return
        activity = self._examine(watched.pid)
        is_service = self._scoreboard.pids[slot] == watched.pid  # not a wrapper, which sleeps while its child works
        is_idle = activity.is_stopped or (is_service and not activity.is_working)
        watched.still_s = watched.still_s + step_s if is_idle and activity.progress == watched.progress else 0.0
        watched.progress = activity.progress

    def _judge(self, watched: Watched, program: str) -> None:
        is_hung = watched.still_s >= HUNG_S or (watched.has_beaten and watched.silent_s >= SILENT_S)
        if is_hung and not watched.is_hung:
            self._log.warn("service does not respond", service=program, silent=f"{watched.silent_s:.0f}s")
        elif watched.is_hung and not is_hung:
            self._log.warn("service runs again", service=program)
        watched.is_hung = is_hung
        if watched.still_s >= KILL_S:
            self._log.error("service hangs; killing it", service=program, pid=watched.pid)
            self._kill(watched.pid)
            watched.still_s = HUNG_S  # the next attempt, if any, follows after some seconds
