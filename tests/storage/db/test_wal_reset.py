"""SQLite's WAL-reset bug (sqlite.org/wal.html): no checkpoint begins while anything is written to the WAL."""

from __future__ import annotations

import sqlite3
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from quorate.node.process.lifecycle import OperatorError
from quorate.storage.db import database as databases
from quorate.storage.db import schema
from quorate.storage.db.schema import DamagedDatabase
from quorate.storage.db.upkeep import Vacuum
from tests.storage.member import Member

SECONDS = 10


@contextmanager
def standing_checkpoint(monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[threading.Event, threading.Event]]:
    """Checkpoints signal their begin (first event) and continue only when the test allows it (second event)."""
    begun, may_end = threading.Event(), threading.Event()
    checkpoint = databases.checkpoint

    def standing(path: Path) -> bool:
        begun.set()
        assert may_end.wait(SECONDS)
        return checkpoint(path)

    monkeypatch.setattr(databases, "checkpoint", standing)
    yield begun, may_end
    may_end.set()


def by_commit(member: Member) -> None:
    member.put(b"k", b"v")
    member.state.commit()


def by_vacuum(member: Member) -> None:
    Vacuum(member.state.database).advance()


@pytest.mark.parametrize("write", [by_commit, by_vacuum])
@pytest.mark.parametrize("is_copy", [True, False], ids=["a copy's", "the loop's"])
def test_nothing_is_written_to_the_wal_during_a_checkpoint(member, monkeypatch, write, is_copy):
    database = member.state.database
    wal = Path(f"{member.path}-wal")

    def copy() -> None:
        with database.held_still():
            pass

    with standing_checkpoint(monkeypatch) as (begun, may_end):
        if is_copy:
            threading.Thread(target=copy).start()
        else:
            database.start_checkpoint()
        assert begun.wait(SECONDS)
        assert database.checkpoint_is_running
        before = wal.read_bytes()
        writer = threading.Thread(target=write, args=(member,))
        writer.start()
        writer.join(0.2)
        assert writer.is_alive()
        assert before == wal.read_bytes()
        may_end.set()
        writer.join(SECONDS)
        assert not writer.is_alive()
    database.wait_for_checkpoint()


def test_a_large_transaction_touches_the_wal_only_when_it_is_committed(member: Member) -> None:
    wal = Path(f"{member.path}-wal")
    before = wal.read_bytes()
    for number in range(60):
        member.put(b"k%d" % number, b"v" * 1_000_000)
    member.state.database.insert_pending()
    assert before == wal.read_bytes()
    member.state.commit()
    assert before != wal.read_bytes()


def test_a_checkpoint_beyond_the_wal_is_damage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class Connection:
        def execute(self, _statement: str) -> Connection:
            return self

        def fetchone(self) -> tuple[int, int, int]:
            return 0, 2, 931

        def close(self) -> None:
            pass

    monkeypatch.setattr(sqlite3, "connect", lambda *_, **__: Connection())
    with pytest.raises(DamagedDatabase, match="931 pages from a WAL of 2"):
        databases.checkpoint(tmp_path / "db")


@pytest.mark.parametrize(
    ("version", "is_affected"),
    [
        ((3, 37, 0), True),
        ((3, 40, 1), True),
        ((3, 44, 5), True),
        ((3, 44, 6), False),
        ((3, 45, 0), True),
        ((3, 50, 6), True),
        ((3, 50, 7), False),
        ((3, 51, 2), True),
        ((3, 51, 3), False),
        ((3, 52, 0), False),
    ],
)
def test_an_affected_version_of_sqlite_is_named_with_the_remedy(version, is_affected):
    warning = schema.reset_bug_warning(version)
    assert is_affected == bool(warning)
    assert not is_affected or ("3.51.3" in warning and ".".join(map(str, version)) in warning)


def test_a_version_without_strict_tables_is_rejected_in_one_sentence() -> None:
    schema.check_sqlite_version((3, 37, 0))
    with pytest.raises(OperatorError, match=r"uses SQLite 3\.34\.1, and Quorate needs 3\.37\.0 or newer"):
        schema.check_sqlite_version((3, 34, 1))
