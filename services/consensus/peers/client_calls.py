"""Clients on the peer port: their HTTP/2 connections are forwarded to an api worker, byte by byte.

etcd 3.4 and 3.5 answer gRPC on this port, and guides recommend `endpoint status` at port 2380. The worker decides which
calls it answers, and the peer port decides who may connect. A connection without traffic is closed after a while;
clients reconnect by themselves.
"""

from __future__ import annotations

import contextlib
import select
import socket
import ssl
import threading
from pathlib import Path
from typing import Final

from quorate.wire import system

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\n"  # the first bytes of HTTP/2; no HTTP/1.1 request begins like this
CONNECTIONS_MAX: Final = 32  # each connection occupies a thread
SILENCE_S_MAX: Final = 60.0
STALL_S_MAX: Final = 10.0  # until one side has received the data of the other
PIECE_BYTES: Final = 65_536


class ClientCalls:
    """Connects clients with the socket of the api worker at `path`."""

    def __init__(self, path: Path) -> None:
        self._path = str(path)
        self._free = threading.BoundedSemaphore(CONNECTIONS_MAX)

    def take(self, connection: socket.socket) -> None:
        """Serve a connection in its own thread, after its preface was read. Close it if there are too many."""
        if not self._free.acquire(blocking=False):
            connection.close()
            return
        system.threads.Thread(target=self._serve, args=(connection,), name="client", daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        try:
            with (
                contextlib.suppress(OSError),
                connection,
                socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as worker,
            ):
                worker.connect(self._path)
                worker.sendall(PREFACE)
                join(connection, worker)
        finally:
            self._free.release()


def join(client: socket.socket, worker: socket.socket) -> None:
    """Forward bytes in both directions until one side closes or both are silent. OSError if a connection breaks."""
    for side in (client, worker):
        side.settimeout(STALL_S_MAX)
    while True:
        if isinstance(client, ssl.SSLSocket) and client.pending():  # select does not see decrypted data
            ready: list[socket.socket] = [client]
        else:
            ready = select.select([client, worker], [], [], SILENCE_S_MAX)[0]
        if not ready:
            return
        for side in ready:
            data = side.recv(PIECE_BYTES)
            if not data:
                return
            (worker if side is client else client).sendall(data)
