"""The place where a backup is stored, as a tree of files. All failures are OSError."""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import Final, Protocol, TypeVar

from quorate.node.backups import S3Place
from quorate.node.disk.directories import sync_directory

RESERVE_BYTES: Final = 1 << 30  # left free on the member's own disk, or a tenth of a small disk
SYNC_BYTES: Final = 8 << 20  # written between two syncs, so that no sync of the member's log waits for much more
# SMB and FUSE mounts refuse the sync of a directory. Their server makes a name durable before it answers, or never.
_NO_SYNC: Final = (errno.EINVAL, errno.ENOTSUP, errno.ENOSYS, errno.EBADF)

Write = Callable[[bytes], object]
_T = TypeVar("_T")


class Reader(Protocol):
    def read(self, size: int = ..., /) -> bytes: ...


class Target(Protocol):
    """Names have slashes between their parts.

    FileNotFoundError and PermissionError describe one file or folder. Any other OSError is a failure of the target,
    and says nothing about the files.
    """

    def create(self, folder: str) -> None:
        """Create a folder with its parents, unless it exists."""

    def names(self, folder: str) -> list[str]:
        """The files and folders directly in a folder, in any order; none if it does not exist."""

    def size(self, name: str) -> int | None:
        """The bytes of a file; None if it does not exist."""

    def reading(self, name: str) -> AbstractContextManager[Reader]:
        """FileNotFoundError if the file does not exist; PermissionError if it is archived or may not be read."""

    def writing(self, name: str) -> AbstractContextManager[Write]:
        """The file appears whole and durable when the block ends without an exception, and otherwise not at all.

        After an OSError it may still have appeared whole. FileNotFoundError if a directory lacks the folder.
        """

    def delete(self, folder: str, names: Sequence[str]) -> None:
        """Delete files of a folder in this order, and the folder if it is empty then."""

    def path(self, name: str) -> Path | None:
        """The file on this machine, if the target is there."""


def open_target(address: Path | S3Place, data_dir: Path | None = None) -> Target:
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
        self._mount = Path("/")  # the deepest mount point that has held the root

    def create(self, folder: str) -> None:
        with self._changing(folder):
            self._refresh(folder)
            _create(self._root / folder)

    def names(self, folder: str) -> list[str]:
        try:
            found = self._look_up(folder, os.listdir)
        except FileNotFoundError:
            return []
        self._check_mount()
        return found

    def size(self, name: str) -> int | None:
        try:
            return self._look_up(name, Path.stat).st_size
        except FileNotFoundError:
            return None

    @contextmanager
    def reading(self, name: str) -> Iterator[Reader]:
        with self._look_up(name, lambda path: path.open("rb")) as file:
            yield _Download(file, self._root / name)

    @contextmanager
    def writing(self, name: str) -> Iterator[Write]:
        path = self._root / name
        draft = path.with_name(f"{path.name}.{os.urandom(4).hex()}.tmp")
        unsynced = 0

        def write(data: bytes) -> None:
            nonlocal unsynced
            with self._changing(name):
                if shares_disk and spare_bytes(path.parent) < len(data):
                    raise OSError(errno.ENOSPC, "the rest of this disk is left to the member's data")
                file.write(data)
                if (unsynced := unsynced + len(data)) > SYNC_BYTES:
                    os.fdatasync(file.fileno())
                    unsynced = 0

        with self._changing(name):
            device = self._look_up(str(Path(name).parent), Path.stat).st_dev
            shares_disk = self._data_dir is not None and self._data_dir.stat().st_dev == device
            file = draft.open("xb")
        try:
            yield write
            with self._changing(name):
                file.flush()
                os.fsync(file.fileno())
                size = file.tell()
                file.close()  # NFS may report a full disk only now
                _rename(draft, path, size)
                _sync(path.parent)
        except BaseException:
            with suppress(OSError):
                file.close()
            with suppress(OSError):
                draft.unlink()
            raise

    def delete(self, folder: str, names: Sequence[str]) -> None:
        self._refresh(folder)
        for name in names:
            with self._changing(f"{folder}/{name}"):
                (self._root / folder / name).unlink(missing_ok=True)
        with suppress(OSError):
            (self._root / folder).rmdir()

    def path(self, name: str) -> Path:
        return self._root / name

    def _look_up(self, name: str, function: Callable[[Path], _T]) -> _T:
        """Apply a function to a file. A mount's cache is not trusted if it says that the file is missing or stale."""
        path = self._root / name
        try:
            try:
                return function(path)
            except OSError as error:
                if error.errno not in (errno.ENOENT, errno.ESTALE):
                    raise
            self._refresh(name)
            return function(path)
        except PermissionError as error:
            is_alone = "/" in name and os.access(self._root / name.partition("/")[0], os.R_OK | os.X_OK)
            raise OSError(errno.EACCES if is_alone else errno.EIO, _denied(), str(path)) from error

    def _refresh(self, name: str) -> None:
        """Open each folder on the way to a name, which makes NFS drop its cached lookups (close-to-open in nfs(5))."""
        for folder in reversed(Path(name).parents):
            with suppress(OSError):
                os.close(os.open(self._root / folder, os.O_RDONLY | os.O_DIRECTORY))
        self._check_mount()

    def _check_mount(self) -> None:
        """OSError if the root has been on a mount that is gone. The empty mount point would look like a lost backup."""
        root = Path(os.path.realpath(self._root))
        mount = next(filter(os.path.ismount, (root, *root.parents)), self._mount)
        if mount in self._mount.parents and root.is_relative_to(self._mount):
            raise OSError(errno.ENODEV, "the volume is no longer mounted: mount it again", str(self._mount))
        self._mount = mount

    @contextmanager
    def _changing(self, name: str) -> Iterator[None]:
        """Give the errors of a block the name of the file. A refused change is a failure of the whole target."""
        try:
            yield
        except PermissionError as error:
            raise OSError(errno.EIO, _denied(), str(self._root / name)) from error
        except OSError as error:
            error.filename = error.filename or str(self._root / name)
            raise


class _Download:
    """An open file. SMB reports a lost session as ENOENT or EACCES, which must not be blamed on the file."""

    def __init__(self, file: Reader, path: Path) -> None:
        self._file = file
        self._path = path

    def read(self, size: int = -1, /) -> bytes:
        try:
            return self._file.read(size)
        except OSError as error:
            raise OSError(errno.EIO, f"reading failed: {sentence(error)}", str(self._path)) from error


def _denied() -> str:
    return f"permission denied for user id {os.geteuid()}: give the files to this user; NFS may map root to nobody"


def _create(directory: Path) -> None:
    """Create a directory and its parents durably."""
    if not directory.is_dir():
        _create(directory.parent)
        directory.mkdir(exist_ok=True)
        _sync(directory.parent)


def _rename(draft: Path, path: Path, size: int) -> None:
    try:
        draft.replace(path)
    except FileNotFoundError:  # NFS repeats a request whose answer was lost; see BUGS in rename(2)
        if path.stat().st_size != size:
            raise


def _sync(directory: Path) -> None:
    try:
        sync_directory(directory)
    except OSError as error:
        if error.errno not in _NO_SYNC:
            raise
