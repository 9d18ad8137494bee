"""A few changes wait for their commit. Nothing that needs them in the file may notice that."""

from collections.abc import Callable
from contextlib import closing
from math import inf

import pytest

from quorate.proto import rpc_pb2
from quorate.storage import commits
from quorate.storage.db import schema
from quorate.storage.mvcc import ranges
from quorate.wire.messages import EVENTS, SNAPSHOT_POSITION, STORAGE_HELLO, Kind, Op, pack_command
from quorate.wire.watching import HistoryRead, pack_history_read
from tests.storage.ring import Ring, compaction, get, grant, put


@pytest.fixture(autouse=True)
def never_by_time(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(commits, "COMMIT_S", inf)


def put_and_pause(ring: Ring, key: bytes = b"key") -> None:
    """Apply a put, and let the loop wait without input."""
    ring.apply(put(key, b"the value"))
    for _ in range(5):
        ring.service.turn(1)


def index_in_file(ring: Ring) -> int:
    with closing(schema.open_reader(ring.state.database.path)) as connection:
        return schema.marks(connection)[0]


def restart(ring: Ring) -> None:
    ring.stop_storage()
    ring.start_storage_again()
    ring.start()


def test_the_puts_of_a_quiet_member_share_one_transaction(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
    before = ring.state.database.commits
    for number in range(5):
        put_and_pause(ring, b"%d" % number)
    assert 0 == index_in_file(ring)
    monkeypatch.setattr(commits, "COMMIT_S", 0.01)
    ring.until(lambda: index_in_file(ring) == 5)
    assert before + 1 == ring.state.database.commits


URGENT: dict[str, Callable[[Ring], None]] = {
    "many bytes": lambda ring: ring.entry(put(b"large", bytes(commits.URGENT_BYTES))),
    "many commands without rows": lambda ring: ring.entry(*map(grant, range(1, commits.URGENT_COMMANDS + 1))),
    "a compaction": lambda ring: ring.entry(compaction(2)),
    "little space under the quota": lambda ring: setattr(ring.state.space, "quota_bytes", commits.URGENT_LEFT_BYTES),
    "a full disk": lambda ring: ring.state.space.on_disk_full(),
}


@pytest.mark.parametrize("reason", URGENT)
def test_a_commit_is_urgent_after(reason: str, ring: Ring) -> None:
    put_and_pause(ring)
    assert 0 == index_in_file(ring)
    URGENT[reason](ring)
    ring.until(lambda: index_in_file(ring) == ring.index)


def test_each_commit_is_urgent_for_the_continuous_backup(ring: Ring) -> None:
    ring.backup_to = "a place"
    restart(ring)
    put_and_pause(ring)
    assert 1 == index_in_file(ring)


def test_a_list_in_a_thread_sees_the_waiting_rows(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ranges, "INLINE_KEYS_MAX", 0)
    put_and_pause(ring)
    ring.read(get(b"a", b"z"))
    _, body = ring.result()
    assert [b"key"] == [pair.key for pair in rpc_pb2.RangeResponse.FromString(body).kvs]


def test_a_watcher_catches_up_with_the_waiting_rows(ring: Ring) -> None:
    put_and_pause(ring)
    ring.watch.channel.send(Kind.HISTORY_READ, pack_history_read(HistoryRead(1, 2, 2, 10, 1000, False, b"key", b"")))
    assert b"the value" in ring.received(ring.watch, Kind.HISTORY)[0]


def test_a_snapshot_has_the_waiting_rows(ring: Ring) -> None:
    put_and_pause(ring)
    assert (1, 5) == SNAPSHOT_POSITION.unpack_from(ring.snapshot())


def test_the_status_counts_the_changes_of_its_own_turn_and_watch_still_gets_them(ring: Ring) -> None:
    before = ring.state.database.size_bytes
    ring.entry(put(b"a", bytes(100_000)))
    ring.read(pack_command(Op.STATUS, b""), number=1)
    ring.entry(put(b"b"), number=2)
    _, (*_, [(_, status)]), _ = ring.results(3)
    assert rpc_pb2.StatusResponse.FromString(status).dbSize > before + 90_000
    ring.until(lambda: len(ring.watch.of(Kind.EVENTS)) == 2)
    assert [(1, 2, 1), (2, 3, 1)] == [EVENTS.unpack_from(body) for body in ring.watch.of(Kind.EVENTS)]


def test_a_crash_asks_the_log_for_the_waiting_rows_and_no_read_goes_back(ring: Ring) -> None:
    put_and_pause(ring)
    restart(ring)
    assert (0, 0) == STORAGE_HELLO.unpack_from(ring.consensus.opened[0])
    ring.read(get(b"key"), number=1, kind=Kind.LOCAL)
    ring.until(lambda: ring.service._held)
    ring.entry(put(b"key", b"the value"), index=1)
    _, (*_, [(_, body)]) = ring.results(2)
    assert b"the value" == rpc_pb2.RangeResponse.FromString(body).kvs[0].value


def test_a_stop_writes_the_waiting_rows(ring: Ring) -> None:
    put_and_pause(ring)
    ring.service.stop()
    ring.service.run()
    assert 1 == index_in_file(ring)
