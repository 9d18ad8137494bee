"""Sends images of storage to members whose next entry is gone from the log, and receives them.

Both sides run in threads with blocking sockets, on a connection of their own, so that a gigabyte of data delays no
heartbeat and no entry. An image is sent in chunks with checksums, with a window and a speed limit, and an interrupted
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

from quorate.consensus.cluster.pins import Pins
from quorate.consensus.log.segments import FILE_MODE
from quorate.consensus.loop.driver import Driver
from quorate.consensus.members.membership import Membership, json_object, membership_from_json, membership_json
from quorate.consensus.peers.connections import Refused
from quorate.consensus.peers.frames import (
    Decoder,
    FrameDamaged,
    PeerMessage,
    SnapshotAck,
    SnapshotChunk,
    SnapshotEnd,
    SnapshotMeta,
    encode,
)
from quorate.consensus.peers.handshake import SNAPSHOT, BadRequest, Hello
from quorate.consensus.peers.transport import PeerSettings
from quorate.consensus.raft import messages as raft
from quorate.consensus.raft.messages import Role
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
RETRY_S: Final = 1.0  # before a retry
IMAGE_LIFETIME_S: Final = 20.0  # an image is kept this long for other members and for resumed transfers
PART_LIFETIME_S: Final = 3600.0  # older partial files are deleted
SUFFIX: Final = ".snap.db"
IMAGES: Final = "*.image.db"  # made by storage for other members


@dataclass(slots=True)
class Image:
    """An image file of storage at one log index."""

    index: int
    term: int
    path: Path
    membership: Membership
    needed_at: float  # when it was made, or when its last transfer failed
    size: int
    name: str = field(default_factory=lambda: uuid.uuid4().hex)  # distinguishes images of the same index
    is_wanted: bool = True  # a member still has to fetch this image, so the log behind it is kept


@dataclass(frozen=True, slots=True)
class Described:
    """The sender's description of an image."""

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
        self._decoder = Decoder(cluster_id, peer_id, own_id)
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


class Snapshots:
    """Sends images to other members, and receives images for this one."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, driver: Driver, settings: PeerSettings, directory: Path
    ) -> None:
        self.sent = self.send_failures = self.received = 0
        self.saves, self.syncs = Buckets(0.1, 2, 10), Buckets(0.001, 2, 14)  # seconds
        self._loop = loop
        self._driver = driver
        self._settings = settings
        self._directory = directory
        self._image: Image | None = None
        self._targets: set[int] = set()  # members that wait for an image
        self._streaming: dict[int, int] = {}  # by member: index of the image being sent
        self._known: frozenset[int] = frozenset()  # ids of the known members
        self._asked_of = 0  # incarnation of the storage process that was asked for an image; 0: none
        self._asked_index = 0  # lowest possible index of that image
        self._pins = Pins()
        self._receiving = threading.Lock()
        self._closed = False
        for leftover in directory.glob("*.part"):
            if system.clock.time() - leftover.stat().st_mtime > PART_LIFETIME_S:
                leftover.unlink()
        for image in directory.glob(IMAGES):  # left by an earlier run; nothing refers to them
            image.unlink(missing_ok=True)

    # --- the driver's side ---

    def send(self, number: int, index: int = 0) -> None:
        """Send a snapshot to a member. The snapshot must not be older than `index`."""
        if number in self._streaming:
            return  # a transfer is in progress; if its image is too old, the member asks again
        level = self._driver.network.level_of(number)
        if level is not None and level < self._driver.membership.level.number:  # it could not use the image
            self._loop.call_later(RETRY_S, self._report, number, False, 0)
            return
        self._targets.add(number)
        image = self._fresh_image()
        if image is not None and image.index >= index:
            self._start_streams(image)
        else:
            self._ask()

    def image_taken(self, index: int, term: int, path: str) -> None:
        """Storage finished an image."""
        self._asked_of = 0
        driver = self._driver
        membership = driver.membership_at(index)
        if membership is None:
            Path(path).unlink(missing_ok=True)
            self._try_later()
            return
        image = Path(path)
        if self._image is not None and self._image.path != image:  # the new image replaces one of another index
            self._drop_image()
        try:
            size = image.stat().st_size
        except FileNotFoundError:
            self._ask()
            return
        known_term = driver.core.term_at(index)
        self._image = Image(index, known_term or term, image, membership, system.clock.monotonic(), size)
        self._start_streams(self._image)

    def install_path(self, index: int) -> str | None:
        """The durable file of the snapshot at `index`; None if it does not exist."""
        path = self._directory / f"{index:016x}{SUFFIX}"
        return str(path) if path.exists() else None

    def installed(self, index: int) -> None:
        """Storage has applied everything up to `index`: delete older snapshots, except the one being sent to others."""
        served = self._image.path if self._image is not None else None
        for path in self._directory.glob(f"*{SUFFIX}"):
            with contextlib.suppress(ValueError):
                if path != served and int(path.name.removesuffix(SUFFIX), 16) <= index:
                    path.unlink(missing_ok=True)

    def held_index(self) -> int | None:
        """The log after this index is still needed by members that receive an image, or will soon; None if by none."""
        needed = [*self._streaming.values()]
        if self._image is not None and self._image.is_wanted:
            needed.append(self._image.index)
        if self._is_asked():
            needed.append(self._asked_index)
        if (pinned := self._pins.lowest()) is not None:
            needed.append(pinned)
        return min(needed, default=None)

    def tick(self, now: float) -> None:
        """Repeat a request that a restarted storage has lost, and delete expired images."""
        if self._targets and self._asked_of not in (0, self._driver.stream.incarnation):
            self._ask()
        image = self._image
        is_idle = not self._streaming and not self._is_asked()  # a requested image may get the same file name
        if image is not None and is_idle and now - image.needed_at > IMAGE_LIFETIME_S:
            self._drop_image()
        self._pins.drop_finished(now, self._driver.core.progress())
        self._expect_newcomers()

    def close(self) -> None:
        """Stop acting on results of transfers. The threads end at their next deadline."""
        self._closed = True
        self._drop_image()

    def _expect_newcomers(self) -> None:
        """Prepare an image for members that were just added, if the log no longer has its first entries."""
        core, members = self._driver.core, self._driver.membership.members
        if members.keys() == self._known:
            return
        has_newcomers = bool(self._known and members.keys() - self._known)
        self._known = frozenset(members)
        if has_newcomers and core.role is Role.LEADER and core.first_index > 1 and self._fresh_image() is None:
            self._ask()

    def _fresh_image(self) -> Image | None:
        image = self._image
        if image is None or system.clock.monotonic() - image.needed_at > IMAGE_LIFETIME_S:
            return None
        return image if image.index >= self._driver.core.first_index - 1 else None

    def _is_asked(self) -> bool:
        return self._asked_of != 0 and self._asked_of == self._driver.stream.incarnation

    def _ask(self) -> None:
        if self._is_asked():
            return
        stream = self._driver.stream
        if stream.take_image():
            self._driver.schedule()
            self._asked_of, self._asked_index = stream.incarnation, stream.durable_index
        else:
            self._try_later()

    def _try_later(self) -> None:
        targets, self._targets = self._targets, set()
        for number in targets:
            self._loop.call_later(RETRY_S, self._report, number, False, 0)

    def _drop_image(self) -> None:
        if self._image is not None:
            self._image.path.unlink(missing_ok=True)
            self._image = None

    def _start_streams(self, image: Image) -> None:
        targets, self._targets = self._targets, set()
        for number in targets - self._streaming.keys():
            member = self._driver.member(number)
            if member is None:
                self._loop.call_later(RETRY_S, self._report, number, False, 0)
                continue
            self._streaming[number] = image.index
            arguments = (number, member.peer_urls, image, self._driver.core.term)
            system.threads.Thread(target=self._stream, args=arguments, name="snapshot-send", daemon=True).start()

    def _report(self, number: int, ok: bool, index: int) -> None:
        if not self._closed:
            self._driver.core.report_snapshot(number, ok, index)
            self._driver.schedule()

    def _finished(self, number: int, ok: bool, index: int) -> None:
        self._streaming.pop(number, None)
        now = system.clock.monotonic()
        image = self._image if self._image is not None and self._image.index == index else None
        if ok:
            self.sent += 1
            if image is not None:
                image.is_wanted = False
            self._pins.add(number, index, self._driver.core.last_index, now)
            self._report(number, ok, index)
        else:
            self.send_failures += 1
            if image is not None:
                image.needed_at, image.is_wanted = now, True  # the next transfer resumes where this one failed
            self._loop.call_later(RETRY_S, self._report, number, ok, index)

    # --- sending, in a thread ---

    def _stream(self, number: int, urls: tuple[str, ...], image: Image, term: int) -> None:
        started = system.clock.monotonic()
        ok = False
        try:
            connection = self._dial(number, urls)
            with connection:
                frames = FrameSocket(connection, image.membership.cluster_id, self._settings.member_id, number)
                self._send_image(frames, number, image, term)
            ok = True
            took = f"{system.clock.monotonic() - started:.3f}s"
            log.info("sent snapshot", to=f"{number:x}", index=image.index, bytes=image.size, took=took)
        except (OSError, BadRequest, Refused, PeerRefused, FrameDamaged, ValueError) as error:
            log.warn("failed to send snapshot", to=f"{number:x}", index=image.index, error=explain(error))
        with contextlib.suppress(RuntimeError):  # the loop has stopped meanwhile
            self._loop.call_soon_threadsafe(self._finished, number, ok, image.index)

    def _dial(self, number: int, urls: tuple[str, ...]) -> socket.socket:
        settings = self._settings
        hello = Hello(SNAPSHOT, self._driver.membership.cluster_id, settings.member_id, number)
        failure: Exception = OSError("the member has no urls")
        for url in urls:
            try:
                return settings.dial(url, hello)
            except (OSError, ValueError, BadRequest, Refused, PeerRefused) as error:
                failure = error
        raise failure

    def _send_image(self, frames: FrameSocket, number: int, image: Image, term: int) -> None:
        way = (self._settings.member_id, number, term)
        described = Described(image.index, image.term, image.size, image.name, image.membership)
        frames.send(SnapshotMeta(*way, described.pack()))
        position = acknowledged = self._acknowledged(frames)
        started, begun_at = system.clock.monotonic(), position
        with image.path.open("rb") as file:
            crc = checksum_of(file, position)
            while position < image.size:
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
                    acknowledged = self._acknowledged(frames)
        frames.send(SnapshotEnd(*way, crc))
        while self._acknowledged(frames) < image.size:
            pass

    @staticmethod
    def _acknowledged(frames: FrameSocket) -> int:
        message = frames.receive()
        if not isinstance(message, SnapshotAck):
            raise ValueError("the receiver said something else")
        return message.offset

    # --- receiving, in a thread ---

    def receive(self, connection: socket.socket, hello: Hello) -> None:
        """Receive a snapshot on an accepted connection. Returns when it is installed or has failed."""
        if not self._receiving.acquire(blocking=False):
            connection.close()
            return
        try:
            with connection:
                frames = FrameSocket(connection, hello.cluster_id, hello.to_id, hello.from_id)
                self._receive_image(frames, hello)
        except (OSError, FrameDamaged, ValueError) as error:
            log.warn("failed to receive snapshot", sender=f"{hello.from_id:x}", error=str(error))
        finally:
            self._receiving.release()

    def _receive_image(self, frames: FrameSocket, hello: Hello) -> None:
        meta = frames.receive()
        if not isinstance(meta, SnapshotMeta):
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
        whole = self._directory / f"{index:016x}{SUFFIX}"
        part.rename(whole)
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
            self._driver.install_snapshot(message, membership)
            self._driver.turn()
            done.set_result(None)
