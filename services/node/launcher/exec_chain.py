"""Replaces the first process of a node by its next program: launcher, discovery, supervisor.

`exec` resets signal handlers, and the kernel drops a signal that process 1 does not handle. A blocked signal is kept.
So the stop signals stay blocked until the next program has its handlers.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from collections.abc import Mapping, Sequence
from enum import StrEnum
from pathlib import Path
from typing import Final, NoReturn

from quorate.node.process.default_signals import STOP_SIGNALS

_ARGUMENTS_FIELD: Final = 45  # arg_start in proc_pid_stat(5), counted after the name; arg_end follows


class Program(StrEnum):
    """The programs of higher layers that the launcher may become. No other string names a module of a higher layer.

    The import contracts do not see these starts. Each replaces the launcher, which thus loads none of their code.
    """

    PROXY = "quorate.proxy"
    ADOPTION = "quorate.ctl.files.adoption"
    SWAP = "quorate.swap"
    DISCOVERY = "quorate.discovery"


def python(module: str, *arguments: str) -> list[str]:
    """The command that runs a module."""
    return [sys.executable, "-P", "-m", module, *arguments]


def exec_python(command: Sequence[str], environment: Mapping[str, str]) -> NoReturn:
    """Replace this process by a Python program, which has to call `end_on_signals` or `accept_signals`."""
    sys.stdout.flush()
    signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    os.execve(sys.executable, list(command), environment)  # noqa: S606 - no shell


def exec_launcher(command: Sequence[str]) -> NoReturn:
    """Become the launcher again. Its locks on directories are released first, because it takes them anew."""
    for descriptor in map(int, os.listdir("/proc/self/fd")):  # noqa: PTH208 - numbers
        with contextlib.suppress(OSError):
            if os.path.isdir(descriptor):  # noqa: PTH112 - a descriptor
                os.close(descriptor)
    exec_python(command, os.environ)


def set_title(words: Sequence[str]) -> None:
    """Show this command line to `ps`, `pgrep` and `pidof`, if the system allows it. It must fit into the real one."""
    with contextlib.suppress(OSError):
        Path("/proc/self/comm").write_text(words[0])
        fields = Path("/proc/self/stat").read_text().rpartition(") ")[2].split()
        start, end = map(int, fields[_ARGUMENTS_FIELD : _ARGUMENTS_FIELD + 2])
        title = b"\0".join(map(os.fsencode, words))[: end - start - 1]
        with Path("/proc/self/mem").open("r+b", buffering=0) as memory:
            memory.seek(start)
            memory.write(title.ljust(end - start, b"\0"))
