"""Background work: slices of equal length in time, and pauses between them.

Defragmentation returns free pages in slices of the configured size.
"""

import time
from types import SimpleNamespace

import pytest

from quorate.storage.db import upkeep
from quorate.storage.db.upkeep import PAUSE_SHARE, SLICE_S, Pause, Vacuum, next_size
from quorate.wire import system
from tests.storage.member import Member


def test_the_next_slice_is_as_large_as_its_time_allows() -> None:
    assert next_size(100, 4 * SLICE_S, 8, 128) == 25
    assert next_size(20, SLICE_S / 10, 8, 128) == 40  # grows step by step
    assert next_size(20, 0.0, 8, 30) == 30
    assert next_size(20, 1.0, 8, 128) == 8


def test_a_long_slice_is_followed_by_a_longer_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 5.0
    monkeypatch.setattr(system, "clock", SimpleNamespace(time=time.time, perf_counter=lambda: now))
    rest = Pause()
    assert not rest.is_on
    rest.begin(0.25)
    now += 0.25 * PAUSE_SHARE - 0.01
    assert rest.is_on
    now += 0.02
    assert not rest.is_on


def test_a_slice_releases_pages_up_to_its_limit(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(upkeep, "next_size", lambda size, *_: size)  # as if each took the right time
    for number in range(400):
        member.put(b"k%03d" % number, bytes(8192))
    database = member.state.database
    member.state.commit()
    database.connection.execute("DELETE FROM history WHERE kv NOT NULL")
    (free,) = database.connection.execute("PRAGMA freelist_count").fetchone()
    assert free > 3 * upkeep.SLICE_PAGES
    work = Vacuum(database)
    work.request()
    slices = 0
    while work.is_due:
        work.advance()
        slices += 1
    assert -(-free // upkeep.SLICE_PAGES) == slices
    assert database.size_bytes == database.size_in_use_bytes
    assert sum(work.seconds.counts) == 1
    assert work.seconds.total > 0
