"""The place where a backup is stored, as a tree of files. All failures are OSError."""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import Final, Protocol

from quorate.node.backups import Bucket
from quorate.node.disk.directories import sync_directory

RESERVE_BYTES: Final = 1 << 30  # left free on the member's own disk, or a tenth of a small disk
SYNC_BYTES: Final = 8 << 20  # written between two syncs, so that no sync of the member's log waits for much more

Write = Callable[[bytes], object]


class Reader(Protocol):
    def read(self, size: int = ..., /) -> bytes: ...


class Target(Protocol):
    """Names have slashes between their parts."""

    def names(self, folder: str) -> list[str]:
        """The files and folders directly in a folder, in any order; none if it does not exist."""

    def size(self, name: str) -> int | None:
        """The bytes of a file; None if it does not exist."""

    def reading(self, name: str) -> AbstractContextManager[Reader]:
        """FileNotFoundError if the file does not exist."""

    def writing(self, name: str) -> AbstractContextManager[Write]:
        """The file appears whole and durable when the block ends without an exception, and otherwise not at all."""

    def delete(self, folder: str, names: Sequence[str]) -> None:
        """Delete files of a folder in this order, and the folder if it is empty then."""

    def path(self, name: str) -> Path | None:
        """The file on this machine, if the target is there."""


def open_target(address: Path | Bucket, data_dir: Path | None = None) -> Target:
    """`data_dir` names a disk that the target must not fill."""
    if isinstance(address, Path):
        return Directory(address, data_dir)
    from quorate.backup.s3 import S3  # needs an extra

    return S3(address)


def spare_bytes(directory: Path) -> int:
    """The room on a member's disk that the backup may use."""
    total, _, free = shutil.disk_usage(directory)
    return free - min(RESERVE_BYTES, total // 10)


def sentence(error: OSError) -> str:
    """An error of a target, for the operator."""
    reason = error.strerror or str(error)
    reason = reason[:1].lower() + reason[1:] if error.errno else reason
    return f"{error.filename}: {reason}" if error.filename else reason


class Directory:
    """A directory of this machine, usually a mount that all members share."""

    def __init__(self, root: Path, data_dir: Path | None = None) -> None:
        self._root = root
        self._data_dir = data_dir

    def names(self, folder: str) -> list[str]:
        try:
            return os.listdir(self._root / folder)  # noqa: PTH208 - a folder may have tens of thousands
        except FileNotFoundError:
            return []

    def size(self, name: str) -> int | None:
        try:
            return (self._root / name).stat().st_size
        except FileNotFoundError:
            return None

    def reading(self, name: str) -> AbstractContextManager[Reader]:
        return (self._root / name).open("rb")

    @contextmanager
    def writing(self, name: str) -> Iterator[Write]:
        path = self._root / name
        _create(path.parent)
        draft = path.with_name(f"{path.name}.{os.urandom(4).hex()}.tmp")
        shares_disk = self._data_dir is not None and self._data_dir.stat().st_dev == path.parent.stat().st_dev
        unsynced = 0

        def write(data: bytes) -> None:
            nonlocal unsynced
            if shares_disk and spare_bytes(path.parent) < len(data):
                raise OSError(errno.ENOSPC, "the rest of this disk is left to the member's data", str(self._root))
            file.write(data)
            if (unsynced := unsynced + len(data)) > SYNC_BYTES:
                os.fdatasync(file.fileno())
                unsynced = 0

        try:
            with draft.open("xb") as file:
                yield write
                file.flush()
                os.fsync(file.fileno())
            draft.replace(path)
        except BaseException:
            with suppress(OSError):
                draft.unlink()
            raise
        sync_directory(path.parent)

    def delete(self, folder: str, names: Sequence[str]) -> None:
        for name in names:
            (self._root / folder / name).unlink(missing_ok=True)
        with suppress(OSError):
            (self._root / folder).rmdir()

    def path(self, name: str) -> Path:
        return self._root / name


def _create(directory: Path) -> None:
    """Create a directory and its parents durably."""
    if not directory.is_dir():
        _create(directory.parent)
        directory.mkdir(exist_ok=True)
        sync_directory(directory.parent)
