"""The files of --log-outputs, and their rotation."""

from __future__ import annotations

import contextlib
import fcntl
import gzip
import json
import logging
import os
import re
import shutil
import sys
import threading
import time
from datetime import UTC, datetime
from io import TextIOWrapper
from logging.handlers import WatchedFileHandler
from pathlib import Path
from typing import Final

from quorate.node import umask

COMPRESSED: Final = ".gz"
_MOMENT: Final = r"\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}"  # in the name of an old file
ROTATION_MEGABYTES_DEFAULT: Final = 100  # used for a maxsize of 0, as in etcd's log library (lumberjack)
FILE_MODE: Final = 0o666  # before the umask, as in etcd


def open_file(path: str, rotation_json: str | None) -> SharedFile:
    """The handler of one file, with the text of --log-rotation-config-json, or None for no rotation."""
    if rotation_json is None:
        return SharedFile(path)
    rotation = json.loads(rotation_json)
    return SharedFile(
        path,
        bytes_max=(rotation.get("maxsize") or ROTATION_MEGABYTES_DEFAULT) * 1024 * 1024,
        backups_max=rotation.get("maxbackups") or 0,
        age_days_max=rotation.get("maxage") or 0,
        compress=bool(rotation.get("compress")),
        local_time=bool(rotation.get("localtime")),
    )


class SharedFile(WatchedFileHandler):
    """A log file that all processes of the node append to. The process that finds it full rotates it.

    `bytes_max` 0 means no rotation. Old files are named with the time, UTC or `local_time`, as etcd's are, and end in
    .gz with `compress`. If lines cannot be written, they are lost, and stderr gets one message until a write succeeds
    again.
    """

    def __init__(
        self,
        path: str,
        bytes_max: int = 0,
        backups_max: int = 0,
        age_days_max: int = 0,
        compress: bool = False,
        local_time: bool = False,
    ) -> None:
        super().__init__(path, encoding="utf-8", delay=False)
        self._bytes_max = bytes_max
        self._backups_max = backups_max
        self._age_days_max = age_days_max
        self._compress = compress
        self._timezone = None if local_time else UTC
        self._has_failed = self._is_reported = False

    def _open(self) -> TextIOWrapper:
        """Open the file. A new one gets the mode that the operator's umask allows; an existing one keeps its own."""
        with contextlib.suppress(FileExistsError):
            Path(self.baseFilename).touch(exist_ok=False)
            umask.apply(Path(self.baseFilename), FILE_MODE)
        return super()._open()

    def emit(self, record: logging.LogRecord) -> None:
        self._has_failed = False
        try:
            if self._bytes_max and self.stream and self.stream.tell() >= self._bytes_max:
                self._rotate()
            super().emit(record)
        except OSError:  # opening the file failed; `emit` already handles a failed write
            self.handleError(record)
        self._is_reported = self._is_reported and self._has_failed

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802 - the name is logging's
        error = sys.exception()
        if not isinstance(error, OSError):
            super().handleError(record)
            return
        self._has_failed = True
        if not self._is_reported:
            self._is_reported = True
            with contextlib.suppress(OSError):
                sys.stderr.write(f"quorate: {unwritable(self.baseFilename, error)}\n")
                sys.stderr.flush()

    def _rotate(self) -> None:
        path = Path(self.baseFilename)
        stream = self.stream
        assert stream is not None
        fcntl.flock(stream, fcntl.LOCK_EX)
        try:
            mine = os.fstat(stream.fileno())
            if path.exists() and path.stat().st_ino == mine.st_ino:
                moment = datetime.now(self._timezone).strftime("%Y-%m-%dT%H-%M-%S.%f")[:-3]
                old = path.with_name(f"{path.stem}-{moment}{path.suffix}")
                path.rename(old)
                if self._compress:
                    threading.Thread(target=compress, args=(old,), name="compress", daemon=True).start()
                self._drop_old(path)
        finally:  # release the lock, or the next process that finds the file full waits for ever
            fcntl.flock(stream, fcntl.LOCK_UN)
        self.reopenIfNeeded()

    def _drop_old(self, path: Path) -> None:
        ours = re.compile(
            rf"{re.escape(path.stem)}-{_MOMENT}{re.escape(path.suffix)}({re.escape(COMPRESSED)})?", re.ASCII
        )
        old = sorted((entry for entry in path.parent.iterdir() if ours.fullmatch(entry.name)), reverse=True)
        oldest = time.time() - self._age_days_max * 86_400
        rotations: set[str] = set()  # while a file is being compressed, both forms exist
        for backup in old:
            rotations.add(backup.name.removesuffix(COMPRESSED))
            too_many = self._backups_max and len(rotations) > self._backups_max
            with contextlib.suppress(FileNotFoundError):  # compressed meanwhile
                if too_many or (self._age_days_max and backup.stat().st_mtime < oldest):
                    backup.unlink()


def compress(path: Path) -> None:
    """Replace `path` by `path.gz`. If the file is missing or the disk is full, leave everything as it is."""
    draft = path.with_name(f".{path.name}{COMPRESSED}")
    try:
        with path.open("rb") as plain, gzip.open(draft, "wb") as packed:
            shutil.copymode(path, draft)
            shutil.copyfileobj(plain, packed)
        draft.rename(path.with_name(f"{path.name}{COMPRESSED}"))
        path.unlink()
    except OSError:
        draft.unlink(missing_ok=True)


def unwritable(path: str | os.PathLike[str], error: OSError) -> str:
    """One sentence that says why a log file cannot be written."""
    return f"cannot write to {path} (--log-outputs): {(error.strerror or str(error)).lower()}"
