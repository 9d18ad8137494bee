"""Sends a backup to a client: a low-priority process reads the database and sends it as an etcd database file.

Storage starts the process and is not involved after that. The process reads the state that was committed at its start,
unaffected by later writes. It connects to a Unix socket on which the client's api worker listens. It sends the size of
the file, the file, and the file's SHA-256. If the stream ends earlier, the backup is incomplete.

The process reads no faster than the client. Meanwhile SQLite cannot restart its WAL from the beginning. When the WAL
has grown by `WAL_BYTES_MAX`, the process copies the rest of the backup into an unnamed file and sends it from there.
It gives up if the disk has no room for that, or if the client reads nothing for `STALL_S_MAX`.
"""

from __future__ import annotations

import os
import socket
import sys
from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Final

from quorate.node import logs
from quorate.node.disk.space import is_full
from quorate.proto import rpc_pb2
from quorate.storage.backup.etcd_writer import etcd_file
from quorate.storage.db import schema
from quorate.wire import system
from quorate.wire.backups import SIZE

if TYPE_CHECKING:
    import sqlite3
    import subprocess

BEGUN: Final = b"begun\n"
DAMAGED: Final = 3  # exit status: the content of the database is not what was written
NICENESS: Final = 5  # a third of a core beside one busy process; a nicer backup would hardly finish
WAL_BYTES_MAX: Final = 512 * 1024 * 1024
WAL_VARIABLE: Final = "QUORATE_BACKUP_WAL_BYTES"  # overrides the limit in tests
CHECK_S: Final = 0.1  # between two checks of the WAL while the client reads nothing
STALL_S_MAX: Final = 600.0  # then the process ends, which frees its transaction or its file
FILE_PIECE_BYTES: Final = 256 * 1024


class NoBackup(Exception):
    """The backup could not start or continue; the text gives the reason."""


def begin(database: Path, target: str, members: bytes, note_damage: Callable[[str], None]) -> None:
    """Start sending the committed state to the socket `target`. NoBackup if the backup cannot start.

    `members` is a MemberListResponse. `note_damage` is called from another thread if the database is damaged.
    """
    import subprocess  # late, because it costs memory and backups are rare

    program = ["nice", "-n", str(NICENESS), sys.executable, "-P", "-m", __name__]
    try:
        process = subprocess.Popen(
            [*program, str(database), target, members.hex()],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
    except OSError as error:
        raise NoBackup(str(error)) from error
    assert process.stdout is not None
    if process.stdout.readline() != BEGUN:
        raise NoBackup(_ended(process, note_damage))
    system.threads.Thread(target=_ended, args=(process, note_damage), name="backup", daemon=True).start()


def _ended(process: subprocess.Popen[bytes], note_damage: Callable[[str], None]) -> str:
    """Wait for the end of the process. Returns its error, which is also logged."""
    _, report = process.communicate()
    failure = (report.decode(errors="replace").strip().splitlines() or [f"it ended with {process.returncode}"])[-1]
    if process.returncode == DAMAGED:
        note_damage(failure)
    elif process.returncode:
        logs.named("storage").warn("a backup ended early", error=failure)
    return failure


def main(database: Path, target: str, members: rpc_pb2.MemberListResponse) -> None:
    """Read the database and send the backup: the main function of the process."""
    with socket.socket(socket.AF_UNIX) as stream:
        stream.connect(target)
        connection = schema.open_reader(database)
        connection.execute("BEGIN")
        schema.marks(connection)  # the transaction begins with the first read
        sys.stdout.buffer.write(BEGUN)
        sys.stdout.close()
        send(stream, connection, database, members)


def send(
    stream: socket.socket, connection: sqlite3.Connection, database: Path, members: rpc_pb2.MemberListResponse
) -> None:
    """Send the state of the connection's transaction. The connection is closed as soon as everything is read."""
    from hashlib import sha256  # loads OpenSSL, which the process that starts this one does not need

    file = etcd_file(connection, members)
    digest = sha256()

    def pieces() -> Iterator[bytes]:
        yield SIZE.pack(file.size_bytes)
        for piece in file.pages():
            digest.update(piece)
            yield piece
        connection.close()
        yield digest.digest()

    wal = schema.wal_of(database)
    growth_bytes = int(os.environ.get(WAL_VARIABLE, WAL_BYTES_MAX))
    wal_bytes_max = min(_size(wal), growth_bytes) + growth_bytes  # backups in a row must not add up
    rest = _send_while(stream, pieces(), lambda: _size(wal) <= wal_bytes_max)
    if rest is not None:
        _send_from_file(stream, rest, database.parent, file.size_bytes + growth_bytes)


def _send_while(stream: socket.socket, pieces: Iterator[bytes], may_wait: Callable[[], bool]) -> Iterator[bytes] | None:
    """Send pieces as long as `may_wait` holds, which is checked also while the client reads nothing.

    Returns what is left; None if everything was sent. TimeoutError if the client reads nothing for `STALL_S_MAX`.
    """
    stream.settimeout(CHECK_S)
    for piece in pieces:
        unsent, stalled_s = memoryview(piece), 0.0
        while unsent:
            try:
                unsent, stalled_s = unsent[stream.send(unsent) :], 0.0
            except TimeoutError:
                stalled_s += CHECK_S
                if stalled_s >= STALL_S_MAX:
                    raise
            if not may_wait():
                return chain((bytes(unsent),), pieces)
    return None


def _send_from_file(stream: socket.socket, pieces: Iterator[bytes], directory: Path, free_bytes_min: int) -> None:
    """Read ahead into a file, then send that. NoBackup if the disk has less room: the member needs it more."""
    from shutil import disk_usage
    from tempfile import TemporaryFile

    no_space = NoBackup("the client reads slowly, and the disk has no room to keep the rest of the backup")
    if disk_usage(directory).free < free_bytes_min:
        raise no_space
    try:
        with TemporaryFile(dir=directory) as file:
            file.writelines(pieces)
            file.seek(0)
            _send_while(stream, iter(partial(file.read, FILE_PIECE_BYTES), b""), lambda: True)
    except OSError as error:
        raise no_space if is_full(error) else error from None


def _size(path: Path) -> int:
    try:
        return path.stat().st_size
    except FileNotFoundError:
        return 0


if __name__ == "__main__":
    try:
        main(Path(sys.argv[1]), sys.argv[2], rpc_pb2.MemberListResponse.FromString(bytes.fromhex(sys.argv[3])))
    except (BrokenPipeError, ConnectionError):
        os._exit(0)  # the client closed the connection
    except TimeoutError:
        sys.exit(f"the client read nothing for {STALL_S_MAX:g} seconds")
    except NoBackup as reason:
        sys.exit(str(reason))
    except schema.DamagedDatabase as damage:
        print(damage, file=sys.stderr)
        sys.exit(DAMAGED)
    except schema.READING_FAILED as error:
        print(f"the database {sys.argv[1]} cannot be read: {error}", file=sys.stderr)
        sys.exit(DAMAGED if schema.means_damage(error) else 1)
