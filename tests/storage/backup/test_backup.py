"""The process that sends a backup: complete and consistent during writes, and ended when its client is gone."""

import socket
import threading
from pathlib import Path

import pytest

from harness.deadlines import wait_until
from quorate.storage.backup import etcd_reader, sender
from tests.storage.backup.files import KEYS, VALUE, content_of, received
from tests.storage.member import Member


@pytest.mark.parametrize("wal_bytes_max", [sender.WAL_BYTES_MAX, 0], ids=["read as it is sent", "read ahead"])
def test_a_backup_is_of_the_moment_it_began(
    member: Member, listener: socket.socket, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, wal_bytes_max: int
) -> None:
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
