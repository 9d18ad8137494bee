"""A node's files are private. The operator's umask applies to those for others: listen sockets and log files."""

import contextlib
import os
from pathlib import Path
from typing import Final

VARIABLE: Final = "QUORATE_UMASK"  # the operator's umask in octal


def make_private() -> None:
    """Set the umask of this process and its children to 077, and keep the operator's in the environment."""
    os.environ.setdefault(VARIABLE, f"{os.umask(0o077):o}")


def apply(path: Path, mode: int) -> None:
    """Give a new file the bits of `mode` that the operator's umask allows."""
    if umask := os.environ.get(VARIABLE):
        with contextlib.suppress(OSError):  # some volumes have no modes
            path.chmod(mode & ~int(umask, 8))
