"""Finds the tools of this machine that make clocks jump."""

import os
import shutil
import subprocess
from functools import cache
from pathlib import Path
from typing import Final

_LIBRARIES: Final = (
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketimeMT.so.1",
)
FAKETIME_LIBRARY: Final = next((path for path in _LIBRARIES if Path(path).exists()), "")  # empty if it is not installed
# Variables for a process whose wall clock is faked, and no other clock.
FAKED_WALL_CLOCK: Final = {
    "LD_PRELOAD": FAKETIME_LIBRARY,
    "FAKETIME_DONT_FAKE_MONOTONIC": "1",
    "DONT_FAKE_MONOTONIC": "1",
    "FAKETIME_FORCE_MONOTONIC_FIX": "0",  # else threads that wait for the interpreter's lock spin
}


@cache
def time_namespaces() -> bool:
    """Whether a process can get its own monotonic clock."""
    if os.geteuid() != 0 or shutil.which("unshare") is None:
        return False
    asked = ["unshare", "--time", "--monotonic", "1", "--boottime", "1", "true"]
    return subprocess.run(asked, capture_output=True, check=False).returncode == 0
