"""Make the names of files survive a power loss."""

from __future__ import annotations

import os
from pathlib import Path

from quorate.wire import system


def sync_directory(directory: Path) -> None:
    """Make new names, renames and removals in `directory` durable."""
    descriptor = system.disk.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        system.disk.fsync(descriptor)
    finally:
        system.disk.close(descriptor)
