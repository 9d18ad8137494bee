"""Files from a data directory instead of a backup: the WAL beside them is read, and mismatched files are refused."""

import json
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.ctl.files.backup import LACKS_WRITES
from quorate.storage.backup import restoration
from tests.ctl.offline import utl, utl_ok
from tests.storage.member import Member

SUFFIXES = ("", "-wal", "-shm")


@pytest.fixture
def member(tmp_path: Path) -> Iterator[Member]:
    """A member with half of its keys only in the WAL."""
    made = Member(tmp_path / "running" / "db")
    write(made, 0, 100)
    made.state.database.start_checkpoint()
    made.state.database.wait_for_checkpoint()
    write(made, 100, 200)
    yield made
    made.close()


def write(member: Member, first: int, last: int) -> None:
    for number in range(first, last):
        member.put(b"k%04d" % number, b"v" * 200)
    member.state.commit()


def copied(member: Member, directory: Path, *suffixes: str) -> Path:
    directory.mkdir(exist_ok=True)
    for suffix in suffixes:
        shutil.copyfile(f"{member.path}{suffix}", directory / f"db{suffix}")
    return directory / "db"


def status(path: Path) -> dict[str, int]:
    result = utl_ok("snapshot", "status", path, "-w", "json")
    return json.loads(result.stdout)


@pytest.mark.parametrize("suffixes", [("", "-wal"), SUFFIXES])
def test_rows_that_exist_only_in_the_wal_are_read_and_restored(member, tmp_path, suffixes):
    path = copied(member, tmp_path / "copy", *suffixes)
    assert (200, 201) == (status(path)["totalKey"], status(path)["revision"])
    hashed = utl("hashkv", path, "-w", "json")
    assert 201 == json.loads(hashed.stdout)["hashRevision"]
    result = utl_ok("snapshot", "restore", path, "--skip-hash-check", "--data-dir", tmp_path / "new")
    assert LACKS_WRITES not in result.output
    assert 200 == restoration.contents(tmp_path / "new" / "member" / "snap" / "db").live_keys


def test_the_file_of_a_running_member_can_be_restored(member: Member, tmp_path: Path) -> None:
    utl_ok("snapshot", "restore", member.path, "--skip-hash-check", "--data-dir", tmp_path / "new")
    assert 200 == restoration.contents(tmp_path / "new" / "member" / "snap" / "db").live_keys
    write(member, 200, 210)
    assert 210 == status(member.path)["totalKey"]


def test_the_hash_of_a_file_includes_its_wal(member: Member, tmp_path: Path) -> None:
    path = copied(member, tmp_path / "copy", "", "-wal")
    before = status(path)
    write(member, 200, 201)
    copied(member, tmp_path / "copy", "-wal")
    assert before["hash"] != status(path)["hash"]


def test_a_file_without_its_wal_is_accepted_with_a_warning(member: Member, tmp_path: Path) -> None:
    path = copied(member, tmp_path / "copy", "")
    result = utl_ok("snapshot", "restore", path, "--skip-hash-check", "--data-dir", tmp_path / "new")
    assert LACKS_WRITES in result.output
    assert 100 == restoration.contents(tmp_path / "new" / "member" / "snap" / "db").live_keys


@pytest.mark.parametrize("more", [1, 3, 300])
def test_a_database_and_a_wal_of_different_times_are_rejected(member: Member, tmp_path: Path, more: int) -> None:
    path = copied(member, tmp_path / "copy", "")
    write(member, 200, 400)
    member.state.database.start_checkpoint()
    member.state.database.wait_for_checkpoint()
    write(member, 400, 400 + more)
    copied(member, tmp_path / "copy", "-wal")
    for command in (("status", path), ("restore", path, "--skip-hash-check", "--data-dir", tmp_path / "new")):
        result = utl("snapshot", *command)
        assert result.exit_code == 1
        assert "Traceback" not in result.output
        assert (
            "are of different moments" in result.output
            or "is damaged" in result.output
            or "cannot be used" in result.output
        )
    assert not (tmp_path / "new" / "member").exists()


@pytest.mark.parametrize("suffixes", [("",), ("", "-wal"), SUFFIXES])
def test_files_on_a_read_only_file_system_are_read(member, tmp_path, suffixes, monkeypatch):
    path = copied(member, tmp_path / "copy", *suffixes)
    monkeypatch.setattr(os, "access", lambda _path, _mode: False)
    assert (200 if "-wal" in suffixes else 100) == status(path)["totalKey"]
    assert utl("hashkv", path).exit_code == 0
    assert {f"db{suffix}" for suffix in suffixes} == {each.name for each in path.parent.iterdir()}
