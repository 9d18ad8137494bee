"""Ownership and cleanup of the directory with a node's local sockets.

The process that holds the lock on the lock file owns the directory. The owner may delete the lock file while it holds
the lock. So after locking, the file must still exist under its name; otherwise start again. A killed node leaves all
its files; the next node with the same data directory takes ownership and removes them.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import re
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Final

from quorate.node.places import LOCK_FILE, RUN_LINK, RUN_NAME

BYTES_MAX: Final = 107 - len("/supervisor.sock.4194304")  # a socket path may have 107; 4194304 is the largest pid
_DERIVED: Final = re.compile(rf"quorate-\d+-[0-9a-f]{{12}}|{re.escape(RUN_NAME)}")
_PARTS: Final = "watch|storage|consensus|api|backup"
_OURS: Final = re.compile(
    r"fatal|(notify|calls|member|backup)\.sock|counters\.json|(config|backup)\.(json|draft)|backup\.seen"
    r"|settled|steward\.log(\.\d+)?|supervisor\.sock(\.\d+)?|supervisord\.(pid|log(\.\d+)?)"
    rf"|({_PARTS})\.\d+\.(sock|lane|profile)|({_PARTS})(-\d+)?\.log(\.\d+)?|b\d+\.\d+"
)


class DirectoryLocked(Exception):
    """Another process owns the directory."""


def acquire(path: Path, check: Callable[[os.stat_result], None], on_wait: Callable[[], None] | None = None) -> int:
    """Create the directory if necessary and lock it. Closing the returned descriptor releases it.

    `check` gets the directory's status before anything in it is changed, and may raise. DirectoryLocked if another
    process owns it, unless `on_wait` is given, which is called once before waiting for the lock. OSError if the
    directory cannot be used. A link made by another user is not followed: in a directory that all users can write, it
    could point to any file of ours.
    """
    while True:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with contextlib.suppress(FileExistsError):
            path.mkdir(mode=0o700)
        if path.is_symlink() and not path.exists():
            raise FileNotFoundError(errno.ENOENT, "leads nowhere")
        with contextlib.suppress(FileNotFoundError):  # removed meanwhile by its last owner
            check(path.stat())
            if path.is_symlink() and path.lstat().st_uid not in (0, os.getuid()):
                raise PermissionError(errno.EACCES, "is a link that belongs to another user")
            lock = os.open(path / LOCK_FILE, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
            try:
                _lock(lock, on_wait)
                if is_owned(path, lock):
                    return lock
            except BaseException:
                os.close(lock)
                raise
            os.close(lock)


def release(path: Path, lock: int) -> None:
    """Remove a node's files from the directory, and the directory itself if its name is derived; then release it.
    `acquire` returned the descriptor, which is closed. Files that cannot be removed stay.
    """
    with contextlib.suppress(OSError):
        if is_owned(path, lock):
            clear(path)
            (path / LOCK_FILE).unlink()
            if is_derived(path):
                path.rmdir()  # fails if the next node already uses it
    os.close(lock)


def remove_abandoned(path: Path) -> None:
    """Remove the files of a killed node from another derived directory. Does nothing if the directory has an owner."""

    def check(found: os.stat_result) -> None:
        if found.st_uid != os.getuid():
            raise PermissionError(path)

    if is_derived(path) and path.is_dir():
        with contextlib.suppress(OSError, DirectoryLocked):
            release(path, acquire(path, check))


def is_derived(path: Path) -> bool:
    """Whether the directory's name was derived from a data directory, so that all files in it belong to a node."""
    return _DERIVED.fullmatch(path.name) is not None


def reclaim(path: Path) -> bool:
    """Close a directory to other users again, if it is evidently a node's. Returns whether it was.

    Kubernetes' fsGroup opens all files of a volume to the group at each mount.
    """
    if path.is_symlink():
        return False
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        found = os.fstat(descriptor)
        names = {entry.name for entry in os.scandir(descriptor)} - {LOCK_FILE}
        is_ours = is_derived(path) or (not found.st_mode & 0o007 and all(map(_OURS.fullmatch, names)))
        if not is_ours or found.st_uid != os.getuid():
            return False
        os.fchmod(descriptor, 0o700)
        return True
    finally:
        os.close(descriptor)


def link_from(data_dir: Path, path: Path) -> None:
    """Link the directory into the data directory, if that is possible. Clears the target of a killed node's link."""
    link = data_dir / RUN_LINK
    with contextlib.suppress(OSError):  # some volumes have no links
        if link.is_symlink():
            if (before := link.readlink()) != path:
                remove_abandoned(before)
            link.unlink()
        link.symlink_to(path)


def unlink_from(data_dir: Path, path: Path) -> None:
    """Remove the link of `link_from`."""
    with contextlib.suppress(OSError):
        if (data_dir / RUN_LINK).readlink() == path:
            (data_dir / RUN_LINK).unlink()


def clear(path: Path) -> None:
    """Remove a node's files from a directory that this process has locked."""
    everything = is_derived(path) and not path.is_symlink()
    for entry in list(os.scandir(path)):
        if entry.name == LOCK_FILE or not (everything or _OURS.fullmatch(entry.name)):
            continue
        if entry.is_dir(follow_symlinks=False):
            shutil.rmtree(entry, ignore_errors=True)
        else:
            Path(entry).unlink(missing_ok=True)


def _lock(lock: int, on_wait: Callable[[], None] | None) -> None:
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        if on_wait is None:
            raise DirectoryLocked from None
        on_wait()
        fcntl.flock(lock, fcntl.LOCK_EX)


def is_owned(path: Path, lock: int) -> bool:
    """Whether the directory is still the one that was locked, not a new one of the same name."""
    try:
        return os.path.samestat((path / LOCK_FILE).stat(), os.fstat(lock))
    except FileNotFoundError:
        return False
