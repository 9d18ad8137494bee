"""Transfers a snapshot to another member, and receives one.

Both sides run in threads with blocking sockets, on a connection of their own, so that a gigabyte of data delays no
heartbeat and no entry. A snapshot is sent in chunks with checksums, with a window and a speed limit, and an interrupted
transfer resumes. The receiver writes a partial file and syncs it while more data arrives. At the end it compares the
checksum of the whole file with the sender's and makes the file durable under its final name. Only then do Raft and
storage install it, and only then is the end acknowledged.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import socket
import threading
import uuid
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from io import FileIO
from pathlib import Path
from typing import Any, Final

import google_crc32c

from quorate.consensus.log.segments import FILE_MODE
from quorate.consensus.members.membership import Member, Membership, json_object, membership_from_json, membership_json
from quorate.consensus.peers.connections import DialRefused
from quorate.consensus.peers.frames import (
    FrameDamaged,
    FrameDecoder,
    PeerMessage,
    SnapshotAck,
    SnapshotChunk,
    SnapshotEnd,
    SnapshotStart,
    encode,
)
from quorate.consensus.peers.handshake import SNAPSHOT, BadRequest, Hello
from quorate.consensus.raft import messages as raft
from quorate.node import logs
from quorate.node.buckets import Buckets
from quorate.node.disk.directories import sync_directory
from quorate.node.tls.failures import explain
from quorate.node.tls.policy import PeerRefused
from quorate.wire import system

log = logs.named("snapshot")

CHUNK_BYTES: Final = 512 * 1024
WINDOW_CHUNKS: Final = 16
BYTES_PER_SECOND_MAX: Final = 1024 * 1024 * 1024
SYNC_BYTES: Final = 8 * 1024 * 1024  # synced at a time, while more data arrives
STALL_TIMEOUT_S: Final = 30.0  # a transfer without progress is aborted after this time
PART_LIFETIME_S: Final = 3600.0  # older partial files are deleted
SUFFIX: Final = ".snap.db"

Dial = Callable[[str, Hello], socket.socket]
Install = Callable[[raft.InstallSnapshot, Membership], None]


@dataclass(slots=True)
class Snapshot:
    """A snapshot file of storage at one log index."""

    index: int
    term: int
    path: Path
    membership: Membership
    needed_at: float  # when it was made, or when its last transfer failed
    size: int
    name: str = field(default_factory=lambda: uuid.uuid4().hex)  # distinguishes snapshots of the same index
    is_wanted: bool = True  # a member still has to fetch this snapshot, so the log behind it is kept


@dataclass(frozen=True, slots=True)
class Described:
    """The sender's description of a snapshot."""

    index: int
    term: int
    size: int  # bytes
    name: str  # 32 hexadecimal digits
    membership: Membership

    def pack(self) -> bytes:
        fields = {
            "index": self.index,
            "term": self.term,
            "size": self.size,
            "image": self.name,
            "membership": membership_json(self.membership),
        }
        return json.dumps(fields).encode()

    @classmethod
    def unpack(cls, body: bytes) -> Described:
        """Parse the result of `pack`. ValueError for anything else, as index and name become part of a file name."""
        fields = json_object(body)
        index, term, size = (_count(fields.get(name)) for name in ("index", "term", "size"))
        name, membership = fields.get("image"), fields.get("membership")
        if not isinstance(name, str) or not isinstance(membership, dict):
            raise ValueError("the snapshot has no name or no membership")
        return cls(index, term, size, uuid.UUID(name).hex, membership_from_json(membership))


def _count(value: object) -> int:
    if type(value) is not int or not 0 <= value <= raft.INDEX_MAX:
        raise ValueError("the snapshot has no index, term or size")
    return value


def checksum_of(file: Any, size: int) -> int:
    """CRC-32C of the next `size` bytes of an open file. ValueError if the file is shorter."""
    crc = 0
    while size:
        block = file.read(min(size, CHUNK_BYTES))
        if not block:
            raise ValueError("the image became shorter")
        crc = google_crc32c.extend(crc, block)
        size -= len(block)
    return crc


def _sync(sync: Callable[[int], None], descriptor: int, part: Path) -> None:
    """Sync a file, and delete it if that fails.

    Its content is unknown after a failure, but a later sync could still report success.
    """
    try:
        sync(descriptor)
    except OSError:
        part.unlink(missing_ok=True)
        raise


class FrameSocket:
    """Sends and receives frames over a blocking socket."""

    def __init__(self, connection: socket.socket, cluster_id: int, own_id: int, peer_id: int) -> None:
        connection.settimeout(STALL_TIMEOUT_S)
        self._connection = connection
        self._cluster_id = cluster_id
        self._decoder = FrameDecoder(cluster_id, peer_id, own_id)
        self._arrived: list[PeerMessage] = []

    def send(self, message: PeerMessage) -> None:
        self._connection.sendall(encode(self._cluster_id, message))

    def receive(self) -> PeerMessage:
        """The next message. OSError if the connection is closed or silent."""
        while not self._arrived:
            data = self._connection.recv(CHUNK_BYTES)
            if not data:
                raise ConnectionResetError("the stream was cut")
            self._arrived = self._decoder.feed(data)
        return self._arrived.pop(0)


def send(dial: Dial, own_id: int, member: Member, snapshot: Snapshot, term: int) -> bool:
    """Send a snapshot to a member; True if the member has installed it. Blocks."""
    started = system.clock.monotonic()
    cluster_id = snapshot.membership.cluster_id
    try:
        with _connect(dial, member.peer_urls, Hello(SNAPSHOT, cluster_id, own_id, member.id)) as connection:
            _send_file(FrameSocket(connection, cluster_id, own_id, member.id), (own_id, member.id, term), snapshot)
    except (OSError, BadRequest, DialRefused, PeerRefused, FrameDamaged, ValueError) as error:
        log.warn("failed to send snapshot", to=f"{member.id:x}", index=snapshot.index, error=explain(error))
        return False
    took = f"{system.clock.monotonic() - started:.3f}s"
    log.info("sent snapshot", to=f"{member.id:x}", index=snapshot.index, bytes=snapshot.size, took=took)
    return True


def _connect(dial: Dial, urls: tuple[str, ...], hello: Hello) -> socket.socket:
    failure: Exception = OSError("the member has no urls")
    for url in urls:
        try:
            return dial(url, hello)
        except (OSError, ValueError, BadRequest, DialRefused, PeerRefused) as error:
            failure = error
    raise failure


def _send_file(frames: FrameSocket, way: tuple[int, int, int], snapshot: Snapshot) -> None:
    described = Described(snapshot.index, snapshot.term, snapshot.size, snapshot.name, snapshot.membership)
    frames.send(SnapshotStart(*way, described.pack()))
    position = acknowledged = _acknowledged(frames)
    started, begun_at = system.clock.monotonic(), position
    with snapshot.path.open("rb") as file:
        crc = checksum_of(file, position)
        while position < snapshot.size:
            data = file.read(CHUNK_BYTES)
            if not data:
                raise ValueError("the image became shorter")
            frames.send(SnapshotChunk(*way, position, google_crc32c.value(data), data))
            crc = google_crc32c.extend(crc, data)
            position += len(data)
            ahead = (position - begun_at) / BYTES_PER_SECOND_MAX - (system.clock.monotonic() - started)
            if ahead > 0:
                system.clock.sleep(ahead)
            while position - acknowledged > WINDOW_CHUNKS * CHUNK_BYTES:
                acknowledged = _acknowledged(frames)
    frames.send(SnapshotEnd(*way, crc))
    while _acknowledged(frames) < snapshot.size:
        pass


def _acknowledged(frames: FrameSocket) -> int:
    message = frames.receive()
    if not isinstance(message, SnapshotAck):
        raise ValueError("the receiver said something else")
    return message.offset


def received_path(directory: Path, index: int) -> Path:
    """The durable file of a snapshot that was received."""
    return directory / f"{index:016x}{SUFFIX}"


def delete_received(directory: Path, index: int) -> None:
    """Delete the received snapshots up to `index`."""
    for path in directory.glob(f"*{SUFFIX}"):
        with contextlib.suppress(ValueError):
            if int(path.name.removesuffix(SUFFIX), 16) <= index:
                path.unlink(missing_ok=True)


class SnapshotReceiver:
    """Receives one snapshot at a time into `directory`. `install` is called in the loop when the file is durable."""

    def __init__(self, loop: asyncio.AbstractEventLoop, directory: Path, install: Install) -> None:
        self.received = 0
        self.saves, self.syncs = Buckets(0.1, 2, 10), Buckets(0.001, 2, 14)  # seconds
        self._loop = loop
        self._directory = directory
        self._install_snapshot = install
        self._receiving = threading.Lock()
        self._closed = False
        for leftover in directory.glob("*.part"):
            if system.clock.time() - leftover.stat().st_mtime > PART_LIFETIME_S:
                leftover.unlink()

    def close(self) -> None:
        """Install nothing further. A thread ends at its next deadline."""
        self._closed = True

    def receive(self, connection: socket.socket, hello: Hello) -> None:
        """Receive a snapshot on an accepted connection. Returns when it is installed or has failed."""
        if not self._receiving.acquire(blocking=False):
            connection.close()
            return
        try:
            with connection:
                frames = FrameSocket(connection, hello.cluster_id, hello.to_id, hello.from_id)
                self._receive_file(frames, hello)
        except (OSError, FrameDamaged, ValueError) as error:
            log.warn("failed to receive snapshot", sender=f"{hello.from_id:x}", error=str(error))
        finally:
            self._receiving.release()

    def _receive_file(self, frames: FrameSocket, hello: Hello) -> None:
        meta = frames.receive()
        if not isinstance(meta, SnapshotStart):
            raise ValueError("the stream does not begin with what it holds")
        described = Described.unpack(meta.body)
        index, size, membership = described.index, described.size, described.membership
        if membership.cluster_id != hello.cluster_id:
            raise ValueError("it is of another cluster")
        part = self._directory / f"{index:016x}-{described.name}.part"
        for other in self._directory.glob("*.part"):
            if other != part:
                other.unlink()
        way = (hello.to_id, hello.from_id, meta.term)
        began = system.clock.monotonic()
        descriptor = os.open(part, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, FILE_MODE)
        with os.fdopen(descriptor, "r+b", buffering=0) as file, system.thread_pool(1, "snapshot-sync") as disk:
            self._receive_chunks(frames, file, size, way, part, disk)
            sync_began = system.clock.monotonic()
            _sync(os.fsync, file.fileno(), part)
            self.syncs.add(system.clock.monotonic() - sync_began)
        part.rename(received_path(self._directory, index))
        sync_directory(self._directory)
        self.saves.add(system.clock.monotonic() - began)
        snapshot = raft.SnapshotMeta(index, described.term, membership.conf)
        message = raft.InstallSnapshot(hello.from_id, hello.to_id, meta.term, snapshot)
        done: Future[None] = Future()
        self._loop.call_soon_threadsafe(self._install, message, membership, done)
        done.result(STALL_TIMEOUT_S)
        self.received += 1
        log.info("received and saved snapshot", sender=f"{hello.from_id:x}", index=index, bytes=size)
        frames.send(SnapshotAck(*way, size))

    def _receive_chunks(
        self,
        frames: FrameSocket,
        file: FileIO,
        size: int,
        way: tuple[int, int, int],
        part: Path,
        disk: ThreadPoolExecutor,
    ) -> None:
        position = min(os.fstat(file.fileno()).st_size, size)
        crc = checksum_of(file, position)
        frames.send(SnapshotAck(*way, position))
        synced, syncing = position, None
        while position < size:
            chunk = frames.receive()
            if not isinstance(chunk, SnapshotChunk) or chunk.offset != position:
                raise ValueError("a chunk is missing")
            data = memoryview(chunk.data)
            crc = google_crc32c.extend(crc, chunk.data)
            while data:
                data = data[file.write(data) :]
            position += len(chunk.data)
            if position < size:
                frames.send(SnapshotAck(*way, position))
            if position - synced >= SYNC_BYTES and (syncing is None or syncing.done()):
                synced, syncing = position, disk.submit(_sync, os.fdatasync, file.fileno(), part)
        end = frames.receive()
        if not isinstance(end, SnapshotEnd) or end.crc != crc or position != size:
            part.unlink()
            raise ValueError("the snapshot is not what was sent")

    def _install(self, message: raft.InstallSnapshot, membership: Membership, done: Future[None]) -> None:
        if not self._closed:
            self._install_snapshot(message, membership)
            done.set_result(None)
