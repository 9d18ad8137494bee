"""Records every change of a program to the files of one directory, and derives possible states after a power cut.

The model is the simulator's disk. Here a power cut may also keep only the first words of a write.
"""

import errno
import os
import random
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from harness.simulation.whole.system.disk import Disk, File, put, sectors

WORD_BYTES = 8  # a bus transfers no smaller unit
MODES = ("kept", "lost", "torn", "mixed", "mixed")
ERRORS = (errno.EIO, errno.ENOSPC)


class RecordedDisk(Disk):
    """Sits between a program and one directory while `recording` is active."""

    def __init__(self, directory: Path) -> None:
        super().__init__(random.Random(0))
        self.directory = directory
        self.operations = 0
        self.on_operation: Callable[[str], None] = lambda _kind: None
        self.errors: dict[int, int] = {}  # number of an operation: errno

    def happens(self, kind: str) -> None:
        """Called before each change. A cut may come here, or the operation may fail."""
        self.on_operation(kind)
        self.operations += 1
        if (number := self.errors.get(self.operations)) is not None:
            raise OSError(number, os.strerror(number))

    def name_of(self, path: Any) -> str | None:
        """The name of a file in the directory; None for any other path."""
        return None if isinstance(path, int) or Path(path).parent != self.directory else Path(path).name

    def after_cut(self, rng: random.Random, mode: str) -> dict[str, bytes]:
        """The directory after a cut. `kept`: everything; `lost`: only synced data; `mixed`: any part of the rest."""
        count = {"kept": len(self.moves), "lost": 0}.get(mode, rng.randint(0, len(self.moves)))
        return {name: _content(file, rng, mode) for name, file in self.names_after(count).items()}


def _content(file: File, rng: random.Random, mode: str) -> bytes:
    content = bytearray(file.durable)
    for offset, data in file.unsynced if mode != "lost" else ():
        if mode == "kept" or not data:
            put(content, offset, data)
        elif mode == "torn":
            put(content, offset, data[: rng.randint(0, len(data)) // WORD_BYTES * WORD_BYTES])
        else:
            for sector in sectors(offset, data):
                if rng.random() < 0.5:
                    put(content, *sector)
    return bytes(content)


@contextmanager
def recording(directory: Path) -> Iterator[RecordedDisk]:
    """Record everything that the program does to `directory` through `os`, and really do it, except for the syncs."""
    disk = RecordedDisk(directory)
    with pytest.MonkeyPatch.context() as patch:
        _patch_descriptors(disk, patch)
        _patch_names(disk, patch)
        yield disk


def _patch_descriptors(disk: RecordedDisk, patch: pytest.MonkeyPatch) -> None:
    real_open, real_close, real_pwrite, real_write = os.open, os.close, os.pwrite, os.write
    files: dict[int, File] = {}  # by descriptor
    positions: dict[int, int] = {}

    def opened(path: Any, flags: int, mode: int = 0o777, **rest: Any) -> int:
        name = disk.name_of(path)
        if name is None or flags & os.O_DIRECTORY or name == "lock":
            return real_open(path, flags, mode, **rest)
        if flags & (os.O_TRUNC if name in disk.files else os.O_CREAT):
            disk.happens("truncate" if name in disk.files else "create")
            disk.link(name, File())
        descriptor = real_open(path, flags, mode, **rest)
        if name in disk.files:
            files[descriptor] = disk.files[name]
            positions[descriptor] = 0
        return descriptor

    def closed(descriptor: int) -> None:
        files.pop(descriptor, None)
        real_close(descriptor)

    def pwritten(descriptor: int, data: Any, offset: int) -> int:
        if descriptor in files:
            disk.happens("write")
            files[descriptor].write(offset, bytes(data))
        return real_pwrite(descriptor, data, offset)

    def written(descriptor: int, data: Any) -> int:
        if descriptor in files:
            disk.happens("write")
            files[descriptor].write(positions[descriptor], bytes(data))
            positions[descriptor] += len(data)
        return real_write(descriptor, data)

    def synced(descriptor: int) -> None:
        if descriptor in files:
            disk.happens("sync")
            files[descriptor].sync()
        elif disk.directory.samefile(f"/proc/self/fd/{descriptor}"):
            disk.happens("sync names")
            disk.sync_names()

    def allocated(descriptor: int, offset: int, size: int) -> None:
        if descriptor in files:
            disk.happens("allocate")

    for name, function in (
        ("open", opened),
        ("close", closed),
        ("pwrite", pwritten),
        ("write", written),
        ("fsync", synced),
        ("fdatasync", synced),
        ("posix_fallocate", allocated),
    ):
        patch.setattr(os, name, function)


def _patch_names(disk: RecordedDisk, patch: pytest.MonkeyPatch) -> None:
    real_rename, real_unlink = os.rename, os.unlink

    def renamed(old: Any, new: Any, **rest: Any) -> None:
        source, target = disk.name_of(old), disk.name_of(new)
        if source is not None:
            disk.happens("rename")
            if target is None:
                disk.unlink(source)
            else:
                disk.rename(source, target)
        real_rename(old, new, **rest)

    def removed(path: Any, **rest: Any) -> None:
        name = disk.name_of(path)
        if name in disk.files:
            disk.happens("remove")
            disk.unlink(name)
        real_unlink(path, **rest)

    patch.setattr(os, "rename", renamed)
    patch.setattr(os, "replace", renamed)
    patch.setattr(os, "unlink", removed)


def lay_out(image: dict[str, bytes], directory: Path) -> None:
    """Give `directory` exactly this content."""
    if directory.exists():
        shutil.rmtree(directory)
    directory.mkdir(parents=True)
    for name, content in image.items():
        (directory / name).write_bytes(content)
