"""A disk that cannot read a part of the log, and one that creates no further segment although it has space."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from quorate.consensus.log.segments import segment_paths
from quorate.consensus.log.wal_format import DamagedLog
from quorate.consensus.raft.messages import HardState
from tests.consensus.log.wals import create, entries, fill, recover

BAD_PAGE = 3


def with_a_bad_page(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make reads of a segment fail from one page on, as a bad sector does."""
    read = os.pread

    def refuse(_path: Path) -> bytes:
        raise OSError(errno.EIO, "Input/output error")

    def piece(descriptor: int, size: int, offset: int) -> bytes:
        if offset + size > 4096 * BAD_PAGE:
            raise OSError(errno.EIO, "Input/output error")
        return read(descriptor, size, offset)

    monkeypatch.setattr(Path, "read_bytes", refuse)
    monkeypatch.setattr(os, "pread", piece)


def test_an_unreadable_page_is_reported_as_damage_with_its_place(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without a check, SIGBUS would end the process, and no message would name the file."""
    wal = create(tmp_path)
    wal.append(entries(1, 5, size=8000), HardState(1, 9, 0))
    with monkeypatch.context() as patched:
        with_a_bad_page(patched)
        with pytest.raises(DamagedLog, match="entry 5 is unreadable"):
            wal.entries(5, 6, 1 << 30)
        wal.abandon()
        with pytest.raises(DamagedLog, match=r"cannot read it \(Input/output error\)") as damage:
            recover(tmp_path)
    assert (str(segment_paths(tmp_path)[0]), 4096 * BAD_PAGE) == (damage.value.file, damage.value.offset)
    recover(tmp_path).close()


def test_a_segment_that_cannot_be_created_reports_the_systems_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A read-only disk must not be reported as a full database."""
    wal = create(tmp_path)
    wal._store.close()
    wal._store._ready = False
    with monkeypatch.context() as patched:

        def refuse(_descriptor: int, _offset: int, _size: int) -> None:
            raise OSError(errno.EROFS, "Read-only file system")

        patched.setattr(os, "posix_fallocate", refuse)
        wal.has_space()
        wal._store.close()
        assert wal.no_space_error is None
        with pytest.raises(OSError, match="Read-only file system"):
            fill(wal)
        assert wal.has_space()
    wal.abandon()
