"""Stores a full backup: the file that `snapshot save` gives, made by the same code and with its limit on the WAL."""

from __future__ import annotations

import errno
from concurrent.futures import Future
from io import BufferedReader
from pathlib import Path
from sqlite3 import Connection

from quorate.backup.archive import Archive
from quorate.backup.jobs import in_background
from quorate.proto import rpc_pb2
from quorate.storage.backup import sender
from quorate.wire import system
from quorate.wire.backups import DIGEST_BYTES, SIZE


def store(archive: Archive, name: str, connection: Connection, path: Path, members: rpc_pb2.MemberListResponse) -> None:
    """Store the state of the connection's transaction, and close the connection. OSError unless the file is whole.

    Another thread reads the database, so that it can end the transaction while this one waits for the target.
    """
    sending, receiving = system.sockets.socketpair()

    def send() -> None:
        try:
            sender.send(sending, connection, path, members)
        finally:
            connection.close()
            sending.close()

    with receiving, receiving.makefile("rb") as stream:
        archive.write(name, _Whole(stream, in_background(send)))


class _Whole:
    """The file in the sender's stream. It raises instead of ending early."""

    def __init__(self, stream: BufferedReader, sent: Future[None]) -> None:
        self._stream = stream
        self._sent = sent
        self._left = SIZE.unpack(self._exactly(SIZE.size))[0] + DIGEST_BYTES

    def read(self, size: int = -1, /) -> bytes:
        block = self._exactly(self._left if size < 0 else min(size, self._left))
        self._left -= len(block)
        return block

    def _exactly(self, size: int) -> bytes:
        block = self._stream.read(size)
        if len(block) < size:
            raise OSError(errno.EIO, f"the full backup ended early: {self._sent.exception()}")
        return block
