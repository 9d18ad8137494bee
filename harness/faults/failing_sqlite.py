"""Lets the writes and syncs of SQLite fail: a VFS shim in the SQLite library that Python itself has loaded.

Databases that are opened while the shim is installed go through it, those of production code included. The errors are
the ones that SQLite derives from EIO and ENOSPC. A failing write may be done in part. The shim can also report locks of
the WAL, so that a test sees and delays each step of SQLite's threads.
"""

from __future__ import annotations

import _sqlite3
import ctypes
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from ctypes import CFUNCTYPE, POINTER, Structure, c_char_p, c_int, c_int64, c_void_p
from typing import Final, NamedTuple

IO_ERRORS: Final = {"write": 778, "truncate": 1546, "sync": 1034}  # SQLITE_IOERR_WRITE, _TRUNCATE, _FSYNC
FULL: Final = 13  # SQLITE_FULL


class Failure(NamedTuple):
    """Result of a failing call: SQLite's error code, and how many of the bytes are written."""

    code: int
    share: float = 0.0


Decide = Callable[[str, str], Failure | None]  # path, and "write", "truncate" or "sync"; None: it succeeds

CHECKPOINT: Final = 1  # number of the lock that a running checkpoint holds, WAL_CKPT_LOCK
LOCKED, UNLOCKED = "lock {}", "unlock {}"  # reported with the number of a lock of the WAL
_UNLOCK: Final = 1  # SQLITE_SHM_UNLOCK
_LOCK_METHOD: Final = 8  # index in `_Methods.others`

_Write = CFUNCTYPE(c_int, c_void_p, c_void_p, c_int, c_int64)
_Truncate = CFUNCTYPE(c_int, c_void_p, c_int64)
_Sync = CFUNCTYPE(c_int, c_void_p, c_int)
_Lock = CFUNCTYPE(c_int, c_void_p, c_int, c_int, c_int)
_Open = CFUNCTYPE(c_int, c_void_p, c_void_p, c_void_p, c_int, c_void_p)


class _Vfs(Structure):
    _fields_ = [
        ("version", c_int),
        ("file_bytes", c_int),
        ("path_bytes_max", c_int),
        ("next", c_void_p),
        ("name", c_char_p),
        ("data", c_void_p),
        ("open", c_void_p),
        ("others", c_void_p * 15),
    ]


class _Methods(Structure):
    _fields_ = [
        ("version", c_int),
        ("close", c_void_p),
        ("read", c_void_p),
        ("write", c_void_p),
        ("truncate", c_void_p),
        ("sync", c_void_p),
        ("others", c_void_p * 13),
    ]


class _Shim:
    """Lives as long as the Python process, because databases opened through it stay open after `failing`."""

    def __init__(self) -> None:
        self.decide: Decide = lambda _path, _call: None
        self._library = ctypes.CDLL(_sqlite3.__file__)  # includes the SQLite library that it is linked with
        self._library.sqlite3_vfs_find.restype = POINTER(_Vfs)
        self._library.sqlite3_vfs_register.argtypes = (c_void_p, c_int)
        self._default = self._library.sqlite3_vfs_find(None)
        self._vfs = _Vfs.from_buffer_copy(self._default.contents)
        self._real_open = _Open(self._vfs.open)
        self._open = _Open(self._opened)  # referenced here, so that it is not freed
        self._vfs.open = ctypes.cast(self._open, c_void_p)
        self._vfs.name = b"failing"
        self._vfs.next = None
        self._methods: dict[int, tuple[_Methods, tuple[object, ...]]] = {}  # by the address of the real methods
        self._locks: list[tuple[_Methods, int, int]] = []  # with the addresses of the real method and of the shim's
        self._reports_locks = False
        self._paths: dict[int, str] = {}  # by the address of the open file

    def report_locks(self, is_on: bool) -> None:
        self._reports_locks = is_on
        for methods, real, shimmed in self._locks:
            methods.others[_LOCK_METHOD] = shimmed if is_on else real

    def use(self, is_on: bool) -> None:
        chosen = ctypes.addressof(self._vfs) if is_on else ctypes.cast(self._default, c_void_p)
        assert self._library.sqlite3_vfs_register(chosen, 1) == 0

    def _opened(self, vfs: int, name: int | None, file: int, flags: int, out_flags: int | None) -> int:
        code = self._real_open(vfs, name, file, flags, out_flags)
        at = c_void_p.from_address(file)
        if code == 0 and at.value:
            self._paths[file] = ctypes.string_at(name).decode() if name else ""
            if at.value not in self._methods:
                self._methods[at.value] = self._shimmed(_Methods.from_address(at.value))
            at.value = ctypes.addressof(self._methods[at.value][0])
        return int(code)

    def _shimmed(self, real: _Methods) -> tuple[_Methods, tuple[object, ...]]:
        write, truncate, sync = _Write(real.write), _Truncate(real.truncate), _Sync(real.sync)

        def written(file: int, data: int, size: int, offset: int) -> int:
            failure = self.decide(self._paths[file], "write")
            if failure is None:
                return int(write(file, data, size, offset))
            if part := int(size * failure.share):
                write(file, data, part, offset)
            return failure.code

        def truncated(file: int, size: int) -> int:
            failure = self.decide(self._paths[file], "truncate")
            return int(truncate(file, size)) if failure is None else failure.code

        def synced(file: int, flags: int) -> int:
            failure = self.decide(self._paths[file], "sync")
            return int(sync(file, flags)) if failure is None else failure.code

        lock = _Lock(real.others[_LOCK_METHOD])

        def locked(file: int, number: int, count: int, flags: int) -> int:
            if flags & _UNLOCK:
                self.decide(self._paths[file], UNLOCKED.format(number))
                return int(lock(file, number, count, flags))
            code = int(lock(file, number, count, flags))
            if code == 0:
                self.decide(self._paths[file], LOCKED.format(number))
            return code

        kept = (_Write(written), _Truncate(truncated), _Sync(synced), _Lock(locked))
        methods = _Methods.from_buffer_copy(real)
        methods.write, methods.truncate, methods.sync = (ctypes.cast(one, c_void_p) for one in kept[:3])
        if real.version >= 2:
            shimmed = ctypes.cast(kept[3], c_void_p).value
            assert shimmed is not None
            self._locks.append((methods, real.others[_LOCK_METHOD], shimmed))
            self.report_locks(self._reports_locks)
        return methods, kept


_shims: list[_Shim] = []


@contextmanager
def failing(decide: Decide, *, locks: bool = False) -> Iterator[None]:
    """Databases opened inside the block call `decide` before each write, truncation and sync. With `locks`, also after
    each lock and before each unlock of the WAL; these cannot fail.
    """
    if not _shims:
        _shims.append(_Shim())
    (shim,) = _shims
    before, shim.decide = shim.decide, decide
    shim.use(True)
    shim.report_locks(locks)
    try:
        yield
    finally:
        shim.report_locks(False)
        shim.use(False)
        shim.decide = before
