"""Makes one process tree the owner of a member's files.

The owner locks the directory of the database and the directory of the log before it reads or writes anything in them.
The locks are on the directories themselves: they need no space on a full disk, they do not depend on the path by which
a directory is reached, and no cleanup can delete them. A node's first process holds them until it ends, so they also
cover the restart of a service.

Releases up to 0.2.0 take no such locks, and the services of a killed node outlive its first process for a moment. Both
are recognized by the locks that they do hold: on the run directory, the database and the log.
"""

from __future__ import annotations

import fcntl
import json
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from struct import Struct
from typing import Final

from quorate.node.places import LOCK_FILE, RENDERED_FILE, RUN_LINK
from quorate.node.settings.config import Config

_RECORD_LOCK: Final = Struct("hhqqi4x")  # struct flock of fcntl(2): type, whence, start, length, pid


class InUse(Exception):
    """Another process uses the directory that `flag` names. The text is a sentence for the operator."""

    def __init__(self, config: Config, flag: str) -> None:
        directory = config.wal_dir if flag == "--wal-dir" else config.data_dir
        super().__init__(f"another node is running with {directory} ({flag})")


def acquire(config: Config, *, create: bool) -> ExitStack:
    """Lock the member's directories until the result is closed or the process ends. The locks survive `exec`.

    A missing directory is created if `create` is true, and skipped otherwise. Raises InUse before anything in the other
    owner's directories is changed, and OSError if a directory cannot be created or opened.
    """
    database, log = config.database_path.parent, config.wal_path
    log_flag = "--wal-dir" if config.wal_dir else "--data-dir"
    with ExitStack() as locks:
        if not _lock(database, locks, create) or _has_supervisor(config) or _has_storage(config.database_path):
            raise InUse(config, "--data-dir")
        is_same = log.exists() and database.exists() and log.samefile(database)
        if not (is_same or _lock(log, locks, create)) or _is_locked(log / LOCK_FILE):
            raise InUse(config, log_flag)
        return locks.pop_all()


def _lock(directory: Path, locks: ExitStack, create: bool) -> bool:
    """Lock a directory. Returns False if another process has locked it."""
    if create:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    elif not directory.exists():
        return True
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    locks.callback(os.close, descriptor)
    os.set_inheritable(descriptor, True)
    return _try_lock(descriptor)


def _try_lock(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    except OSError:
        return True  # the file system cannot lock this; the lock of the log still excludes a second writer
    return True


@contextmanager
def _opened(path: Path, flags: int) -> Iterator[int]:
    descriptor = os.open(path, flags | os.O_CLOEXEC | os.O_NONBLOCK)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _is_locked(path: Path) -> bool:
    """Whether another process holds a lock file. The file is opened for writing, because NFS requires that."""
    with suppress(OSError), _opened(path, os.O_RDWR) as descriptor:
        return not _try_lock(descriptor)
    return False


def _has_supervisor(config: Config) -> bool:
    """Whether the linked run directory belongs to a running node with this data. A copy has the same link."""
    run = Path(config.data_dir) / RUN_LINK
    with suppress(OSError, ValueError, KeyError):
        data_dir = json.loads((run / RENDERED_FILE).read_bytes())["data_dir"]
        return Path(data_dir).samefile(config.data_dir) and _is_locked(run / LOCK_FILE)
    return False


def _has_storage(database: Path) -> bool:
    """Whether a storage process has the database open. SQLite holds a record lock for each open connection.

    Another program, such as `sqlite3`, is no owner. A process that cannot be examined counts as storage: it runs in
    another container or on another machine.
    """
    try:
        with _opened(database, os.O_RDONLY) as descriptor:
            found = fcntl.fcntl(descriptor, fcntl.F_GETLK, _RECORD_LOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0))
    except OSError:
        return False
    kind, _whence, _start, _length, pid = _RECORD_LOCK.unpack(found)
    if kind == fcntl.F_UNLCK:
        return False
    try:
        arguments = Path(f"/proc/{pid}/cmdline").read_bytes()
    except OSError:
        return True
    return not arguments or b"quorate.storage" in arguments  # a process that is ending has no arguments
