"""The peer port: it accepts the streams of members, snapshots, plain HTTP requests and clients.

The HTTP/2 connections of clients are forwarded to an api worker, byte by byte. etcd 3.4 and 3.5 answer gRPC on this
port, and guides recommend `endpoint status` at port 2380. The worker decides which calls it answers, and the peer port
decides who may connect. A connection without traffic is closed after a while; clients reconnect by themselves.
"""

from __future__ import annotations

import asyncio
import contextlib
import select
import socket
import ssl
import threading
from collections.abc import Callable
from http import HTTPStatus
from pathlib import Path
from typing import Final, NamedTuple

from quorate.consensus.peers.connections import read_body, read_head, shake_hands, tune
from quorate.consensus.peers.handshake import (
    REPLACE_PATH,
    SNAPSHOT,
    BadRequest,
    Hello,
    PeerRequest,
    check_hello,
    pack_response,
    parse_hello,
    parse_request,
)
from quorate.consensus.peers.transport import PeerReceiver, Peers, PeerSettings
from quorate.node import logs
from quorate.node.tls.failures import Refusals, explain
from quorate.node.tls.policy import PeerRefused
from quorate.wire import system

log = logs.named("peers")

HANDSHAKES_MAX: Final = 16  # concurrent incoming handshakes, including snapshots being received
HANDSHAKE_TIMEOUT_S: Final = 5.0
PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\n"  # the first bytes of HTTP/2; no HTTP/1.1 request begins like this
CONNECTIONS_MAX: Final = 32  # each connection occupies a thread
SILENCE_S_MAX: Final = 60.0
STALL_S_MAX: Final = 10.0  # until one side has received the data of the other
PIECE_BYTES: Final = 65_536


class Handlers(NamedTuple):
    """The handlers for everything but streams. Each is called in a handshake thread, and may block it."""

    request: Callable[[PeerRequest, bytes], bytes]  # answers plain HTTP
    claim: Callable[[PeerRequest], bytes]  # answers a member that lost its log
    snapshot: Callable[[socket.socket, Hello], None]  # receives one on a verified connection
    client: Callable[[socket.socket], None]  # serves HTTP/2 after its preface


class PeerPort:
    """Accepts connections, and reads the first request of each in a thread."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        settings: PeerSettings,
        peers: Peers,
        receiver: PeerReceiver,
        handlers: Handlers,
        listeners: list[tuple[socket.socket, bool]],
    ) -> None:
        """Begin to accept on `listeners`, with TLS on those that come with True."""
        self._loop = loop
        self._settings = settings
        self._peers = peers
        self._receiver = receiver
        self._handlers = handlers
        self._listeners = listeners
        self._answering = threading.BoundedSemaphore(HANDSHAKES_MAX)
        self._refusals = Refusals(log, "rejected connection on peer endpoint")
        for listener, is_encrypted in listeners:
            loop.add_reader(listener, self._accept, listener, is_encrypted)

    def close(self) -> None:
        """Stop listening."""
        for listener, _ in self._listeners:
            self._loop.remove_reader(listener)
            listener.close()

    def _accept(self, listener: socket.socket, is_encrypted: bool) -> None:
        while True:
            try:
                connection, address = listener.accept()
            except (BlockingIOError, InterruptedError):
                return
            except OSError as error:  # for example too many open files; the peer will retry
                log.warn("failed to accept a peer", error=str(error))
                return
            if not self._answering.acquire(blocking=False):
                connection.close()  # the peer will retry
                continue
            where = f"[{address[0]}]:{address[1]}" if len(address) > 2 else ":".join(map(str, address))
            system.threads.Thread(
                target=self._greet, args=(connection, where, is_encrypted), name="answer", daemon=True
            ).start()

    def _greet(self, connection: socket.socket, address: str, is_encrypted: bool) -> None:
        """Read and answer a request in a thread. An accepted stream is passed to the loop."""
        try:
            connection.settimeout(HANDSHAKE_TIMEOUT_S)
            if is_encrypted:
                assert self._settings.server_context is not None
                encrypted = shake_hands(connection, self._settings.server_context)
                connection = encrypted
                self._settings.verify_peer(encrypted, address.rpartition(":")[0].strip("[]"))
            deadline = system.clock.monotonic() + HANDSHAKE_TIMEOUT_S
            head = read_head(connection, deadline)
            if head == PREFACE:
                self._handlers.client(connection)
                return
            request = parse_request(head)
            hello = parse_hello(request)
            membership = self._peers.membership
            if hello is None:
                if request.path == REPLACE_PATH:
                    connection.settimeout(None)
                    connection.sendall(self._handlers.claim(request))
                else:
                    body = read_body(connection, request.headers.get("content-length", ""), deadline)
                    connection.sendall(self._handlers.request(request, body))
                connection.close()
                return
            has_empty_log, knows_sender = self._receiver.has_empty_log, self._peers.knows_as_started(hello.from_id)
            status, reason = check_hello(hello, membership, self._settings.member_id, has_empty_log, knows_sender)
            if evidence := self._receiver.other_history_in(hello):
                status, reason = HTTPStatus.PRECONDITION_FAILED, "the receiver has begun another history"
                proof, has_to_end = evidence
                if has_to_end:
                    self._loop.call_soon_threadsafe(self._receiver.on_other_history, proof)
            elif status is HTTPStatus.CONFLICT and has_empty_log:
                self._loop.call_soon_threadsafe(self._receiver.on_log_forgotten, hello.from_id)
            text = f"{reason}\n".encode() if reason else b""
            connection.sendall(pack_response(status, text, "text/plain; charset=utf-8", membership.cluster_id))
            if status is not HTTPStatus.SWITCHING_PROTOCOLS:
                self._refusals.report(address, f"member {hello.from_id:x}: {reason}")
                connection.close()
                return
            tune(connection, self._settings.silence_ms)
            if hello.kind == SNAPSHOT:
                self._handlers.snapshot(connection, hello)
            else:
                self._loop.call_soon_threadsafe(self._peers.add_incoming, connection, hello)
        except RuntimeError:  # the loop has stopped meanwhile
            connection.close()
        except (OSError, BadRequest, PeerRefused) as error:
            connection.close()
            self._refusals.report(address, explain(error))
        finally:
            self._answering.release()


class ClientCalls:
    """Connects clients with the socket of the api worker at `path`."""

    def __init__(self, path: Path) -> None:
        self._path = str(path)
        self._free = threading.BoundedSemaphore(CONNECTIONS_MAX)

    def serve(self, connection: socket.socket) -> None:
        """Serve a connection in its own thread, after its preface was read. Close it if there are too many."""
        if not self._free.acquire(blocking=False):
            connection.close()
            return
        system.threads.Thread(target=self._serve, args=(connection,), name="client", daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        try:
            with contextlib.suppress(OSError), connection, socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as worker:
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
