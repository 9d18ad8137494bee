"""Programs that a command runs, and the signals that stop both.

A program stays in our process group, so that it can use the terminal. To end it, its descendants are found by their
parents, and orphans by a variable that they have inherited.
"""

import asyncio
import os
import signal
import subprocess
import threading
import time
from collections.abc import Coroutine, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, TypeVar

T = TypeVar("T")

GRACE_S: Final = 5.0  # between SIGTERM and SIGKILL
CLEANUP_S: Final = 15.0  # from a signal to the end of this process, even if its output is blocked
POLL_S: Final = 0.05
PROC: Final = Path("/proc")


class Stopped(Exception):
    """A signal has cancelled the work."""

    def __init__(self, number: int) -> None:
        super().__init__(number)
        self.number = number


async def until_stopped(work: Coroutine[Any, Any, T]) -> T:
    """The result of the work. SIGTERM and SIGINT cancel it; Stopped is raised when it has cleaned up."""
    loop = asyncio.get_running_loop()
    working = asyncio.create_task(work)
    received: list[int] = []
    limit = threading.Timer(CLEANUP_S, lambda: os._exit(128 + received[0]))
    limit.daemon = True

    def stop(number: int, _frame: object) -> None:
        received.append(number)
        if len(received) == 1:
            loop.call_soon_threadsafe(working.cancel)
            limit.start()

    before = {number: signal.signal(number, stop) for number in (signal.SIGTERM, signal.SIGINT)}
    try:
        return await working
    except asyncio.CancelledError:
        if received:
            raise Stopped(received[0]) from None
        raise
    finally:
        limit.cancel()
        for number, handler in before.items():
            signal.signal(number, handler)


async def run(program: Sequence[str], variables: Mapping[str, str], mark: str = "") -> int:
    """Run a program and return its status, negative for a signal. OSError if it cannot start.

    Cancellation ends the program and its descendants. `mark` names a variable whose value only they have.
    """
    # Started without an await: a cancellation in the middle of asyncio's start would kill only the program itself.
    process = subprocess.Popen(program, env={**os.environ, **variables})  # noqa: ASYNC220
    try:
        return await asyncio.to_thread(process.wait)
    except asyncio.CancelledError:
        _end(process.pid, os.fsencode(f"{mark}={variables[mark]}") if mark else b"")
        raise


def _end(pid: int, marked: bytes) -> None:
    """Blocks, so that no second cancellation interrupts it, and a lock is not released before."""
    family = _family([pid], marked)
    _signal(family, signal.SIGTERM)
    kills_at = time.monotonic() + GRACE_S
    while (family := _family(family, marked)) and time.monotonic() < kills_at:
        time.sleep(POLL_S)
    _signal(family, signal.SIGKILL)


def _signal(pids: list[int], number: int) -> None:
    for pid in pids:
        with suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)


def _family(known: list[int], marked: bytes) -> list[int]:
    """The known processes that still run, those with the mark, and all their descendants.

    Parents come first, so that a script is signalled before it can go on to its next line.
    """
    parents = _parents()
    found = {pid for pid in parents if pid in known or (marked and marked in _environment(pid))}
    family = [pid for pid in found if parents[pid] not in found]
    for member in family:
        family += [pid for pid, parent in parents.items() if parent == member and pid not in family]
    return family


def _parents() -> dict[int, int]:
    """The parent of each process that has not ended."""
    if not (PROC / "self" / "stat").exists():
        listed = subprocess.run(["ps", "-Ao", "pid=,stat=,ppid="], capture_output=True, text=True, check=False).stdout
        rows = [row.split() for row in listed.splitlines()]
    else:
        rows = []
        for folder in PROC.glob("[0-9]*"):
            with suppress(OSError):  # it has ended meanwhile
                rows.append([folder.name, *(folder / "stat").read_bytes().rpartition(b")")[2].decode().split()[:2]])
    return {int(row[0]): int(row[2]) for row in rows if len(row) == 3 and not row[1].startswith("Z")}


def _environment(pid: int) -> list[bytes]:
    try:
        return (PROC / str(pid) / "environ").read_bytes().split(b"\0")
    except OSError:
        return []
