"""Sends a backup to a client: a low-priority process reads the database and sends it as an etcd database file.

Storage starts the process and is not involved after that. The process reads the state that was committed at its start,
unaffected by later writes. It connects to a Unix socket on which the client's api worker listens. It sends the size of
the file, the file, and the file's SHA-256. If the stream ends earlier, the backup is incomplete.

The process reads no faster than the client. Meanwhile SQLite cannot restart its WAL from the beginning. When the WAL
has grown by `WAL_BYTES_MAX`, the process copies the rest of the backup into an unnamed file and sends it from there.
"""

from __future__ import annotations

import os
import socket
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import IO, TYPE_CHECKING, Final

from quorate.node import logs
from quorate.proto import rpc_pb2
from quorate.storage import schema
from quorate.storage.etcd_file import etcd_file
from quorate.wire import system
from quorate.wire.backups import SIZE

if TYPE_CHECKING:
    import subprocess

BEGUN: Final = b"begun\n"
DAMAGED: Final = 3  # exit status: the content of the database is not what was written
NICENESS: Final = 5  # a third of a core beside one busy process; a nicer backup would hardly finish
WAL_BYTES_MAX: Final = 512 * 1024 * 1024
WAL_VARIABLE: Final = "QUORATE_BACKUP_WAL_BYTES"  # overrides the limit in tests


class NoBackup(Exception):
    """The backup could not start; the text gives the reason."""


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
    _, said = process.communicate()
    failure = (said.decode(errors="replace").strip().splitlines() or [f"it ended with {process.returncode}"])[-1]
    if process.returncode == DAMAGED:
        note_damage(failure)
    elif process.returncode:
        logs.named("storage").warn("a backup ended early", error=failure)
    return failure


def main(database: Path, target: str, members: rpc_pb2.MemberListResponse) -> None:
    """Read the database and send the backup: the main function of the process."""
    from hashlib import sha256  # loads OpenSSL, which the process that starts this one does not need

    with socket.socket(socket.AF_UNIX) as stream:
        stream.connect(target)
        connection = schema.open_reader(database)
        connection.execute("BEGIN")
        schema.marks(connection)  # the transaction begins with the first read
        sys.stdout.buffer.write(BEGUN)
        sys.stdout.close()
        file = etcd_file(connection, members)
        stream.sendall(SIZE.pack(file.size_bytes))
        digest = sha256()
        wal = Path(f"{database}-wal")

        def pages_read() -> Iterator[bytes]:
            for piece in file.pages():
                digest.update(piece)
                yield piece
            connection.close()

        pages = pages_read()
        wal_bytes_max = _size(wal) + int(os.environ.get(WAL_VARIABLE, WAL_BYTES_MAX))
        for piece in pages:
            stream.sendall(piece)
            if _size(wal) > wal_bytes_max:
                _send_from_file(stream, pages, database.parent)
        stream.sendall(digest.digest())


def _send_from_file(stream: socket.socket, pieces: Iterator[bytes], directory: Path) -> None:
    """Read ahead into a file as far as the disk has room, then send everything in order."""
    from tempfile import TemporaryFile

    with TemporaryFile(dir=directory, buffering=0) as file:
        left = b""
        for piece in pieces:
            left = _written(file, piece)
            if left:
                break
        file.seek(0)
        stream.sendfile(file)
        stream.sendall(left)


def _written(file: IO[bytes], piece: bytes) -> bytes:
    """Write as much of the piece as the disk has room for. Returns the rest."""
    view = memoryview(piece)
    with suppress(OSError):
        while view:
            view = view[file.write(view) :]
    return bytes(view)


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
    except schema.DamagedDatabase as damage:
        print(damage, file=sys.stderr)
        sys.exit(DAMAGED)
    except schema.READING_FAILED as error:
        print(f"the database {sys.argv[1]} cannot be read: {error}", file=sys.stderr)
        sys.exit(DAMAGED if schema.means_damage(error) else 1)
