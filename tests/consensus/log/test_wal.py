"""The log on a real file system: restarts, crashes, overwritten tails, dropped segments, full and failing disks."""

import errno
import os
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn

import pytest

from quorate.consensus.log.segments import DirectoryInUse, SegmentStore, segment_paths
from quorate.consensus.log.space import LogSpace
from quorate.consensus.log.wal import NoSpace, Wal
from quorate.consensus.log.wal_format import HEADER_BYTES, DamagedLog
from quorate.consensus.raft.messages import Entry, EntryKind, HardState
from tests.consensus.log.wals import BATCH, SEGMENT_BYTES, create, entries, fill, recover

BAD_PAGE = 3


@pytest.fixture
def wal(tmp_path: Path) -> Wal:
    """An empty log in `tmp_path`. The test closes it, or abandons it as a crash would."""
    return create(tmp_path)


def content(wal: Wal) -> list[Entry]:
    return wal.entries(wal.first_index(), wal.last_index + 1, 1 << 30) if wal.last_index >= wal.first_index() else []


def restarted(wal: Wal, directory: Path) -> Wal:
    """The log as the next start finds it after a crash."""
    wal.abandon()
    return recover(directory)


def test_a_segment_is_filled_with_zeros_unless_the_last_one_had_large_batches(tmp_path: Path, monkeypatch) -> None:
    filled: list[int] = []
    write_zeros = SegmentStore._write_zeros
    monkeypatch.setattr(SegmentStore, "_write_zeros", lambda *given: (filled.append(1), write_zeros(*given)))
    wal = Wal.create(tmp_path, 7, 9, 8 * SEGMENT_BYTES, fsync=False)
    written: list[Entry] = []

    def fills_after(size: int) -> bool:
        """Write one segment of such batches. Whether the spare that is prepared after it is filled with zeros."""
        wal._store.close()
        filled.clear()
        segments = len(segment_paths(tmp_path))
        while len(segment_paths(tmp_path)) == segments:
            written.extend(entries(len(written) + 1, len(written) + 1, size=size))
            wal.append(written[-1:], HardState(1, 9, 0))
        wal._store.close()
        assert 8 * SEGMENT_BYTES == (tmp_path / "spare.tmp").stat().st_size
        return bool(filled)

    assert [True, False, False, True] == [fills_after(size) for size in (8000, 100_000, 100_000, 8000)]
    wal.abandon()
    wal = Wal.recover(tmp_path, 8 * SEGMENT_BYTES, fsync=False)
    assert written == content(wal)
    wal.close()


def test_a_restart_finds_entries_and_hard_state(wal: Wal, tmp_path: Path) -> None:
    wal.append(entries(1, 3), HardState(1, 9, 0))
    wal.append([], HardState(2, 5, 3))
    wal.append(entries(4, 4, term=2), HardState(2, 5, 3))
    wal = restarted(wal, tmp_path)
    assert entries(1, 3) + entries(4, 4, term=2) == content(wal)
    assert (HardState(2, 5, 3), 7, 9) == (wal.hard_state, wal.cluster_id, wal.member_id)
    wal.append(entries(5, 5, term=2), HardState(2, 5, 4))
    wal.close()
    wal = recover(tmp_path)
    assert 5 == wal.last_index
    wal.close()


def test_entries_of_a_killed_process_are_synced_before_they_count(wal, tmp_path, monkeypatch):
    wal.append(entries(1, 1), HardState(1, 9, 0))
    wal.abandon()
    synced: list[int] = []
    monkeypatch.setattr(os, "fdatasync", lambda descriptor: synced.append(os.fstat(descriptor).st_ino))
    wal = Wal.recover(tmp_path, SEGMENT_BYTES)
    assert segment_paths(tmp_path)[-1].stat().st_ino in synced
    wal.abandon()


def test_the_last_batch_is_written_again_as_it_was_verified(wal, tmp_path, monkeypatch):
    """A second read of a faulty disk may return other bytes, which must not be written over the batch."""
    wal.append(entries(1, 1), HardState(1, 9, 0))
    wal.abandon()
    written: list[bytes] = []
    write = os.pwrite

    def noted(descriptor: int, data: bytes, offset: int) -> int:
        written.append(bytes(data))
        return write(descriptor, data, offset)

    with monkeypatch.context() as patch:
        patch.setattr(os, "pread", lambda _descriptor, size, _offset: bytes(size))
        patch.setattr(os, "pwrite", noted)
        Wal.recover(tmp_path, SEGMENT_BYTES).abandon()
    assert any(entries(1, 1)[0].payload in data for data in written)
    wal = recover(tmp_path)
    assert entries(1, 1) == content(wal)
    wal.abandon()


def test_a_replaced_tail_stays_replaced_across_segments(wal: Wal, tmp_path: Path) -> None:
    fill(wal, 39)
    assert len(segment_paths(tmp_path)) > 2
    wal.append(entries(3, 4, term=2), HardState(2, 9, 0))
    expected = entries(1, 2, size=8000) + entries(3, 4, term=2)
    assert expected == content(wal)
    wal = restarted(wal, tmp_path)
    assert expected == content(wal)
    assert 2 == wal.term(4)
    wal.abandon()


def test_whole_segments_are_dropped_and_the_log_begins_later(wal: Wal, tmp_path: Path) -> None:
    for index in range(1, 100):
        wal.append(entries(index, index, size=8000), HardState(1, 9, index - 1))
    count = len(segment_paths(tmp_path))
    wal.compact(60)
    first = wal.first_index()
    assert 30 < first <= 61
    assert len(segment_paths(tmp_path)) < count
    assert 1 == wal.term(first - 1)
    assert entries(first, 99, size=8000) == content(wal)
    wal = restarted(wal, tmp_path)
    assert (first, 99) == (wal.first_index(), wal.last_index)
    assert entries(first, 99, size=8000) == content(wal)
    wal.abandon()


def test_an_empty_new_segment_does_not_lose_term_and_vote(wal: Wal, tmp_path: Path) -> None:
    wal.append(entries(1, 5), HardState(3, 9, 5))
    wal._switch(wal._positions.last())  # then a crash before the first batch of the segment
    wal = restarted(wal, tmp_path)
    wal.compact(5)
    wal = restarted(wal, tmp_path)
    assert HardState(3, 9, 5) == wal.hard_state
    wal.append(entries(6, 6, term=3), HardState(3, 9, 5))
    wal.compact(5)
    wal = restarted(wal, tmp_path)
    assert (6, HardState(3, 9, 5)) == (wal.first_index(), wal.hard_state)
    wal.abandon()


def test_bytes_of_entries_are_counted_exactly(wal: Wal) -> None:
    wal.append([Entry(i, 1, BATCH, b"x" * (i % 97)) for i in range(1, 3001)], HardState(1, 9, 0))
    wal.compact(1000)
    first, last = wal.first_index(), wal.last_index
    sizes = {index: wal._positions.position(index).size for index in range(first, last + 1)}

    def behind(index: int, bytes_max: int) -> int:
        taken = 0
        while index >= first and (taken := taken + sizes[index]) <= bytes_max:
            index -= 1
        return index

    for index in (first, first + 1, 2000, 2999, 3000):
        for bytes_max in (0, 100, 5_000, wal.bytes - 1, wal.bytes):
            expected = behind(index, bytes_max) if bytes_max < wal.bytes else first - 1
            assert expected == wal.index_behind(index, bytes_max)
        assert sum(sizes[each] for each in range(index, last)) == wal.bytes_between(index - 1, last - 1)
    wal.abandon()


def test_a_reset_log_continues_after_the_snapshot(wal: Wal, tmp_path: Path) -> None:
    wal.append(entries(1, 5), HardState(1, 9, 3))
    wal.reset(1000, 4, HardState(4, 0, 1000))
    assert (1001, 1000, 4) == (wal.first_index(), wal.last_index, wal.term(1000))
    wal.append(entries(1001, 1002, term=4), HardState(4, 0, 1000))
    wal = restarted(wal, tmp_path)
    assert entries(1001, 1002, term=4) == content(wal)
    assert HardState(4, 0, 1000) == wal.hard_state
    wal.abandon()


def test_a_crash_before_the_old_segments_are_removed_does_not_revive_them(tmp_path: Path) -> None:
    (tmp_path / "log").mkdir()
    wal = create(tmp_path / "log")
    wal.append(entries(1, 4), HardState(1, 9, 3))
    wal.append([Entry(5, 1, int(EntryKind.CONF), b"members")], HardState(1, 9, 3))
    old = segment_paths(tmp_path / "log")[0]
    shutil.copy(old, tmp_path / old.name)
    wal.reset(5, 4, HardState(4, 0, 5))
    wal.abandon()
    shutil.copy(tmp_path / old.name, old)
    wal = recover(tmp_path / "log")
    assert (6, 5, HardState(4, 0, 5)) == (wal.first_index(), wal.last_index, wal.hard_state)
    assert [] == wal.recovered
    wal.abandon()
    assert not old.exists()


def test_term_and_vote_survive_an_interrupted_reset_and_a_failing_disk(wal, tmp_path, monkeypatch):
    """The segment of the reset exists but is empty. Only the replaced segments still hold term and vote."""
    wal.append(entries(1, 3), HardState(3, 5, 3))
    wal.sync = failing(errno.EIO)
    with pytest.raises(OSError):
        wal.reset(1000, 3, HardState(3, 5, 1000))
    wal.abandon()
    last = segment_paths(tmp_path)[-1]
    last.write_bytes(last.read_bytes()[:HEADER_BYTES].ljust(SEGMENT_BYTES, b"\0"))  # the state after a power cut
    monkeypatch.setattr(os, "fdatasync", failing(errno.EIO))
    for _ in range(2):
        with pytest.raises(OSError):
            Wal.recover(tmp_path, SEGMENT_BYTES)
    monkeypatch.undo()
    for _ in range(2):
        wal = recover(tmp_path)
        assert (1000, HardState(3, 5, 3)) == (wal.last_index, wal.hard_state)
        assert [last] == segment_paths(tmp_path)
        wal.abandon()


def test_recovery_returns_the_entries_of_the_requested_kinds(wal: Wal, tmp_path: Path) -> None:
    conf = Entry(2, 1, int(EntryKind.CONF), b"first")
    wal.append([*entries(1, 1), conf, Entry(3, 1, int(EntryKind.CONF), b"replaced")], HardState(1, 9, 0))
    wal.append(entries(3, 3, term=2), HardState(2, 9, 0))
    wal = restarted(wal, tmp_path)
    assert [conf] == wal.recovered
    wal.abandon()


def erase(directory: Path, start: int, end: int, segment: int = -1) -> None:
    """Overwrite these bytes of a segment with zeros, as if they had never been written."""
    with segment_paths(directory)[segment].open("r+b") as file:
        file.seek(start)
        file.write(bytes(end - start))


def flip_a_bit(directory: Path) -> Path:
    """Damage one of the first entries of the newest segment. Returns its path."""
    path = segment_paths(directory)[-1]
    data = bytearray(path.read_bytes())
    data[HEADER_BYTES + 300] ^= 4
    path.write_bytes(data)
    return path


def test_a_torn_last_write_is_cut_off_and_the_log_continues(wal: Wal, tmp_path: Path) -> None:
    wal.append(entries(1, 3), HardState(1, 9, 0))
    wal.append(entries(4, 6), HardState(1, 9, 0))
    wal.abandon()
    end = len(segment_paths(tmp_path)[-1].read_bytes().rstrip(b"\0"))
    erase(tmp_path, end - 100, end)
    for _ in range(2):
        wal = recover(tmp_path)
        assert entries(1, 3) == content(wal)[:3]
        wal.append(entries(wal.last_index + 1, wal.last_index + 1), HardState(1, 9, 0))
        wal.abandon()
    wal = recover(tmp_path)
    assert 5 == wal.last_index
    wal.abandon()


def test_damage_in_the_middle_is_reported_with_file_and_offset(wal: Wal, tmp_path: Path) -> None:
    for index in range(1, 10):
        wal.append(entries(index, index), HardState(1, 9, 0))
    wal.abandon()
    path = flip_a_bit(tmp_path)
    with pytest.raises(DamagedLog, match="at offset") as raised:
        recover(tmp_path)
    assert str(path) in str(raised.value)
    with pytest.raises(DamagedLog):
        recover(tmp_path)  # the lock was released, and nothing was changed


@pytest.mark.parametrize("which", [0, 1, -2])
def test_a_missing_or_emptied_segment_is_refused(wal: Wal, tmp_path: Path, which: int) -> None:
    fill(wal)
    wal.abandon()
    victim = segment_paths(tmp_path)[which]
    victim.write_bytes(b"")
    with pytest.raises(DamagedLog):
        recover(tmp_path)
    victim.unlink()
    if which != 0:  # without its first segments, a log looks as if it had been compacted; only meta shows the loss
        with pytest.raises(DamagedLog, match="missing or incomplete"):
            recover(tmp_path)


def test_a_segment_of_another_member_is_refused(tmp_path: Path) -> None:
    last = []
    for member in (9, 8):
        directory = tmp_path / str(member)
        directory.mkdir()
        wal = Wal.create(directory, 7, member, SEGMENT_BYTES, fsync=False)
        fill(wal, 19)
        wal.abandon()
        last.append(segment_paths(directory)[-1])
    shutil.copy(last[1], last[0])
    with pytest.raises(DamagedLog, match="belongs to another member"):
        recover(tmp_path / "9")


def test_a_lost_batch_before_another_segment_is_damage(wal: Wal, tmp_path: Path) -> None:
    wal.append(entries(1, 5), HardState(1, 9, 0))
    start = wal._offset
    wal.append([], HardState(2, 8, 0))
    end = wal._offset
    wal._switch(wal._positions.last())
    wal.append(entries(6, 6, term=2), HardState(2, 8, 0))
    wal.abandon()
    erase(tmp_path, start, end, segment=0)
    with pytest.raises(DamagedLog, match="missing or incomplete"):
        recover(tmp_path)


def test_a_segment_behind_other_entries_is_refused(tmp_path: Path) -> None:
    last = []
    for history in ("one", "two"):
        directory = tmp_path / history
        directory.mkdir()
        wal = create(directory)
        wal.append([Entry(1, 1, BATCH, history.encode())], HardState(1, 9, 0))
        wal._switch(wal._positions.last())
        wal.append(entries(2, 2), HardState(1, 9, 0))
        wal.abandon()
        last.append(segment_paths(directory)[-1])
    shutil.copy(last[1], last[0])
    with pytest.raises(DamagedLog, match="does not continue the one before it"):
        recover(tmp_path / "one")


@pytest.mark.parametrize("closed_by", ["an idle tick", "the end of the process"])
def test_a_damaged_last_batch_is_no_torn_write_after_the_log_was_closed(wal, tmp_path, closed_by):
    wal.append(entries(1, 5), HardState(1, 9, 0))
    start = wal._offset
    wal.append(entries(6, 6), HardState(1, 9, 0))
    end = wal._offset
    if closed_by == "an idle tick":
        wal.settle(wal.hard_state)  # the first idle tick after writes
        wal.settle(wal.hard_state)
        wal.abandon()
    else:
        wal.close()
    erase(tmp_path, start + 40, end)
    with pytest.raises(DamagedLog):
        recover(tmp_path)


def test_damage_is_detected_when_an_entry_is_read(wal: Wal, tmp_path: Path) -> None:
    wal.append(entries(1, 3), HardState(1, 9, 0))
    flip_a_bit(tmp_path)
    with pytest.raises(DamagedLog, match="is unreadable"):
        wal.entries(1, 4, 1 << 20)
    wal.abandon()


def test_a_second_process_is_refused(wal: Wal, tmp_path: Path) -> None:
    with pytest.raises(DirectoryInUse, match="in use by another process"):
        recover(tmp_path)
    wal.abandon()


def test_a_read_is_limited_in_bytes_but_never_empty(wal: Wal) -> None:
    wal.append(entries(1, 10, size=1000), HardState(1, 9, 0))
    assert entries(3, 3, size=1000) == wal.entries(3, 11, 1)
    assert entries(1, 3, size=1000) == wal.entries(1, 11, 3500)
    wal.abandon()


def test_an_entry_larger_than_a_segment_is_kept(wal: Wal, tmp_path: Path) -> None:
    big = entries(1, 1, size=3 * SEGMENT_BYTES)
    wal.append(big, HardState(1, 9, 0))
    wal.append(entries(2, 2), HardState(1, 9, 0))
    wal = restarted(wal, tmp_path)
    assert big + entries(2, 2) == content(wal)
    wal.abandon()


def failing(number: int) -> Callable[..., NoReturn]:
    """A system call that fails with this error."""

    def call(*_arguments: object) -> NoReturn:
        raise OSError(number, os.strerror(number))

    return call


def prepare_spare(wal: Wal) -> None:
    """Try to prepare the next segment, and wait for the attempt in the background."""
    wal._store.prepare()
    wal._store.close()


def test_a_full_disk_rejects_entries_but_not_votes(wal: Wal, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    wal._store.close()
    (tmp_path / "spare.tmp").unlink(missing_ok=True)
    wal._store._ready = False
    monkeypatch.setattr(os, "posix_fallocate", failing(errno.ENOSPC))
    with pytest.raises(NoSpace, match="No space left on device"):
        fill(wal)
    index = wal.last_index
    assert index > 3
    prepare_spare(wal)
    assert not wal.has_space()
    for _ in range(500):  # always succeeds, because space for them is reserved
        wal.append([], HardState(2, 5, 0))
    wal._store.close()
    monkeypatch.undo()
    prepare_spare(wal)
    assert wal.has_space()
    wal.append(entries(index + 1, index + 1), HardState(2, 5, 0))
    wal = restarted(wal, tmp_path)
    assert (index + 1, HardState(2, 5, 0)) == (wal.last_index, wal.hard_state)
    wal.abandon()


def test_a_full_disk_is_noticed_with_the_next_write(wal: Wal, monkeypatch: pytest.MonkeyPatch) -> None:
    """Small segments would be full before the next tick."""
    room = LogSpace(wal)
    monkeypatch.setattr(os, "posix_fallocate", failing(errno.ENOSPC))
    prepare_spare(wal)
    assert room.reserve(1 << 30)
    wal.append(entries(1, 1), HardState(1, 9, 0))
    room.written()
    assert not room.reserve(1 << 30)
    wal.abandon()


def test_a_rejected_entry_ends_the_acceptance_of_all(wal: Wal, monkeypatch: pytest.MonkeyPatch) -> None:
    """A leader that takes only small entries would keep the lead, and large requests would wait until they time out."""
    room = LogSpace(wal)
    with monkeypatch.context() as patched:
        patched.setattr(os, "posix_fallocate", failing(errno.ENOSPC))
        prepare_spare(wal)
        room.refresh(0.0)
        assert room.has_space
        assert not room.reserve(SEGMENT_BYTES)
        room.refresh(0.1)
        wal._store.close()
        assert not room.has_space
    prepare_spare(wal)
    room.refresh(0.2)
    assert room.has_space
    wal.abandon()


@pytest.mark.parametrize("cut", range(0, 700, 7))
def test_a_crash_at_any_byte_of_the_last_write_keeps_everything_before_it(wal: Wal, tmp_path: Path, cut: int) -> None:
    wal.append(entries(1, 2), HardState(1, 9, 0))
    before = wal._offset
    wal.append(entries(3, 5), HardState(1, 9, 2))
    after = wal._offset
    wal.abandon()
    erase(tmp_path, min(before + cut, after), after)
    wal = recover(tmp_path)
    assert wal.last_index in (2, 5)
    assert (2 if cut < after - before else 5) == wal.last_index
    assert entries(1, wal.last_index) == content(wal)
    wal.abandon()


@pytest.mark.parametrize("is_rot", [False, True], ids=["sector not written", "bit turned"])
def test_a_zero_sector_with_a_single_expected_bit_is_a_torn_write(wal: Wal, tmp_path: Path, is_rot: bool) -> None:
    """The value has a single set bit. If its sector has a second one, a cleared bit is bit rot."""
    wal.append(entries(1, 1), HardState(1, 7, 1))
    value = bytearray(8192)
    value[4096] = 1
    if is_rot:
        value[4097] = 1
    wal.append([Entry(2, 1, EntryKind.BATCH, bytes(value))], HardState(1, 7, 1))
    wal.abandon()
    (path,) = segment_paths(tmp_path)
    data = bytearray(path.read_bytes())
    place = data.index(value[96:])  # the whole pattern, because a random number beside zeros can look like a part
    place += 4000
    data[place] = 0
    path.write_bytes(data)
    if is_rot:
        with pytest.raises(DamagedLog, match="one bit of batch 3 has flipped"):
            recover(tmp_path)
    else:
        wal = recover(tmp_path)
        assert wal.last_index == 1
        wal.abandon()


def with_a_bad_page(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make reads of a segment fail from one page on, as a bad sector does."""
    read = os.pread

    def piece(descriptor: int, size: int, offset: int) -> bytes:
        if offset + size > 4096 * BAD_PAGE:
            raise OSError(errno.EIO, "Input/output error")
        return read(descriptor, size, offset)

    monkeypatch.setattr(Path, "read_bytes", failing(errno.EIO))
    monkeypatch.setattr(os, "pread", piece)


def test_an_unreadable_page_is_reported_as_damage_with_its_place(wal, tmp_path, monkeypatch):
    """Without a check, SIGBUS would end the process, and no message would name the file."""
    wal.append(entries(1, 5, size=8000), HardState(1, 9, 0))
    with monkeypatch.context() as patched:
        with_a_bad_page(patched)
        with pytest.raises(DamagedLog, match="entry 5 is unreadable"):
            wal.entries(5, 6, 1 << 30)
        wal.abandon()
        with pytest.raises(DamagedLog, match=r"cannot read it \(Input/output error\)") as damage:
            recover(tmp_path)
    assert (str(segment_paths(tmp_path)[0]), 4096 * BAD_PAGE) == (damage.value.file, damage.value.offset)
    recover(tmp_path).close()


def test_a_segment_that_cannot_be_created_reports_the_systems_error(wal, monkeypatch):
    """A read-only disk must not be reported as a full database."""
    wal._store.close()
    wal._store._ready = False
    with monkeypatch.context() as patched:
        patched.setattr(os, "posix_fallocate", failing(errno.EROFS))
        wal.has_space()
        wal._store.close()
        assert wal.no_space_error is None
        with pytest.raises(OSError, match="Read-only file system"):
            fill(wal)
        assert wal.has_space()
    wal.abandon()
