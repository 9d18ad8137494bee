"""Snapshots, defragmentation and long reads of history, while storage does other work."""

import sqlite3
import threading
from contextlib import closing
from pathlib import Path

import pytest

from quorate.proto import rpc_pb2
from quorate.storage import snapshots
from quorate.storage.db import snapshot
from quorate.storage.db.database import Database
from quorate.storage.mvcc.events import EventRead
from quorate.wire.messages import SNAPSHOT_POSITION, Kind, Op, pack_command, unpack_results
from quorate.wire.watching import HISTORY_READ
from tests.storage.ring import Ring, get, put

WITHIN_S = 5.0


def test_a_snapshot_that_arrives_during_a_defragmentation_replaces_the_file(ring: Ring) -> None:
    """etcd #20650, #20271: the defragmentation replaced the file of the snapshot with its own."""
    ring.apply(put(b"kept", b"in the image"))
    body = ring.snapshot()
    image = Path(body[SNAPSHOT_POSITION.size :].decode())
    arrived = image.with_name("arrived.db")
    arrived.write_bytes(image.read_bytes())
    ring.free_many_pages(4000)  # enough for several slices
    ring.read(pack_command(Op.DEFRAGMENT, b""), number=8, kind=Kind.LOCAL)
    ring.until(lambda: ring.service.vacuum.is_due)
    before = ring.state.database.size_bytes
    ring.until(lambda: ring.state.database.size_bytes < before)
    assert ring.service.vacuum.is_due, "the defragmentation is under way"
    ring.consensus.channel.send(Kind.SNAPSHOT_INSTALL, body[: SNAPSHOT_POSITION.size] + str(arrived).encode())
    ring.until(lambda: ring.service.is_stopping)
    assert ring.service.snapshots.to_install == arrived
    ring.stop_storage()
    snapshot.install(arrived, ring.state.database.path)
    with closing(sqlite3.connect(ring.state.database.path)) as connection:
        assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
    ring.start_storage_again()
    ring.index = 1
    ring.start()
    ring.api.received = []
    ring.entry(put(b"new", b"behind the image"), number=9)
    ring.read(get(b"\0", b"\0"), number=10)
    results = {number: found[0][1] for number, _, _, found in ring.results(2)}
    response = rpc_pb2.RangeResponse.FromString(results[10])
    assert {pair.key: pair.mod_revision for pair in response.kvs} == {b"kept": 2, b"new": 3}


def test_a_long_read_of_history_delays_no_other_work(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
    """etcd #22264: writes waited nine tenths of the time while a watcher caught up."""
    go_on = threading.Event()
    begun = threading.Event()
    read = EventRead.read

    def slow(history: EventRead) -> bytes:
        begun.set()
        assert go_on.wait(WITHIN_S), "storage waits for the read"
        return read(history)

    monkeypatch.setattr(EventRead, "read", slow)
    try:
        ring.apply(put(b"a", b"1"))
        question = HISTORY_READ.pack(1, 2, 2, 1000, 1 << 20, False, 1) + b"a"
        ring.watch.channel.send(Kind.HISTORY_READ, question)
        ring.until(begun.is_set)
        for number in range(20):
            ring.entry(put(b"a", b"%d" % number), number=number)
            ring.read(get(b"a"), number=100 + number)
            ring.until(lambda: sum(len(unpack_results(body)[3]) for body in ring.api.of(Kind.RESULTS)) == 2)
            ring.api.received = []
        ring.until(lambda: not ring.state.is_dirty)
        ring.until(lambda: len(ring.watch.of(Kind.EVENTS)) >= 21)
        assert not ring.watch.of(Kind.HISTORY)
    finally:
        go_on.set()
    ring.until(lambda: ring.watch.of(Kind.HISTORY))


def test_orders_to_take_and_to_install_a_snapshot_run_in_turn(ring: Ring) -> None:
    ring.entry(put(b"a", b"1"))
    body = ring.snapshot()
    assert (1, 5) == SNAPSHOT_POSITION.unpack_from(body)
    path = Path(body[SNAPSHOT_POSITION.size :].decode())
    ring.consensus.channel.send(Kind.SNAPSHOT_INSTALL, body)
    ring.until(lambda: ring.service.is_stopping)
    assert path == ring.service.snapshots.to_install


def test_a_snapshot_without_disk_space_is_taken_later(ring: Ring, monkeypatch: pytest.MonkeyPatch) -> None:
    attempts: list[Database] = []
    take = snapshot.create

    def full_at_first(database: Database) -> snapshot.SnapshotFile:
        attempts.append(database)
        if len(attempts) == 1:
            raise OSError("no space left on device")
        return take(database)

    monkeypatch.setattr(snapshot, "create", full_at_first)
    monkeypatch.setattr(snapshots, "RETRY_S", 0.05)
    ring.entry(put(b"a", b"1"))
    ring.snapshot()
    assert 2 == len(attempts)
