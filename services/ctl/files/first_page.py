"""Judges a backup by its first page, before the whole file is read."""

import shlex
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import click

from quorate.storage.backup import etcd_reader
from quorate.storage.backup.bbolt.reader import PAGE_BYTES_MAX, BboltFile
from quorate.storage.db import schema

SQLITE_MAGIC: Final = b"SQLite format 3\0"
SQLITE_PAGE_BYTES: Final = slice(16, 18)  # 1 stands for 65,536
SQLITE_PAGES: Final = slice(28, 32)
START_BYTES: Final = 2 * PAGE_BYTES_MAX  # holds both meta pages of bbolt
TAR_MARK: Final = slice(257, 262)
PACKED: Final = {  # first bytes of a packed file -> the program that unpacks it
    b"\x1f\x8b": "gunzip",
    b"\xfd7zXZ\0": "unxz",
    b"\x28\xb5\x2f\xfd": "unzstd",
    b"BZh": "bunzip2",
    b"\x04\x22\x4d\x18": "unlz4",
    b"PK\x03\x04": "unzip",
}


@contextmanager
def checked(path: Path) -> Iterator[Path]:
    """The backup as a regular file: `path`, or a temporary copy of a pipe.

    ClickException if it is packed, no database, or shorter than its first page says.
    """
    with path.open("rb") as source:
        start = source.read(START_BYTES)
        _check_kind(start, path)
        if path.is_file():
            _check_length(path, start, path)
            yield path
            return
        with tempfile.NamedTemporaryFile(prefix="quorate-backup-") as copy:
            copy.write(start)
            shutil.copyfileobj(source, copy)
            copy.flush()
            _check_length(Path(copy.name), start, path)
            yield Path(copy.name)


def _check_kind(start: bytes, name: Path) -> None:
    if start.startswith(SQLITE_MAGIC) or etcd_reader.is_etcd_start(start):
        return
    program = next((program for mark, program in PACKED.items() if start.startswith(mark)), "")
    if start[TAR_MARK] == b"ustar":
        program = "tar --extract --file"
    if program:
        raise click.ClickException(f"{name} is packed; unpack it first: {program} {shlex.quote(str(name))}")
    raise click.ClickException(
        f"{name} is {'not a database' if start else 'empty'}: it is no backup of Quorate or etcd"
    )


def _check_length(path: Path, start: bytes, name: Path) -> None:
    if not start.startswith(SQLITE_MAGIC):
        with BboltFile(path) as file:
            wanted = file.size_bytes
    elif schema.has_wal(path):  # the last pages may be there
        return
    else:
        page_bytes = int.from_bytes(start[SQLITE_PAGE_BYTES])
        wanted = int.from_bytes(start[SQLITE_PAGES]) * (1 << 16 if page_bytes == 1 else page_bytes)
    if (size := path.stat().st_size) < wanted:
        raise click.ClickException(f"{name} is damaged: it is cut off after {size} of {wanted} bytes; copy it again")
