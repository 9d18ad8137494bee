"""A flipped bit inside a stored value: a read reports it, and no client gets the value."""

import resource
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from quorate.storage.backup import restoration
from quorate.storage.db import schema
from quorate.storage.db.schema import DamagedDatabase
from quorate.storage.mvcc.events import EventRead
from quorate.wire.watching import HistoryRead
from tests.storage.member import Member


@pytest.fixture
def path(tmp_path: Path) -> Path:
    """A database with a damaged record of k5."""
    member = Member(tmp_path / "db")
    for number in range(10):
        member.put(b"k%d" % number, b"value")
    member.state.commit()
    member.close()
    with closing(schema.open_writer(tmp_path / "db")) as connection:
        (blob,) = connection.execute("SELECT kv FROM history WHERE key = ?", (b"k5",)).fetchone()
        connection.execute("UPDATE history SET kv = ? WHERE key = ?", (blob.replace(b"value", b"valud"), b"k5"))
    return tmp_path / "db"


@pytest.fixture
def member(path: Path) -> Iterator[Member]:
    with closing(Member(path)) as member:
        member.log = [b""] * 10  # the entries that the database has
        yield member


READS: list[Callable[[Member], Any]] = [
    lambda member: member.range(b"k5"),
    lambda member: member.range(b"k", b"l"),
    lambda member: member.range(b"k5", revision=8),
    lambda member: member.put(b"k5", b"new", prev_kv=True),
    lambda member: EventRead(member.state.store, HistoryRead(1, 2, 11, 100, 1 << 20, False, b"k", b"l")).read(),
]


@pytest.mark.parametrize("read", READS)
def test_every_read_detects_a_flipped_bit(member: Member, read: Callable[[Member], Any]) -> None:
    assert b"value" == member.range(b"k4").kvs[0].value
    with pytest.raises(DamagedDatabase, match="is not what was written"):
        read(member)


def test_a_backup_with_a_flipped_bit_is_rejected_without_its_digest(path: Path) -> None:
    with pytest.raises(DamagedDatabase, match="is not what was written"):
        restoration.contents(path)


def test_a_delete_does_not_need_the_value(member: Member) -> None:
    assert 1 == member.delete(b"k5").deleted


def test_a_full_disk_is_not_reported_as_damage(tmp_path: Path) -> None:
    path = tmp_path / "db"
    schema.open_writer(path).close()
    unlimited = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, unlimited[1]))  # no file can grow, as on a full disk
    try:
        with pytest.raises(sqlite3.OperationalError):
            schema.open_writer(path)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, unlimited)
    schema.open_writer(path).close()


def test_a_damaged_schema_is_reported_as_damage(path: Path) -> None:
    """One flipped bit is enough: SQLite quotes the invalid text in its message, which Python then cannot decode."""
    octets = path.read_bytes()
    assert octets.count(b"CREATE TABLE history") == 1
    path.write_bytes(octets.replace(b"CREATE TABLE history", b"CREATE \xd4ABLE history"))
    for opened in (schema.check, schema.check_ours, schema.open_writer):
        with pytest.raises(DamagedDatabase):
            opened(path)
