"""A disk for the log: its names and bytes, and what a power cut leaves of both.

Writes go to the page cache and are durable after a sync of the file. Until then, a power cut keeps any subset of them,
sector by sector. New, moved or removed names are durable after a sync of their directory. Until then, a power cut keeps
a prefix of these changes. The end of a process loses nothing.
"""

from __future__ import annotations

import errno
import fnmatch
import os
import random
from collections.abc import Iterator
from pathlib import PurePosixPath
from types import SimpleNamespace

from harness.simulation.whole.system.world import current

SECTOR = 512
REAL_DIRECTORY = -3  # the descriptor for directories of databases, which are real and never lose a name


class File:
    """One file's bytes."""

    def __init__(self) -> None:
        self.data = bytearray()
        self.durable = bytearray()
        self.unsynced: list[tuple[int, bytes]] = []
        self._is_truncated = False  # since the last sync

    def write(self, offset: int, data: bytes) -> None:
        put(self.data, offset, data)
        self.unsynced.append((offset, data))

    def truncate(self) -> None:
        self.data = bytearray()
        self.unsynced.append((0, b""))
        self._is_truncated = True

    def sync(self) -> None:
        if self._is_truncated:
            self.durable = bytearray(self.data)
            self._is_truncated = False
        else:
            for offset, data in self.unsynced:
                put(self.durable, offset, data)
        self.unsynced = []

    def fail(self, rng: random.Random) -> None:
        """Fail a sync. The kernel reports the error once, and drops the dirty pages or marks them as clean. Some of
        `data` then never reaches the disk, without another error.
        """
        kept = bytearray(self.data)
        self.lose(rng)
        if rng.random() < 0.5:
            self.data = kept

    def lose(self, rng: random.Random) -> None:
        """Keep only what survives a power cut."""
        kept = self.durable
        keep = rng.choice((0.0, 0.5, 0.9, 1.0))
        for offset, data in self.unsynced:
            for sector in sectors(offset, data):
                if rng.random() < keep:
                    put(kept, *sector)
        self.data = bytearray(kept)
        self.durable = kept
        self.unsynced = []
        self._is_truncated = False


def sectors(offset: int, data: bytes) -> Iterator[tuple[int, bytes]]:
    """The parts of a write that reach the disk independently, each with its offset."""
    start = 0
    while start < len(data):
        end = start + SECTOR - (offset + start) % SECTOR
        yield offset + start, data[start:end]
        start = end


def put(content: bytearray, offset: int, data: bytes) -> None:
    end = offset + len(data)
    if len(content) < end:
        content.extend(bytes(end - len(content)))
    content[offset:end] = data


class Disk:
    """The disk that one node's log is written to."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.files: dict[str, File] = {}
        self.durable_files: dict[str, File] = {}
        self.moves: list[tuple[str, str | None, File | None]] = []  # (removed name or "", new name, its file)
        self.sync_delay = (1, 1)  # microseconds, minimum and maximum
        self.is_full = False
        self.failing = 0.0  # probability that a sync fails
        self.lying = 0.0  # probability that a read returns other bytes
        self.has_lied = False

    def link(self, name: str, file: File) -> None:
        self.files[name] = file
        self.moves.append(("", name, file))

    def unlink(self, name: str) -> None:
        del self.files[name]
        self.moves.append((name, None, None))

    def rename(self, name: str, to: str) -> None:
        file = self.files.pop(name)
        self.files[to] = file
        self.moves.append((name, to, file))

    def sync_names(self) -> None:
        self.durable_files = self.names_after(len(self.moves))
        self.moves.clear()

    def lose_power(self) -> None:
        """Lose any part of the data that was not synced."""
        self.durable_files = self.names_after(self.rng.randint(0, len(self.moves)))
        self.moves.clear()
        self.files = dict(self.durable_files)
        for file in self.files.values():
            file.lose(self.rng)

    def image(self) -> dict[str, bytes]:
        """The durable content."""
        return {name: bytes(file.durable) for name, file in self.durable_files.items()}

    def put_back(self, image: dict[str, bytes]) -> None:
        """Replace the content with an earlier `image`. No process may have a file open."""
        self.moves.clear()
        self.files = {}
        for name, data in image.items():
            file = self.files[name] = File()
            file.data, file.durable = bytearray(data), bytearray(data)
        self.durable_files = dict(self.files)

    def names_after(self, count: int) -> dict[str, File]:
        """The durable names if so many of the other changes of names survive."""
        names = dict(self.durable_files)
        for gone, made, file in self.moves[:count]:
            names.pop(gone, None)
            if made is not None and file is not None:
                names[made] = file
        return names


class SimPath(PurePosixPath):
    """A path on a simulated disk. Its first part names the disk."""

    def _name(self) -> str:
        return str(self)

    def exists(self) -> bool:
        return str(self) in disk_of(self).files

    def unlink(self, missing_ok: bool = False) -> None:
        disk = disk_of(self)
        current().step()
        if str(self) in disk.files:
            disk.unlink(str(self))
        elif not missing_ok:
            raise FileNotFoundError(str(self))

    def rename(self, target: SimPath) -> SimPath:
        current().step()
        disk_of(self).rename(str(self), str(target))
        return target

    replace = rename

    def stat(self) -> SimpleNamespace:
        return SimpleNamespace(st_size=len(disk_of(self).files[str(self)].data))

    def glob(self, pattern: str) -> Iterator[SimPath]:
        for name in sorted(disk_of(self).files):
            path = SimPath(name)
            if path.parent == self and fnmatch.fnmatchcase(path.name, pattern):
                yield path

    def iterdir(self) -> Iterator[SimPath]:
        below = [SimPath(name) for name in disk_of(self).files if name.startswith(f"{self}/")]
        yield from sorted({self / path.parts[len(self.parts)] for path in below})

    def is_dir(self) -> bool:
        return any(self.iterdir())

    def is_symlink(self) -> bool:
        return False

    def rmdir(self) -> None:
        assert not self.is_dir()

    def read_bytes(self) -> bytes:
        if not self.exists():
            raise FileNotFoundError(str(self))
        return bytes(disk_of(self).files[str(self)].data)

    def read_text(self, errors: str = "strict") -> str:
        return self.read_bytes().decode(errors=errors)

    def write_bytes(self, data: bytes) -> None:
        file = File()
        file.write(0, data)
        disk_of(self).link(str(self), file)

    def write_text(self, text: str) -> None:
        self.write_bytes(text.encode())

    def mkdir(self, mode: int = 0, parents: bool = False, exist_ok: bool = False) -> None:
        """Directories exist only as parts of names."""


_disks: dict[str, Disk] = {}


def mount(disks: dict[str, Disk]) -> None:
    """Make these disks available, by the first part of their paths."""
    _disks.clear()
    _disks.update(disks)


def disk_of(path: PurePosixPath) -> Disk:
    return _disks[path.parts[1]]


class Os:
    """The part of `os` that the log uses."""

    def __init__(self) -> None:
        self._open: dict[int, tuple[Disk, File | None, list[int]]] = {}
        self._next = 1000

    def open(self, path: SimPath, flags: int, mode: int = 0) -> int:
        if not isinstance(path, SimPath):
            return REAL_DIRECTORY
        disk = disk_of(path)
        self._next += 1
        if flags & os.O_DIRECTORY:
            self._open[self._next] = (disk, None, [0])
            return self._next
        name = str(path)
        if name not in disk.files:
            if not flags & os.O_CREAT:
                raise FileNotFoundError(name)
            if disk.is_full:
                raise full()
            disk.link(name, File())
        elif flags & os.O_TRUNC:
            disk.files[name].truncate()
        self._open[self._next] = (disk, disk.files[name], [0])
        return self._next

    def close(self, descriptor: int) -> None:
        self._open.pop(descriptor, None)

    def pwrite(self, descriptor: int, data: bytes, offset: int) -> int:
        process = current()
        disk, file, _ = self._open[descriptor]
        assert file is not None
        if process.steps_left == 1:  # torn: only a part of it reached the page cache
            file.write(offset, bytes(data[: disk.rng.randint(0, len(data))]))
        process.step()
        if disk.is_full and offset + len(data) > len(file.data):
            raise full()
        file.write(offset, bytes(data))
        return len(data)

    def write(self, descriptor: int, data: bytes) -> int:
        position = self._open[descriptor][2]
        written = self.pwrite(descriptor, bytes(data), position[0])
        position[0] += written
        return written

    def pread(self, descriptor: int, size: int, offset: int) -> bytes:
        disk, file, _ = self._open[descriptor]
        assert file is not None
        if disk.lying and disk.rng.random() < disk.lying:  # a misdirected or stale read
            disk.has_lied = True
            if disk.rng.random() < 0.5:
                return bytes(file.durable[offset : offset + size]).ljust(size, b"\0")
            wrong = disk.rng.randrange(max(1, len(file.data) // SECTOR)) * SECTOR
            return bytes(file.data[wrong : wrong + size])
        return bytes(file.data[offset : offset + size])

    def fsync(self, descriptor: int) -> None:
        if descriptor == REAL_DIRECTORY:
            return
        process = current()
        process.step()
        disk, file, _ = self._open[descriptor]
        process.spend(disk.rng.randint(*disk.sync_delay))
        process.step()
        if file is None:
            disk.sync_names()
            return
        if disk.failing and disk.rng.random() < disk.failing:
            file.fail(disk.rng)
            raise OSError(errno.EIO, "Input/output error")
        file.sync()

    fdatasync = fsync

    def posix_fallocate(self, descriptor: int, offset: int, size: int) -> None:
        disk, file, _ = self._open[descriptor]
        assert file is not None
        if disk.is_full:
            raise full()
        if len(file.data) < offset + size:
            file.write(len(file.data), bytes(offset + size - len(file.data)))

    def is_synced(self, descriptor: int) -> bool:
        """Whether all data written to this file is durable."""
        file = self._open[descriptor][1]
        return file is not None and not file.unsynced


def full() -> OSError:
    return OSError(errno.ENOSPC, "No space left on device")


class Fcntl:
    """Locks always succeed, because each file has one process."""

    def flock(self, descriptor: int, operation: int) -> None:
        return
