"""Detect a full file system, from an error or by a test write."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import Final

PROBE_BYTES: Final = 64 * 1024


def is_full(error: OSError) -> bool:
    """Whether the error means that the disk or the quota is full. Such an error can pass; other disk errors do not."""
    return error.errno in (errno.ENOSPC, errno.EDQUOT)


def has_room(directory: Path) -> bool:
    """Whether a small file can be written there now. Errors for other reasons than a full disk return True."""
    import tempfile  # rarely needed, and half a megabyte with its own imports

    try:
        with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
            file.write(os.urandom(PROBE_BYTES))  # not zeros, which some file systems store without using space
            os.fsync(file.fileno())  # some file systems allocate space late, and report a full disk only here
    except OSError as error:
        return not is_full(error)
    return True
