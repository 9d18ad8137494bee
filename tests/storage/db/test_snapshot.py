"""Snapshots: made while the store continues, checked, and installed in place of another database."""

import os
import sqlite3
import time
from pathlib import Path

import pytest

from harness import deadlines
from quorate.proto import rpc_pb2
from quorate.storage.db import schema, snapshot
from quorate.storage.db.schema import DamagedDatabase
from quorate.storage.db.snapshot import BadSnapshot
from tests.storage.member import Member


@pytest.fixture
def member(member: Member) -> Member:
    for number in range(300):
        member.put(b"k%03d" % (number % 100), b"v" * 300)
    member.state.commit()
    return member


def test_a_snapshot_has_all_committed_rows_and_its_index(member: Member) -> None:
    member.put(b"pending", b"1")
    image = snapshot.create(member.state.database)
    assert (300, 3) == (image.index, image.term)
    assert "000000000000012c.image.db" == image.path.name
    snapshot.check(image.path, 300)


def test_an_installed_snapshot_restores_the_state(member: Member, tmp_path: Path) -> None:
    image = snapshot.create(member.state.database)
    other = Member(tmp_path / "other" / "db")
    other.put(b"of another life")
    other.state.commit()
    other.close()
    snapshot.install(image.path, other.path)
    other.log = member.log
    other.open()
    assert 301 == other.state.store.revision
    assert member.range(b"k", b"l") == other.range(b"k", b"l")
    assert not image.path.exists()
    other.close()


def test_a_snapshot_is_synced_before_it_replaces_the_database(member, tmp_path, monkeypatch):
    image = snapshot.create(member.state.database)
    database = tmp_path / "other" / "db"
    database.parent.mkdir()
    wal = database.with_name("db-wal")
    wal.write_bytes(b"of another database")
    steps: list[tuple[str, str]] = []
    fsync, replace = os.fsync, os.replace

    def synced(descriptor: int) -> None:
        steps.append(("sync", str(Path(f"/proc/self/fd/{descriptor}").readlink())))
        fsync(descriptor)

    def replaced(source: Path, target: Path) -> None:
        assert not wal.exists()
        steps.append(("replace", str(target)))
        replace(source, target)

    monkeypatch.setattr(os, "fsync", synced)
    monkeypatch.setattr(os, "replace", replaced)
    snapshot.install(image.path, database)
    assert [("sync", str(image.path)), ("replace", str(database)), ("sync", str(database.parent))] == steps


def test_a_snapshot_with_an_alarm_is_valid(member: Member) -> None:
    member.state.alarms.activate(5, rpc_pb2.NOSPACE)
    member.state.commit()
    snapshot.check(snapshot.create(member.state.database).path, 300)  # raises if the snapshot is damaged


def test_only_the_last_snapshot_is_kept(member: Member) -> None:
    first = snapshot.create(member.state.database)
    member.put(b"a")
    member.state.commit()
    second = snapshot.create(member.state.database)
    assert not first.path.exists()
    assert second.path.exists()


def test_a_snapshot_that_is_not_a_database_is_rejected(member: Member) -> None:
    image = snapshot.create(member.state.database)
    damaged = bytearray(image.path.read_bytes())
    damaged[: schema.PAGE_BYTES] = bytes(schema.PAGE_BYTES)
    image.path.write_bytes(damaged)
    with pytest.raises(BadSnapshot):
        snapshot.check(image.path, 300)
    assert not image.path.exists()


def test_a_snapshot_can_be_taken_while_a_read_blocks_checkpoints(member, monkeypatch):
    monkeypatch.setattr(snapshot, "STILL_PAUSE_S", 0.0)
    reader = schema.open_reader(member.path)
    reader.execute("BEGIN")
    schema.marks(reader)
    member.put(b"later", b"1")
    member.state.commit()
    image = snapshot.create(member.state.database)
    reader.close()
    assert 301 == image.index
    snapshot.check(image.path, 301)


def test_a_snapshot_of_another_index_is_refused(member: Member) -> None:
    image = snapshot.create(member.state.database)
    with pytest.raises(BadSnapshot, match="stands at index 300, not at 299"):
        snapshot.check(image.path, 299)


def test_no_checkpoint_starts_while_the_file_is_copied(member: Member) -> None:
    database = member.state.database
    database.note_written(1 << 30)
    assert database.checkpoint_is_due
    with database.held_still() as is_whole:
        assert is_whole
        assert not database.checkpoint_is_due
        size = member.path.stat().st_mtime_ns
        member.put(b"new", b"1")
        member.state.commit()
        assert size == member.path.stat().st_mtime_ns
    assert database.checkpoint_is_due


def test_a_checkpoint_does_not_wait_for_a_copy_of_the_file(member: Member) -> None:
    """A copy takes minutes. Commits wait for the end of a checkpoint, and the loop waits for commits."""
    database = member.state.database
    durable_index = database.durable_index
    member.put(b"new", b"1")
    member.state.commit()
    with database.held_still():
        database.start_checkpoint()  # the checkpoint was due just before the copy began
        deadline = time.monotonic() + 5
        while database.checkpoint_is_running:
            deadlines.check(deadline)
        assert not database.finish_checkpoint()
        assert durable_index == database.durable_index
        assert not database.checkpoint_is_due
    assert database.checkpoint_is_due
    database.start_checkpoint()
    database.wait_for_checkpoint()
    assert database.marks.applied_index == database.durable_index


def test_a_start_deletes_incomplete_files(tmp_path: Path) -> None:
    for name in (snapshot.DRAFT, "export-1.tmp", "db"):
        (tmp_path / name).touch()
    snapshot.drop_drafts(tmp_path / "db")
    assert ["db"] == [path.name for path in tmp_path.iterdir()]


@pytest.mark.parametrize("content", [b"not a database at all" * 100, b""])
def test_a_file_that_is_not_a_database_is_reported_in_one_sentence(tmp_path: Path, content: bytes) -> None:
    path = tmp_path / "db"
    path.write_bytes(content)
    if content:
        with pytest.raises(DamagedDatabase, match=f"the database {path} cannot be used"):
            schema.open_writer(path)
    else:
        schema.open_writer(path).close()  # a crash at the very first start leaves an empty file


def test_a_database_of_another_program_is_not_touched(tmp_path: Path) -> None:
    path = tmp_path / "db"
    connection = sqlite3.connect(path)
    connection.execute("CREATE TABLE t (x)")
    connection.close()
    with pytest.raises(DamagedDatabase, match="is not a database of this program"):
        schema.open_writer(path)
