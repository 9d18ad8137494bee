"""The segment files of the log: names, preallocation, recycling, and the order of syncs that makes a file durable."""

from __future__ import annotations

import fcntl
import os
import threading
from contextlib import suppress
from pathlib import Path
from typing import Final

from quorate.consensus.log.wal_format import HEADER_BYTES, SegmentHeader
from quorate.node.disk.directories import sync_directory
from quorate.node.disk.space import is_full
from quorate.wire import system

ZEROS: Final = bytes(1 << 15)  # written at once; Linux caches larger writes in units that slow every later sync
SYNCED_BYTES: Final = 2 << 20  # of zeros at once: a sync of the log waits for the disk meanwhile
SPARE: Final = "spare.tmp"
FILE_MODE: Final = 0o600
DIRECTORY_MODE: Final = 0o700


class DirectoryInUse(Exception):
    """Another process holds the lock of this directory."""

    def __init__(self, directory: Path) -> None:
        super().__init__(f"data directory {directory} is in use by another process")


def lock_directory(directory: Path) -> int:
    """Lock `directory` until the returned descriptor is closed. DirectoryInUse if another process has the lock."""
    descriptor = system.disk.open(directory / "lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, FILE_MODE)
    try:
        system.file_locks.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        system.disk.close(descriptor)
        raise DirectoryInUse(directory) from None
    return descriptor


def write_durably(path: Path, data: bytes) -> None:
    """Replace the content of `path`. After a crash the file has either the old or the new content."""
    temporary = path.with_name(path.name + ".tmp")
    descriptor = system.disk.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, FILE_MODE)
    try:
        view = memoryview(data)
        while view:
            view = view[system.disk.write(descriptor, view) :]
        system.disk.fsync(descriptor)
    finally:
        system.disk.close(descriptor)
    temporary.rename(path)
    sync_directory(path.parent)


def segment_name(seq: int, first_index: int) -> str:
    """The file name of a segment, in etcd's format."""
    return f"{seq:016x}-{first_index:016x}.wal"


def segment_paths(directory: Path) -> list[Path]:
    """The segment files in `directory`, in order."""
    return sorted(directory.glob("*-*.wal"))


class Segment:
    """One open file of the log."""

    __slots__ = ("descriptor", "header", "path")

    def __init__(self, path: Path, header: SegmentHeader, descriptor: int) -> None:
        self.path = path
        self.header = header
        self.descriptor = descriptor

    def close(self) -> None:
        system.disk.close(self.descriptor)


class SegmentStore:
    """Creates segments. One is prepared in advance, so that the log never waits for the allocation of disk space.

    A prepared file is filled with zeros. Appending then changes no metadata and costs one write and one barrier. For
    large batches the zeros cost more than they save, and the space is only allocated. It reads as zeros as well.
    """

    def __init__(self, directory: Path, segment_bytes: int) -> None:
        assert segment_bytes > HEADER_BYTES
        self.directory = directory
        self.segment_bytes = segment_bytes
        self.expects_large_batches = False  # in the next segment that is prepared
        self._spare = directory / SPARE
        self._ready = self._has_spare()
        self._worker: threading.Thread | None = None
        self.failure: OSError | None = None  # the last preparation failed because the disk or quota is full

    @property
    def spare_ready(self) -> bool:
        """True if a prepared segment exists."""
        return self._ready

    def prepare(self) -> None:
        """Prepare a spare segment in the background, unless there is one. `failure` shows if the disk is full."""
        if self._ready or (self._worker is not None and self._worker.is_alive()):
            return
        self._worker = system.threads.Thread(target=self._prepare, name="wal-prepare", daemon=True)
        self._worker.start()

    def create(self, header: SegmentHeader) -> Segment:
        """Create a segment that contains only `header`; durable on return. OSError if the disk refuses it."""
        if self._worker is not None:
            self._worker.join()
            self._worker = None
        if not self._ready:
            self._make_spare()
        path = self.directory / segment_name(header.seq, header.base.index + 1)
        descriptor = system.disk.open(self._spare, os.O_RDWR | os.O_CLOEXEC)
        try:
            system.disk.pwrite(descriptor, header.pack(), 0)
            system.disk.fsync(descriptor)
            self._ready = False
            self._spare.rename(path)
            sync_directory(self.directory)
        except OSError:
            system.disk.close(descriptor)
            raise
        return Segment(path, header, descriptor)

    def retire(self, segment: Segment) -> None:
        """Delete a segment, or keep its file as the next spare, because its space is allocated already."""
        segment.close()
        busy = self._worker is not None and self._worker.is_alive()
        if self._ready or busy or segment.path.stat().st_size != self.segment_bytes:
            segment.path.unlink()
        else:
            segment.path.rename(self._spare)
            self._ready = True
            self.failure = None

    def close(self) -> None:
        if self._worker is not None:
            self._worker.join()

    def _has_spare(self) -> bool:
        if not self._spare.exists():
            return False
        if self._spare.stat().st_size == self.segment_bytes:
            return True
        self._spare.unlink()
        return False

    def _prepare(self) -> None:
        with suppress(OSError):  # `create` raises it if no spare exists by then
            self._make_spare()

    def _make_spare(self) -> None:
        """Prepare a spare and record a full disk, so that writes are refused in time.

        OSError if there is none. Other failures do not mean that the disk is full.
        """
        unfinished = self._spare.with_suffix(".new")
        try:
            descriptor = system.disk.open(unfinished, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, FILE_MODE)
            try:
                system.disk.posix_fallocate(descriptor, 0, self.segment_bytes)
                if not self.expects_large_batches:
                    self._write_zeros(descriptor)
                system.disk.fsync(descriptor)
            finally:
                system.disk.close(descriptor)
            unfinished.rename(self._spare)
        except OSError as error:
            self.failure = error if is_full(error) else None
            with suppress(OSError):  # the file system may have become read-only
                unfinished.unlink(missing_ok=True)
            raise
        self.failure = None
        self._ready = True

    def _write_zeros(self, descriptor: int) -> None:
        for offset in range(0, self.segment_bytes, len(ZEROS)):
            if offset and not offset % SYNCED_BYTES:
                system.disk.fsync(descriptor)
            system.disk.pwrite(descriptor, ZEROS[: self.segment_bytes - offset], offset)
