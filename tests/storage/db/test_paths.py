"""Databases in directories of any name: characters that are special in a URI or a pattern are ordinary here."""

import os
from contextlib import closing
from pathlib import Path

import pytest

from quorate.storage.backup import restoration
from quorate.storage.db import schema, scrub, snapshot
from quorate.storage.mvcc import ranges
from tests.storage.member import Member

NAMES = {
    "a number sign": "node#1.etcd",
    "a question mark": "what?mode=memory",
    "an escape of a slash": "job_feature%2Fx",
    "a lone percent sign": "100%",
    "a space": "my data",
    "quotes": 'it\'s "mine"',
    "a star and brackets": "*[a]?",
    "a semicolon and an ampersand": "a;b&c=d",
    "a scheme": "file:x",
    "letters of other languages": "größe-数据",
    "a line break": "a\nb",
    "bytes that are no text": os.fsdecode(b"latin-\xe9"),
}


@pytest.fixture(params=NAMES.values(), ids=NAMES)
def directory(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    place = tmp_path / "in" / request.param
    place.mkdir(parents=True)
    return place


def test_all_parts_open_the_same_database_file(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ranges, "INLINE_KEYS_MAX", 0)
    member = Member(directory / "db")
    for number in range(20):
        member.put(b"k%02d" % number, b"v")
    assert 20 == len(member.range(b"\0", b"\0").kvs)
    scrub.verify(member.path)
    with closing(schema.open_reader(member.path)) as reader:  # keeps a part of the WAL out of the file
        reader.execute("BEGIN")
        reader.execute("SELECT count(*) FROM history").fetchone()
        member.put(b"new")
        member.state.commit()
        monkeypatch.setattr(snapshot, "STILL_TRIES", 1)
        assert 21 == restoration.contents(snapshot.create(member.state.database).path).live_keys
    image = snapshot.create(member.state.database).path
    assert 21 == restoration.contents(image).live_keys
    member.close()
    snapshot.install(image, member.path)
    snapshot.rebuild(member.path)
    assert 21 == restoration.contents(member.path).live_keys
    member.close()
    assert [directory] == list((directory.parent).iterdir()), "no other file was made"


def test_a_path_with_two_leading_slashes_names_no_host(member: Member) -> None:
    member.put(b"k", b"v")
    member.state.commit()
    assert 1 == restoration.contents(Path(f"/{member.path}")).live_keys


def test_a_relative_path_starts_at_the_working_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("file:x").mkdir()
    member = Member(Path("file:x/db"))
    member.put(b"k", b"v")
    member.state.commit()
    assert 1 == restoration.contents(member.path).live_keys
    member.close()
    assert (tmp_path / "file:x" / "db").exists()
