"""The process that sends a backup: complete and consistent during writes, with keys and values of every size, and
ended when its client stalls or is gone.
"""

import random
import socket
import sqlite3
import threading
from contextlib import closing
from pathlib import Path

import pytest

from harness.deadlines import wait_until
from quorate.proto import rpc_pb2
from quorate.storage.backup import etcd_reader, etcd_writer, restoration, sender
from quorate.storage.db import schema
from quorate.storage.db.records import frame_bytes, varint
from quorate.wire.messages import Op
from tests.storage.backup.files import KEYS, VALUE, content_of, received, written
from tests.storage.member import Member

EDGES = [(1 << 7 * count) + step for count in range(1, 5) for step in (-1, 0)]  # where a length gets another byte


@pytest.mark.parametrize("wal_bytes_max", [sender.WAL_BYTES_MAX, 0], ids=["read as it is sent", "read ahead"])
def test_a_backup_is_of_the_moment_it_began(member, listener, tmp_path, monkeypatch, wal_bytes_max):
    monkeypatch.setenv(sender.WAL_VARIABLE, str(wal_bytes_max))
    sender.begin(member.path, listener.getsockname(), b"", pytest.fail)
    stream, _ = listener.accept()
    for number in range(KEYS):
        member.put(b"k%03d" % number, b"later")
        member.state.commit()
    file = tmp_path / "etcd.db"
    file.write_bytes(content_of(received(stream)))
    found = etcd_reader.contents(file)
    assert (KEYS + 1, KEYS) == (found.revision, found.live_keys)


def test_a_process_ends_with_its_client(member: Member, listener: socket.socket) -> None:
    before = set(threading.enumerate())
    sender.begin(member.path, listener.getsockname(), b"", pytest.fail)
    (waiting,) = set(threading.enumerate()) - before
    stream, _ = listener.accept()
    stream.recv(1000)
    assert waiting.is_alive()
    stream.close()
    wait_until(lambda: not waiting.is_alive(), "the process ended")


def test_damage_ends_a_backup_and_is_reported(member: Member, listener: socket.socket) -> None:
    connection = member.state.database.connection
    connection.execute("UPDATE history SET kv = zeroblob(length(kv)) WHERE key = ?", (b"k100",))
    told: list[str] = []
    sender.begin(member.path, listener.getsockname(), b"", told.append)
    stream, _ = listener.accept()
    with pytest.raises(AssertionError):
        content_of(received(stream))
    wait_until(lambda: bool(told), "storage knows of the damage")
    assert "is not what was written" in told[0]


def test_no_backup_starts_without_a_receiver(member: Member, tmp_path: Path) -> None:
    with pytest.raises(sender.NoBackup):
        sender.begin(member.path, str(tmp_path / "nobody"), b"", pytest.fail)


def test_a_backup_imports_nothing_from_the_working_directory(member, listener, tmp_path, monkeypatch) -> None:
    (tmp_path / "sqlite3.py").write_text("raise SystemExit('a module of the working directory')")
    monkeypatch.chdir(tmp_path)
    sender.begin(member.path, listener.getsockname(), b"", pytest.fail)
    stream, _ = listener.accept()
    assert VALUE in content_of(received(stream))


def test_a_stalled_backup_releases_the_wal(member, listener, tmp_path, monkeypatch) -> None:
    wal_bytes = schema.wal_of(member.path).stat().st_size
    monkeypatch.setenv(sender.WAL_VARIABLE, str(wal_bytes))
    sender.begin(member.path, listener.getsockname(), b"", pytest.fail)
    stream, _ = listener.accept()
    wait_until(lambda: len(stream.recv(1 << 16, socket.MSG_PEEK)) == 1 << 16, "the backup is being sent")
    while schema.wal_of(member.path).stat().st_size <= 2 * wal_bytes:
        member.put(b"later", random.Random(0).randbytes(1 << 20))
        member.state.commit()
    with closing(sqlite3.connect(member.path, timeout=0)) as connection:
        restart = "PRAGMA wal_checkpoint(TRUNCATE)"
        wait_until(lambda: not connection.execute(restart).fetchone()[0], "the WAL can be restarted", 30)
    (tmp_path / "etcd.db").write_bytes(content_of(received(stream)))
    assert etcd_reader.contents(tmp_path / "etcd.db").live_keys == KEYS


@pytest.mark.parametrize("is_read_ahead", [False, True])
def test_a_client_that_reads_nothing_is_given_up(tmp_path: Path, monkeypatch, is_read_ahead: bool) -> None:
    monkeypatch.setattr(sender, "STALL_S_MAX", sender.CHECK_S)
    stream, client = socket.socketpair()
    pieces = iter([bytes(8 << 20)])
    send = sender._send_from_file if is_read_ahead else sender._send_while
    with stream, client, pytest.raises(TimeoutError):
        send(stream, pieces, *((tmp_path, 0) if is_read_ahead else (lambda: True,)))


def test_a_backup_does_not_fill_the_disk(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as stream, pytest.raises(sender.NoBackup, match="no room"):
        sender._send_from_file(stream, iter([b"rest"]), tmp_path, 1 << 62)


@pytest.mark.parametrize("size", EDGES)
def test_all_encodings_of_a_length_agree(size: int) -> None:
    length_bytes = len(varint(size))
    field_bytes = 1 + length_bytes + size
    with closing(sqlite3.connect(":memory:")) as connection:
        plain = etcd_writer._varint_bytes(str(size))
        framed = etcd_writer._varint_bytes(str(field_bytes), is_framed=True)
        both = f"SELECT {plain}, {framed}"
        assert (length_bytes, length_bytes) == connection.execute(both).fetchone()
    assert 1 + length_bytes == frame_bytes(field_bytes)


def test_live_and_deleted_keys_of_every_size_are_restored(tmp_path: Path) -> None:
    source = Member(tmp_path / "source")
    for size in EDGES[:-2]:
        source.put(b"k" * size, b"v")
        source.put(b"value", b"v" * size)
        source.delete(b"k" * size)
    revision = source.state.store.revision
    expected = source.ask(Op.HASH_KV, rpc_pb2.HashKVRequest()).hash
    file = written(source, tmp_path / "etcd.db")
    source.close()
    etcd_reader.convert(file, tmp_path / "restored")
    assert (
        expected == etcd_reader.hash_kv(file, revision, -1) == restoration.hash_of(tmp_path / "restored", revision, -1)
    )
