"""A compaction of many records leaves time for other work and reads each page once."""

import random
import time
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from harness import seeds
from quorate.storage.mvcc import compaction
from quorate.storage.mvcc.compaction import SLICE_RECORDS, STEP_RECORDS
from quorate.wire import system
from tests.storage.member import Member

KEYS = 2000


@pytest.fixture
def member(member: Member) -> Member:
    """Every key was changed once, in random order, and the changes are compacted."""
    keys = [b"k%05d" % number for number in range(KEYS)]
    for key in keys:
        member.put(key, b"1")
    random.Random(seeds.fixed(5)).shuffle(keys)
    for key in keys:
        member.put(key, b"2")
    member.state.commit()
    member.compact(member.state.store.revision)
    return member


def test_a_slice_ends_when_its_time_is_over(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    times = iter(range(10**9))
    monkeypatch.setattr(system, "clock", SimpleNamespace(time=time.time, perf_counter=lambda: next(times)))
    asked: list[int] = []
    step = member.compaction._step

    def noted(records_max: int) -> int:
        asked.append(records_max)
        return step(records_max)

    monkeypatch.setattr(member.compaction, "_step", noted)
    member.compaction.advance()
    assert [STEP_RECORDS] == asked
    monkeypatch.setattr(system, "clock", SimpleNamespace(time=time.time, perf_counter=lambda: 0.0))
    member.compaction.advance()
    assert SLICE_RECORDS == sum(asked[1:])


def test_records_go_in_the_order_of_their_pages(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    database = member.state.database
    deleted: list[int] = []
    run_many = database.run_many

    def noted(statement: str, rows: Iterator[tuple[int]]) -> None:
        taken = list(rows)
        deleted.extend(record for (record,) in taken)
        run_many(statement, taken)

    monkeypatch.setattr(database, "run_many", noted)
    member.finish_compaction()
    assert sorted(deleted) == deleted
    assert KEYS == len(deleted) == member.compaction.records_dropped
    assert (KEYS,) == database.connection.execute("SELECT count(*) FROM history").fetchone()


def test_more_than_can_be_remembered_goes_in_portions(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(compaction, "GATHERED_MAX", 300)
    while member.compaction.is_due:
        member.compaction.advance()
        assert member.compaction._gathered < 300 + STEP_RECORDS
    assert (KEYS,) == member.state.database.connection.execute("SELECT count(*) FROM history").fetchone()


def test_changed_pages_are_committed_before_they_are_many(member: Member) -> None:
    most = 0
    while member.compaction.is_due:
        member.compaction.advance()
        most = max(most, member.compaction._uncommitted)
        if member.compaction.wants_commit:
            member.state.commit()
    assert most < compaction.UNCOMMITTED_MAX + SLICE_RECORDS


def test_a_key_that_came_back_meanwhile_stays(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    member = Member(tmp_path / "db")
    member.put(b"a")
    member.put(b"b")
    member.delete(b"a", b"c")
    member.put(b"z")
    member.compact(member.state.store.revision)
    monkeypatch.setattr(compaction, "SLICE_S", 0.0)
    member.compaction.advance()  # both tombstones were scanned
    member.put(b"a", b"again")
    member.finish_compaction()
    assert [b"a", b"z"] == [pair.key for pair in member.range(b"\0", b"\0").kvs]
    assert {b"a", b"z"} == set(member.state.store.index.newest)
    member.restart()
    assert [b"a", b"z"] == [pair.key for pair in member.range(b"\0", b"\0").kvs]
    member.close()
