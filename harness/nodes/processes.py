"""The command lines and resources of the processes of a started server, and commands beside a test."""

import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from quorate.testing.members import marked

ENDS_WITHIN_S: Final = 20.0
_PROC: Final = Path("/proc")
_TICKS: Final = os.sysconf("SC_CLK_TCK")


@contextmanager
def running(command: Sequence[str | Path], **options: Any) -> Iterator["subprocess.Popen[Any]"]:
    """Run a command with Popen's options until the block ends. It then gets SIGTERM, and SIGKILL if it stays."""
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            process.terminate()
            try:
                process.wait(ENDS_WITHIN_S)
            finally:
                process.kill()


def command_line(pid: int) -> str:
    """The arguments of a process, separated by spaces; empty if it has ended."""
    with suppress(OSError):
        return (_PROC / str(pid) / "cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace")
    return ""


@dataclass(frozen=True, slots=True)
class Usage:
    """Resources used by all processes of a server together."""

    rss_bytes: int  # resident pages, shared ones counted in each process
    pss_bytes: int  # resident pages, shared ones divided among the processes
    private_bytes: int  # resident pages that only one process has
    cpu_seconds: float


def usage(mark: str) -> Usage:
    """Memory and CPU of all marked processes now."""
    rss = pss = private = 0
    cpu = 0.0
    for pid in marked(mark):
        with suppress(OSError):
            for name, kilobytes in _rollup(pid):
                if name == "Rss:":
                    rss += kilobytes * 1024
                elif name == "Pss:":
                    pss += kilobytes * 1024
                elif name in ("Private_Clean:", "Private_Dirty:"):
                    private += kilobytes * 1024
            fields = (_PROC / str(pid) / "stat").read_text().rpartition(")")[2].split()
            cpu += (int(fields[11]) + int(fields[12])) / _TICKS
    return Usage(rss, pss, private, cpu)


def anonymous_bytes(mark: str) -> int:
    """The resident memory of all marked processes without mapped files, which the system can drop at any time."""
    return 1024 * sum(_status(_PROC / str(pid), "RssAnon") for pid in marked(mark))


def resident_bytes(pid: int) -> int:
    """The resident memory of a running process."""
    kilobytes = _status(_PROC / str(pid), "VmRSS")
    assert kilobytes, f"process {pid} has ended"
    return 1024 * kilobytes


def sleeps(mark: str) -> int:
    """How often the living threads of all marked processes have gone to sleep."""
    threads = (thread for pid in marked(mark) for thread in _PROC.glob(f"{pid}/task/*"))
    return sum(_status(thread, "voluntary_ctxt_switches") for thread in threads)


def _status(directory: Path, name: str) -> int:
    with suppress(OSError, IndexError):
        return int((directory / "status").read_text().partition(f"\n{name}:")[2].split()[0])
    return 0


def _rollup(pid: int) -> Iterator[tuple[str, int]]:
    for line in (_PROC / str(pid) / "smaps_rollup").read_text().splitlines()[1:]:
        name, kilobytes, *_ = line.split()
        yield name, int(kilobytes)
