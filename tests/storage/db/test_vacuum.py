"""Defragmentation returns free pages in slices of the configured size."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.storage.db import upkeep
from quorate.storage.db.upkeep import Vacuum
from tests.storage.member import Member


def test_a_slice_releases_pages_up_to_its_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(upkeep, "next_size", lambda size, *_: size)  # as if each took the right time
    member = Member(tmp_path / "db")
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
    assert (sum(work.seconds.counts), work.seconds.total > 0) == (1, True)
    member.close()
