"""Maintenance.Snapshot: a process started by storage sends a file in etcd's format, and this worker forwards it in
blobs.

Each turn of the event loop forwards only a few blobs, and none while the caller cannot accept more. So a large download
does not delay other clients; the sending process waits meanwhile. The last message carries the SHA-256 of everything
before it.
"""

from __future__ import annotations

import asyncio
import os
import socket
from contextlib import suppress
from itertools import count
from typing import Final

from quorate.api.calls.dispatch import Context, Responses
from quorate.api.calls.identities import Callers
from quorate.api.calls.protocols import StreamDone
from quorate.api.calls.ring import Ring
from quorate.node import logs
from quorate.proto.rpc_pb2 import MemberListRequest, SnapshotRequest, SnapshotResponse
from quorate.wire import errors
from quorate.wire.backups import DIGEST_BYTES, SIZE, STORAGE_VERSION, pack_order
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.messages import ClusterOp, Op
from quorate.wire.varints import varint

log = logs.named()

BLOB_BYTES: Final = 32 * 1024
READ_BYTES: Final = 4 * BLOB_BYTES  # per turn of the event loop; copying them takes a tenth of a millisecond
_VERSION_FIELD: Final = SnapshotResponse(version=STORAGE_VERSION).SerializeToString()
CUT_SHORT: Final = "quorate: the member could not read its database to the end, its log says why"
_numbers = count(1)


class SnapshotCall:
    """One Snapshot call."""

    def __init__(self, ring: Ring, callers: Callers, context: Context, responses: Responses, done: StreamDone) -> None:
        self._ring = ring
        self._callers = callers
        self._context = context
        self._responses = responses
        self._done = done
        self._loop = asyncio.get_running_loop()
        self._path = str(ring.run_directory / f"b{os.getpid()}.{next(_numbers)}")
        self._listener: socket.socket | None = None
        self._stream: socket.socket | None = None
        self._head = b""  # of the stream, until it contains the size of the file
        self._remaining_bytes = 0
        self._digest = b""
        self._is_requested = False
        self._is_paused = False
        self._is_over = False

    def send(self, body: bytes) -> None:
        SnapshotRequest.FromString(body)
        if not self._is_requested:
            self._is_requested = True
            self._callers.identify(self._context, self._request_members)

    def half_close(self) -> None:
        """The single request was sent."""

    def cancel(self) -> None:
        self._is_over = True
        self._close()

    def pause(self) -> None:
        self._is_paused = True
        if self._stream is not None:
            self._loop.remove_reader(self._stream.fileno())

    def resume(self) -> None:
        self._is_paused = False
        if self._stream is not None:
            self._loop.add_reader(self._stream.fileno(), self._read)

    # --- requests ---

    def _request_members(self, error: EtcdError | None) -> None:
        """Request the member list, which becomes part of the file. This works without a quorum."""
        if error:
            self._ring.soon(self._end, error)
            return
        try:
            self._ring.call(ClusterOp.MEMBER_LIST, MemberListRequest().SerializeToString(), self._request_backup)
        except CallFailed as failed:
            self._ring.soon(self._end, failed.error)

    def _request_backup(self, error: EtcdError | None, members: bytes) -> None:
        if self._is_over:
            return
        if error:
            self._end(error)
            return
        try:
            self._listen()
            order = pack_order(self._path, members)
            self._ring.add(self._ring.slow_reads, Op.BACKUP, order, self._answered, identity=self._context.identity)
        except CallFailed as failed:
            self._end(failed.error)

    def _listen(self) -> None:
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        self._listener.bind(self._path)
        self._listener.listen(1)
        self._loop.add_reader(self._listener.fileno(), self._accept)

    def _answered(self, error: EtcdError | None, reason: bytes) -> None:
        """Storage has started the backup or reports why it could not. After a restart of storage the request is
        repeated; if the stream exists by then, the answer is ignored.
        """
        if self._listener is None:
            return
        if error:
            self._end(error)
        elif reason:
            text = f"quorate: no backup could be begun: {reason.decode(errors='replace')}"
            self._end(EtcdError.of(errors.Code.INTERNAL, text))

    # --- forwarding ---

    def _accept(self) -> None:
        assert self._listener is not None
        self._stream, _ = self._listener.accept()
        self._stream.setblocking(False)
        self._close_listener()
        if not self._is_paused:
            self.resume()

    def _read(self) -> None:
        assert self._stream is not None
        if len(self._head) < SIZE.size:
            wanted = SIZE.size - len(self._head)
        else:
            wanted = min(self._remaining_bytes, READ_BYTES) or DIGEST_BYTES - len(self._digest)
        try:
            data = self._stream.recv(wanted)
        except BlockingIOError:
            return
        except ConnectionError:
            data = b""
        if not data:
            self._end(EtcdError.of(errors.Code.INTERNAL, CUT_SHORT))
        elif len(self._head) < SIZE.size:
            self._head += data
            if len(self._head) == SIZE.size:
                (self._remaining_bytes,) = SIZE.unpack(self._head)
                log.info("sending database snapshot to client", total_bytes=self._remaining_bytes)
        elif self._remaining_bytes:
            for start in range(0, len(data), BLOB_BYTES):
                self._send_response(data[start : start + BLOB_BYTES])
        else:
            self._digest += data
            if len(self._digest) == DIGEST_BYTES:
                self._send_response(self._digest)
                log.info("successfully sent database snapshot to client", total_bytes=SIZE.unpack(self._head)[0])
                self._end(None)

    def _send_response(self, blob: bytes) -> None:
        """Send a SnapshotResponse. It is encoded by hand, as a message object would copy the blob twice more."""
        self._remaining_bytes = max(0, self._remaining_bytes - len(blob))  # the digest follows the last blob
        remaining = b"\x10" + varint(self._remaining_bytes) if self._remaining_bytes else b""
        self._responses.send(b"".join((remaining, b"\x1a", varint(len(blob)), blob, _VERSION_FIELD)))

    def _end(self, error: EtcdError | None) -> None:
        self._close()
        if not self._is_over:
            self._is_over = True
            self._done(error)

    def _close(self) -> None:
        self._close_listener()
        if self._stream is not None:
            self._loop.remove_reader(self._stream.fileno())
            self._stream.close()
            self._stream = None

    def _close_listener(self) -> None:
        if self._listener is not None:
            self._loop.remove_reader(self._listener.fileno())
            self._listener.close()
            self._listener = None
            with suppress(FileNotFoundError):
                os.unlink(self._path)  # noqa: PTH108 - a socket
