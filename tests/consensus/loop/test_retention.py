"""When entries of the log are dropped, and when they are kept for members that lag."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from quorate.consensus.log.wal import Wal
from quorate.consensus.loop import retention
from quorate.consensus.loop.retention import Retention
from quorate.consensus.members.membership import Membership, Meta
from quorate.consensus.members.meta import MetaFiles
from quorate.consensus.raft.messages import ConfState, HardState
from quorate.consensus.raft.progress import Progress
from tests.consensus.log.wals import entries

SEGMENT_BYTES = 64 * 1024
CATCHUP_ENTRIES = 20


class Leader:
    """A log of 200 entries of 8,000 bytes, all durable in storage, and one follower."""

    def __init__(self, directory: Path) -> None:
        self.wal = Wal.create(directory, 7, 9, SEGMENT_BYTES, fsync=False)
        self.follower = Progress(1)
        self.held_index: int | None = None
        self.uncached: list[int] = []
        core: Any = SimpleNamespace(progress=lambda: {5: self.follower}, compact=self.uncached.append, stable_index=200)
        self.membership = Membership(7, 0, ConfState((9, 5)), {})
        files = MetaFiles(directory)
        meta = Meta(9, self.membership)
        self.retention = Retention(core, self.wal, meta, files, CATCHUP_ENTRIES, lambda: self.held_index)
        self.now = 100.0
        self.write(200)

    def write(self, count: int) -> None:
        for index in range(self.wal.last_index + 1, self.wal.last_index + 1 + count):
            self.wal.append(entries(index, index, size=8000), HardState(1, 9, index - 1))

    def first_index_after_a_look(self) -> int:
        self.now += 10.0
        last = self.wal.last_index
        self.retention.drop_segments(self.now, last, self.membership, last)
        return self.wal.first_index()


@pytest.fixture
def leader(tmp_path: Path) -> Any:
    made = Leader(tmp_path)
    yield made
    made.wal.abandon()


def test_an_absent_follower_does_not_hold_the_log(leader: Leader) -> None:
    leader.follower.is_active = False
    assert 160 < leader.first_index_after_a_look() <= 181


def test_a_live_follower_holds_the_entries_that_it_lacks(leader: Leader) -> None:
    leader.follower.match_index = 100
    assert 80 < leader.first_index_after_a_look() <= 101


def test_the_log_behind_a_snapshot_is_held_for_a_silent_member_too(leader: Leader) -> None:
    leader.follower.is_active = False
    leader.held_index = 100
    assert 80 < leader.first_index_after_a_look() <= 101


def test_the_log_held_for_a_snapshot_is_limited(leader: Leader, monkeypatch: pytest.MonkeyPatch) -> None:
    """A member that never finishes must not fill the disk."""
    leader.follower.is_active = False
    leader.held_index = 100
    monkeypatch.setattr(retention, "PINNED_BYTES_MAX", 120 * 8000)
    assert 160 < leader.first_index_after_a_look() <= 181
    leader.held_index = 180
    leader.write(50)
    assert 160 < leader.first_index_after_a_look() <= 181
    leader.write(80)
    assert 290 < leader.first_index_after_a_look()


def test_a_follower_with_a_snapshot_may_hold_more_than_another(leader: Leader, monkeypatch: pytest.MonkeyPatch) -> None:
    """If more is written during a transfer than may be kept for a follower, it would need one snapshot after the
    other.
    """
    leader.follower.match_index = 100
    monkeypatch.setattr(retention, "LOG_BYTES_MAX", 60 * 8000)
    leader.held_index = 100
    assert 80 < leader.first_index_after_a_look() <= 101
    leader.held_index = None
    assert 160 < leader.first_index_after_a_look() <= 181


def test_a_full_disk_holds_no_log_for_members(leader: Leader, monkeypatch: pytest.MonkeyPatch) -> None:
    leader.follower.match_index = leader.held_index = 100
    monkeypatch.setattr(type(leader.wal), "no_space_error", OSError())
    assert 160 < leader.first_index_after_a_look() <= 181


@pytest.mark.parametrize(("applied", "matched", "dropped"), [(200, 200, 200), (150, 200, 150), (200, 70, 70)])
def test_memory_keeps_only_entries_that_storage_or_a_follower_lacks(leader, applied, matched, dropped):
    leader.follower.match_index = matched
    leader.retention.trim_cache(applied)
    assert dropped == max(leader.uncached)


def test_an_absent_follower_holds_only_a_limited_amount_of_memory(leader, monkeypatch):
    monkeypatch.setattr(retention, "CACHE_BYTES_MAX", 20_000)
    leader.retention.trim_cache(200)
    leader.write(3)
    leader.retention.trim_cache(200)
    assert 200 == max(leader.uncached)
