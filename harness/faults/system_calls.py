"""kill -9 at a system call: finds the calls where a program changes files, and ends programs at any of them.

strace counts calls per thread and per name. A place is therefore the nth call of one name.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import cache
from itertools import groupby
from pathlib import Path
from typing import Final, NamedTuple

import pytest

from harness.suite.skips import PRIVILEGES

# Calls that change files or directories. A kill at a call that only reads would test nothing new.
CALLS: Final = (
    *("write", "pwrite64", "fsync", "fdatasync", "ftruncate", "truncate", "fallocate", "sendfile", "copy_file_range"),
    *("rename", "renameat", "renameat2", "unlink", "unlinkat", "mkdir", "mkdirat", "rmdir"),
)
RUN_S_MAX: Final = 60.0


class Place(NamedTuple):
    """The nth call of one name."""

    call: str
    nth: int


@cache
def reason_not_to() -> str:
    """Reason why programs cannot be killed at a system call here; empty if they can."""
    if shutil.which("strace") is None:
        return "strace is not installed"
    tried = subprocess.run(["strace", "-f", "-o", os.devnull, "true"], capture_output=True, check=False)
    return "" if tried.returncode == 0 else f"{PRIVILEGES}strace may not trace here"


needs_strace = pytest.mark.skipif(bool(reason_not_to()), reason=reason_not_to())


def killing(place: Place, *programs: str) -> list[str]:
    """Prefix of a command that kills it, and any process that it starts, at the place."""
    inject = f"inject={place.call}:signal=KILL:when={place.nth}"
    return ["strace", "-f", "-qq", "-o", os.devnull, "-e", f"trace={place.call}", "-e", inject, *programs]


def places(command: Sequence[str], environment: Mapping[str, str], log: Path, below: Path) -> list[Place]:
    """Run the command to its end and return each place where it changes a file below a directory, in order.

    Calls on other files count, as strace counts them, but are no places.
    """
    traced = ["strace", "-f", "-qq", "-y", "-o", str(log), "-e", f"trace={','.join(CALLS)}"]
    subprocess.run([*traced, *command], env=environment, check=True, capture_output=True, timeout=RUN_S_MAX)
    counted: Counter[tuple[str, str]] = Counter()
    found = []
    for line in log.read_text(errors="replace").splitlines():
        match = re.match(r"(\d+) +(\w+)\(", line)
        if match and match[2] in CALLS:
            counted[match[1], match[2]] += 1
            if str(below) in line:
                found.append(Place(match[2], counted[match[1], match[2]]))
    return found


def run_killed(place: Place, command: Sequence[str], environment: Mapping[str, str]) -> bool:
    """Run a command that is killed at a place. False if it never reached the place."""
    done = subprocess.run(
        killing(place, *command), env=environment, capture_output=True, timeout=RUN_S_MAX, check=False
    )
    assert done.returncode in (0, -signal.SIGKILL, 128 + signal.SIGKILL), done.stderr.decode()
    return done.returncode != 0


def spread(found: Sequence[Place], count: int) -> list[Place]:
    """`count` places, evenly spread from first to last. A long run of one call counts as three places, so that filling
    a file does not crowd out the renames and syncs.
    """
    runs = [list(run) for _, run in groupby(found, key=lambda place: place.call)]
    return _evenly([place for run in runs for place in _evenly(run, 3)], count)


def _evenly(found: Sequence[Place], count: int) -> list[Place]:
    if len(found) <= count:
        return list(found)
    return [found[round(number * (len(found) - 1) / (count - 1))] for number in range(count)]
