"""A temporary directory for the files that a target gives to its readers. It is removed after the target."""

from __future__ import annotations

import functools
import logging
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

IN_MEMORY: Final = Path("/dev/shm")


@functools.cache
def directory() -> Path:
    """The directory, in memory if the system supports that. It is created on first use."""
    return Path(tempfile.mkdtemp(prefix="quorate-fuzz-", dir=IN_MEMORY if IN_MEMORY.is_dir() else None))


def file(content: bytes, name: str = "file") -> Path:
    """A file with this content."""
    path = directory() / name
    path.write_bytes(content)
    return path


def clear() -> None:
    """Remove everything in the directory."""
    for path in directory().iterdir():
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()


@contextmanager
def world() -> Iterator[None]:
    """For targets that write files."""
    try:
        yield
    finally:
        shutil.rmtree(directory())
        directory.cache_clear()


@contextmanager
def silent_world() -> Iterator[None]:
    """The same with our logging switched off."""
    logging.disable()
    try:
        with world():
            yield
    finally:
        logging.disable(logging.NOTSET)
