"""The times at which rows are written, and the effects of a full disk, in the loop with its neighbours."""

import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from harness.faults.failing_sqlite import failing
from quorate.proto import rpc_pb2
from quorate.storage import commits
from quorate.storage.db import schema
from quorate.storage.db.database import DiskFull
from quorate.storage.mvcc import kvstore, ranges
from quorate.storage.mvcc.compaction import SLICE_RECORDS
from quorate.wire import errors
from quorate.wire.backups import pack_order
from quorate.wire.messages import APPLIED, SPACE, UNBOUNDED, Kind, Op, pack_command
from tests.storage.member import Member
from tests.storage.ring import Ring, compaction, fill_disk, get, put


def test_a_checkpoint_starts_at_its_limit_and_not_before(ring: Ring) -> None:
    database = ring.state.database
    start = database.start_checkpoint = Mock(wraps=database.start_checkpoint)
    for number in range(60):
        ring.entry(put(b"k%d" % number, b"v" * 400_000))
    ring.results(60)
    ring.until(lambda: not ring.state.is_dirty and not database.checkpoint_is_running)
    made = start.call_count
    assert 1 <= made <= 2, "24 MB are one checkpoint and perhaps the start of the next"
    for number in range(20):
        ring.apply(put(b"small%d" % number))
        ring.until(lambda: not ring.state.is_dirty)
    assert made == start.call_count


def test_reported_rows_are_synced_although_a_read_blocks_the_checkpoint(tmp_path, monkeypatch):
    synced: list[str] = []
    fsync = os.fsync

    def by_us(descriptor: int) -> None:
        synced.append(Path(f"/proc/self/fd/{descriptor}").readlink().name)
        fsync(descriptor)

    def by_sqlite(path: str, call: str) -> None:
        if call == "sync":
            synced.append(Path(path).name)

    monkeypatch.setattr(os, "fsync", by_us)
    with failing(by_sqlite):
        member = Member(tmp_path / "db")
        database = member.state.database
        reader = schema.open_reader(database.path)
        reader.execute("BEGIN")
        reader.execute("SELECT count(*) FROM history").fetchone()
        member.put(b"a")
        member.state.commit()
        synced.clear()
        database.start_checkpoint()
        database.wait_for_checkpoint()
        assert 1 == database.durable_index
        assert "db-wal" in synced
        reader.close()
        member.close()


def put_more_than_fits(ring: Ring) -> None:
    """Put twenty keys while the database must not grow."""
    begin_to_put_more_than_fits(ring)
    ring.results()


def begin_to_put_more_than_fits(ring: Ring) -> None:
    """Send the same puts without reading the answers."""
    fill_disk(ring.state)
    ring.entry(*[put(b"k%d" % number, b"v" * 5000) for number in range(20)])


def test_a_full_disk_loses_nothing_and_work_continues_with_new_space(ring: Ring) -> None:
    put_more_than_fits(ring)
    ring.until(lambda: ring.service.state.space.disk_is_full)
    assert 20 == len(ring.state.database.pending)
    ring.read(get(b"k19"), number=1)
    _, body = ring.result()
    assert 1 == rpc_pb2.RangeResponse.FromString(body).count
    execute = ring.state.database.connection.execute
    execute("PRAGMA max_page_count = 1000000")
    ring.until(lambda: not ring.state.is_dirty)
    assert (20,) == execute("SELECT count(*) FROM history").fetchone()


def room(ring: Ring) -> list[int]:
    """The free space that the api worker was told, in order."""
    return [left for body in ring.api.of(Kind.SPACE) for left in SPACE.unpack(body)]


def test_a_full_disk_rejects_local_writes_and_raises_no_cluster_alarm(ring: Ring) -> None:
    begin_to_put_more_than_fits(ring)
    ring.until(lambda: room(ring)[-1:] == [0])
    ring.results()
    too_large = pack_command(Op.OUT_OF_SPACE, (5000).to_bytes(8, "little"))
    ring.read(too_large, number=1, kind=Kind.LOCAL)
    error_id, _ = ring.result()
    assert errors.NO_SPACE.id == error_id
    assert not ring.consensus.of(Kind.PROPOSE)
    ring.state.database.connection.execute("PRAGMA max_page_count = 1000000")
    ring.until(lambda: room(ring)[-1:] == [UNBOUNDED])
    ring.read(too_large, number=2, kind=Kind.LOCAL)  # the worker does not know the free space yet
    ring.results()
    assert not ring.consensus.of(Kind.PROPOSE)


def test_with_a_full_disk_a_member_lags_once_its_memory_limit_is_reached(ring, monkeypatch):
    monkeypatch.setattr(commits, "PENDING_BYTES_MAX", 1000)
    put_more_than_fits(ring)
    ring.until(lambda: ring.service.commits.is_swamped)
    told = ring.consensus.of(Kind.APPLIED)
    ring.apply(*[put(b"more%d" % number) for number in range(100)])
    assert set(told) == set(ring.consensus.of(Kind.APPLIED))
    ring.state.database.connection.execute("PRAGMA max_page_count = 1000000")
    ring.until(lambda: any(APPLIED.unpack(body)[0] == ring.index for body in ring.consensus.of(Kind.APPLIED)))


@pytest.mark.parametrize("range_end", [b"", b"\0"], ids=["a key", "an interval"])
@pytest.mark.parametrize("is_rewound", [False, True])
def test_a_full_disk_does_not_change_the_result_of_reads_of_the_past(ring, range_end, is_rewound, monkeypatch):
    if not is_rewound:
        monkeypatch.setattr(kvstore, "REWOUND_REVISIONS_MIN", 0)
    ring.apply(put(b"old", b"1"), put(b"old", b"2"))
    ring.until(lambda: not ring.state.is_dirty)
    put_more_than_fits(ring)
    request = rpc_pb2.TxnRequest()
    request.success.add().request_put.key = b"old"
    for revision in (2, 3, 23):
        asked = rpc_pb2.RangeRequest(key=b"old", range_end=range_end, revision=revision)
        request.success.add().request_range.CopyFrom(asked)
    ring.entry(pack_command(Op.TXN, request.SerializeToString()))
    error_id, body = ring.result()
    assert not error_id
    _, *found = rpc_pb2.TxnResponse.FromString(body).responses
    assert [b"1", b"2", b"2"] == [each.response_range.kvs[-1].value for each in found]


def test_a_stop_with_a_full_disk_is_clean(ring: Ring) -> None:
    put_more_than_fits(ring)
    ring.service.stop()
    ring.service.run()
    assert 20 == len(ring.state.database.pending)


TAKES_ROOM = {
    "a hash of the keys": pack_command(Op.HASH_KV, b""),
    "a hash of everything": pack_command(Op.HASH, b""),
    "a backup": pack_command(Op.BACKUP, pack_order("/nowhere", b"")),
    "a large range": get(b"\0", b"\0"),
    "a defragmentation": pack_command(Op.DEFRAGMENT, b""),
    "the end of a compaction": pack_command(Op.COMPACTED, (21).to_bytes(8, "little")),
}


@pytest.mark.parametrize("command", TAKES_ROOM.values(), ids=TAKES_ROOM)
def test_with_a_full_disk_no_waiting_request_is_forgotten(ring, command, monkeypatch):
    monkeypatch.setattr(ranges, "INLINE_KEYS_MAX", 0)
    monkeypatch.setattr(commits, "DISK_FULL_S", 0.1)
    begin_to_put_more_than_fits(ring)
    ring.entry(compaction(21))
    ring.results(2)
    ring.read(command, command, number=1)
    refused = [error_id for _, _, _, results in ring.results(2) for error_id, _ in results]
    assert [errors.NO_SPACE.id] * 2 == refused
    ring.state.database.connection.execute("PRAGMA max_page_count = 1000000")
    ring.read(command, number=2)
    error_id, _ = ring.result()
    assert not error_id


@pytest.mark.parametrize("is_whole", [False, True])
def test_a_compaction_that_a_full_disk_reverted_is_repeated(member: Member, is_whole: bool) -> None:
    for number in range(3 * SLICE_RECORDS + 10):
        member.put(b"k", b"%d" % number)
    member.delete(b"k")
    member.state.commit()
    member.compact(member.state.store.revision - 1)
    while not member.compaction.records_dropped or (is_whole and member.compaction.is_due):
        member.compaction.advance()
    assert member.compaction.is_due != is_whole
    execute = member.state.database.connection.execute
    fill_disk(member.state)
    for number in range(40):
        member.put(b"large%d" % number, b"v" * 20_000)
    with pytest.raises(DiskFull):
        member.state.commit()
    assert member.compaction.is_due
    execute("PRAGMA max_page_count = 1000000")
    member.finish_compaction()
    member.state.commit()
    assert (2,) == execute("SELECT count(*) FROM history WHERE key = ?", (b"k",)).fetchone()
