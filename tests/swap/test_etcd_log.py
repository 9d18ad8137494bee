"""The reader of etcd's log tells an interrupted write from damage, and finds the entries that continue a database."""

import pytest

from harness.fuzzing.readers.etcd_log import METADATA, entry, message, segment
from quorate.swap import etcd_log
from quorate.swap.etcd_log import DamagedEtcdLog, RecordType
from quorate.swap.etcd_member import unapplied
from quorate.swap.refusal import SwapRefused

LARGE = b"\x22" * 2000


def state(term, commit):
    return RecordType.STATE, message((1, term), (2, 7), (3, commit))


def snapshot(index, term):
    return RecordType.SNAPSHOT, message((1, index), (2, term))


@pytest.fixture
def read(tmp_path):
    def read(*contents):
        paths = [tmp_path / f"{number}.wal" for number in range(len(contents))]
        for path, content in zip(paths, contents, strict=True):
            path.write_bytes(content)
        return etcd_log.read(paths, 0)

    return read


def whole(*records):
    return segment([METADATA, *records])[0]


def positions(entries):
    return [(one.index, one.term) for one in entries]


def test_a_later_entry_replaces_the_end_of_the_log(read):
    log = read(whole(entry(1, 1), entry(2, 1), entry(3, 1), entry(2, 2), state(2, 1)) + bytes(100))
    assert [(1, 1), (2, 2)] == positions(log.entries)
    assert (7, 9, 2, 7, 1, False) == (log.member_id, log.cluster_id, log.term, log.vote, log.commit_index, log.is_torn)


def test_a_last_record_that_is_cut_anywhere_is_dropped(read):
    content = whole(entry(1, 1), entry(2, 1, b"x" * 30))
    for end in range(len(whole(entry(1, 1))), len(content)):
        assert [(1, 1)] == positions(read(content[:end]).entries)


def test_a_sector_of_zeros_is_an_interrupted_write_only_in_the_last_segment(read):
    content, crc = segment([METADATA, entry(1, 1), entry(2, 1, LARGE)])
    torn = content[:1024] + bytes(512) + content[1536:]
    assert [(1, 1)] == positions(read(torn).entries)
    with pytest.raises(DamagedEtcdLog):
        read(torn, segment([METADATA], crc)[0])


def test_a_flipped_bit_is_damage(read):
    content = bytearray(whole(entry(1, 1, LARGE)))
    content[1000] ^= 1
    with pytest.raises(DamagedEtcdLog, match="invalid record at byte"):
        read(content)


def test_a_missing_segment_is_damage_unless_it_is_the_first(read):
    first, crc = segment([METADATA, entry(1, 1)])
    second, crc = segment([METADATA, entry(2, 1)], crc)
    third, _ = segment([METADATA, entry(3, 1)], crc)
    assert [(2, 1), (3, 1)] == positions(read(second, third).entries)
    with pytest.raises(DamagedEtcdLog):
        read(first, third)


OLD = [entry(1, 1), entry(2, 1), entry(3, 1)]


@pytest.mark.parametrize(
    ("records", "applied", "expected"),
    [
        pytest.param([*OLD, state(1, 1)], (1, 1), [(2, 1), (3, 1)], id="uncommitted entries"),
        pytest.param([*OLD, state(1, 3)], (4, 1), [], id="applied before it was written"),
        pytest.param([*OLD, snapshot(9, 2), state(2, 9), entry(10, 2)], (9, 2), [(10, 2)], id="after a snapshot"),
        pytest.param([*OLD, snapshot(2, 2), state(2, 2)], (2, 2), [], id="replaced by a snapshot"),
        pytest.param([*OLD, snapshot(2, 2), state(2, 2), entry(3, 2)], (2, 2), [(3, 2)], id="replaced and continued"),
        pytest.param([*OLD, state(1, 1), snapshot(2, 2)], (1, 1), [(2, 1), (3, 1)], id="a snapshot without its state"),
    ],
)
def test_the_entries_after_a_database_are_found(read, records, applied, expected):
    assert expected == positions(unapplied(read(whole(*records)), *applied))


@pytest.mark.parametrize(
    ("records", "applied"),
    [
        pytest.param([*OLD, state(1, 1)], (2, 2), id="another term"),
        pytest.param([*OLD, state(1, 4)], (1, 1), id="a committed entry is missing"),
        pytest.param([*OLD, entry(5, 1), state(1, 1)], (1, 1), id="a gap"),
    ],
)
def test_a_log_that_does_not_continue_the_database_is_refused(read, records, applied):
    with pytest.raises((SwapRefused, DamagedEtcdLog)):
        unapplied(read(whole(*records)), *applied)
