"""A full disk or an exhausted quota, in all the ways SQLite reports it, and a WAL that shrinks again."""

import errno
import os
import sqlite3
import tempfile
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from harness.faults.failing_sqlite import IO_ERRORS, Failure, failing
from quorate.node.disk import space
from quorate.storage.db import schema
from quorate.storage.db.database import DiskFull
from tests.storage.member import Member


def on_disk_full(monkeypatch: pytest.MonkeyPatch, number: int) -> None:
    def refuse(*_: Any, **__: Any) -> None:
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(tempfile, "TemporaryFile", refuse)


@pytest.mark.parametrize("number", [errno.EDQUOT, errno.ENOSPC])
@pytest.mark.parametrize("call", ["write", "sync"])
def test_an_error_of_a_full_disk_keeps_all_rows_pending(tmp_path, monkeypatch, number, call):
    """SQLite reports "disk I/O error" for an exhausted quota."""
    is_full = False
    with failing(lambda _path, asked: Failure(IO_ERRORS[call]) if is_full and asked == call else None):
        member = Member(tmp_path / "db")
        with monkeypatch.context() as patched:
            is_full = True
            on_disk_full(patched, number)
            member.put(b"k", b"v")
            with pytest.raises(DiskFull):
                member.state.commit()
            assert 1 == len(member.state.database.pending)
        is_full = False
        member.commit_and_restart()
        assert b"v" == member.range(b"k").kvs[0].value
        member.close()


def test_a_checkpoint_without_space_reports_nothing_as_durable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    is_full = False
    with failing(lambda path, _call: Failure(IO_ERRORS["write"]) if is_full and path.endswith("db") else None):
        member = Member(tmp_path / "db")
        member.put(b"k", b"v")
        member.state.commit()
        database = member.state.database
        with monkeypatch.context() as patched:
            is_full = True
            on_disk_full(patched, errno.EDQUOT)
            database.start_checkpoint()
            database.wait_for_checkpoint()
            assert 0 == database.durable_index
        is_full = False
        database.start_checkpoint()
        database.wait_for_checkpoint()
        assert 1 == database.durable_index
        member.close()


def test_an_error_of_a_disk_with_space_is_an_error(tmp_path: Path) -> None:
    is_broken = False
    with failing(lambda _path, asked: Failure(IO_ERRORS["write"]) if is_broken and asked == "write" else None):
        member = Member(tmp_path / "db")
        member.put(b"k", b"v")
        is_broken = True
        with pytest.raises(sqlite3.OperationalError, match="disk I/O error"):
            member.state.commit()
        is_broken = False
        member.close()


def test_the_check_for_space_leaves_no_file(tmp_path: Path) -> None:
    assert space.has_room(tmp_path)
    assert not list(tmp_path.iterdir())
    assert space.has_room(tmp_path / "absent"), "that is another fault"


def test_a_wal_that_grew_while_it_was_read_shrinks_again(member: Member) -> None:
    wal = schema.wal_of(member.path)
    with closing(schema.open_reader(member.path)) as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT count(*) FROM history").fetchone()
        for number in range(50):
            member.put(b"k%d" % number, b"v" * 1_000_000)
        member.state.commit()
    assert wal.stat().st_size > schema.WAL_BYTES_KEPT
    member.state.database.start_checkpoint()
    member.state.database.wait_for_checkpoint()
    member.put(b"k")
    member.state.commit()
    assert wal.stat().st_size <= schema.WAL_BYTES_KEPT
