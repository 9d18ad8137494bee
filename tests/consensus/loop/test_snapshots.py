"""Snapshots for other members: their lifetime, the log behind them, and their reception."""

import asyncio
import errno
import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import google_crc32c
import pytest

from harness.deadlines import until
from harness.fakes.neighbours import NoNetwork
from quorate.consensus.loop.driver import Driver
from quorate.consensus.loop.replica import Replica, Times
from quorate.consensus.loop.snapshots import PIN_PATIENCE_S, RETRY_S, SNAPSHOT_LIFETIME_S, Pin, SnapshotSender
from quorate.consensus.loop.storage_stream import StreamState
from quorate.consensus.members.membership import KnownMembers, Member, Membership
from quorate.consensus.peers import snapshot_transfer
from quorate.consensus.peers.frames import PeerMessage, SnapshotAck, SnapshotChunk, SnapshotEnd, SnapshotStart
from quorate.consensus.peers.handshake import SNAPSHOT, Hello
from quorate.consensus.peers.snapshot_transfer import (
    Described,
    Snapshot,
    SnapshotReceiver,
    delete_received,
    received_path,
)
from quorate.consensus.raft.messages import ConfState
from quorate.consensus.raft.progress import Progress
from tests.consensus.local_member import member, propose_addition


def image_of(driver: Driver, path: Path) -> Snapshot:
    path.write_bytes(b"image")
    return Snapshot(1, 1, path, driver.membership, 0.0, 5)


def sender_of(core: Any, directory: Path, stream: Any = None) -> SnapshotSender:
    """The sender of member 9 to member 5, without a driver. Its timers never fire."""
    membership = Membership(7, 0, ConfState((9, 5)), {})
    replica = Replica(9, 1, 0, core, KnownMembers(membership), NoNetwork(), Times(0.1, 1.0), lambda: None)
    loop: Any = SimpleNamespace(call_later=lambda *_call: None)
    return SnapshotSender(loop, replica, stream, lambda _index: membership, directory)


def test_only_received_snapshots_up_to_the_applied_index_are_deleted(tmp_path: Path) -> None:
    made = tmp_path / f"{1:016x}.image.db"
    for path in (made, received_path(tmp_path, 9), received_path(tmp_path, 10)):
        path.touch()
    delete_received(tmp_path, 9)
    assert {made, received_path(tmp_path, 10)} == set(tmp_path.iterdir())


async def test_a_new_snapshot_at_the_same_index_is_kept_when_the_old_one_goes(tmp_path, monkeypatch):
    async with member(tmp_path) as driver:
        snapshots = driver.snapshots
        await until(lambda: driver.seen_index >= 1)
        path = tmp_path / f"{1:016x}.image.db"
        snapshots._snapshot = image_of(driver, path)
        with monkeypatch.context() as patch:
            patch.setattr(snapshots, "_stream", SimpleNamespace(incarnation=7))
            snapshots._requested_of = 7  # storage writes another snapshot under the same name
            snapshots.tick(1e9)
        snapshots.on_snapshot_ready(1, 1, str(path))
        assert path.read_bytes() == b"image"
        path.unlink()
        snapshots.on_snapshot_ready(1, 1, str(path))  # the file no longer exists: the snapshot is requested again
        assert not driver.failure.done()


async def test_an_old_snapshot_is_dropped_if_storage_ends_before_the_next_one(tmp_path: Path) -> None:
    """Otherwise the old snapshot and the log behind it would be kept for ever."""
    async with member(tmp_path) as driver:
        snapshots = driver.snapshots
        path = tmp_path / f"{1:016x}.image.db"
        snapshots._snapshot = image_of(driver, path)
        snapshots._requested_of = 7  # the name now belongs to another snapshot
        snapshots.tick(1e9)
        assert not path.exists()
        assert snapshots.held_index() is None


async def test_a_snapshot_requested_before_storage_connects_is_requested_again(tmp_path, monkeypatch):
    async with member(tmp_path) as driver:
        snapshots = driver.snapshots
        later: list[tuple[object, ...]] = []
        with monkeypatch.context() as patch:
            patch.setattr(asyncio.get_running_loop(), "call_later", lambda *call: later.append(call))
            snapshots.send(5)
        assert [(RETRY_S, snapshots._report, 5, False, 0)] == later


@pytest.mark.parametrize("is_first_request", [True, False])
async def test_a_request_in_the_middle_of_a_restart_of_storage_is_not_lost(tmp_path, monkeypatch, is_first_request):
    """The channel knows the new storage after its first greeting, and drops what is sent until the second."""
    async with member(tmp_path) as driver:
        snapshots, channel = driver.snapshots, driver.stream.channel
        received = []
        monkeypatch.setattr(channel, "send", lambda kind: received.append(channel.opened and channel.peer_incarnation))
        driver.stream.state, channel.opened = StreamState.OPEN, True
        channel.peer_incarnation = 7
        if not is_first_request:
            snapshots.send(5)
        channel.opened, channel.peer_incarnation = False, 9
        snapshots.send(5) if is_first_request else snapshots.tick(0.0)
        channel.opened = True
        snapshots.send(5)  # Raft's next attempt
        assert 9 in received


async def test_a_snapshot_older_than_the_members_log_is_not_sent_again(tmp_path, monkeypatch):
    """The member would reject it and request it again, for as long as the snapshot exists."""
    async with member(tmp_path) as driver:
        snapshots = driver.snapshots
        snapshots._snapshot = Snapshot(6, 1, tmp_path / "6.image.db", driver.membership, time.monotonic(), 5)
        sent: list[int] = []
        asked: list[bool] = []
        monkeypatch.setattr(snapshots, "_start_streams", lambda image: sent.append(image.index))
        monkeypatch.setattr(driver.stream, "request_snapshot", lambda: asked.append(True) or True)
        snapshots.send(5, 6)
        assert ([6], []) == (sent, asked)
        snapshots.send(5, 7)
        assert ([6], [True]) == (sent, asked)


def test_the_log_behind_a_snapshot_is_kept_until_the_member_has_caught_up(tmp_path: Path) -> None:
    follower = Progress(1)
    core = SimpleNamespace(
        progress=lambda: {5: follower}, last_index=20, first_index=1, term=1, term_at=lambda _index: 1, role=None
    )
    core.report_snapshot = lambda *_report: None
    stream = SimpleNamespace(request_snapshot=lambda: True, incarnation=1, durable_index=6)
    snapshots = sender_of(core, tmp_path, stream)
    held = [snapshots.held_index()]
    snapshots.send(5)
    held.append(snapshots.held_index())
    path = tmp_path / "8.image.db"
    path.write_bytes(b"image")
    snapshots.on_snapshot_ready(8, 1, str(path))
    held.append(snapshots.held_index())
    snapshots._finished(5, 8, True)
    held.append(snapshots.held_index())
    later = time.monotonic() + SNAPSHOT_LIFETIME_S + 1.0
    for follower.match_index in (12, 20):
        snapshots.tick(later)
        held.append(snapshots.held_index())
    assert [None, 6, 8, 8, 12, None] == held
    assert not path.exists()


async def test_a_voter_needed_for_its_own_addition_gets_a_snapshot(tmp_path: Path) -> None:
    async with member(tmp_path) as driver:
        newcomer = Member(5, ("http://localhost:1",))
        await propose_addition(driver, newcomer)
        assert 5 not in driver.membership.members  # without this member, nothing can be committed
        snapshots = driver.snapshots
        snapshots._targets.add(5)
        snapshots._start_streams(image_of(driver, tmp_path / "image"))
        assert [receiver for receiver, _ in driver.network.transfers] == [newcomer]


async def test_sending_a_snapshot_to_an_unknown_member_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with member(tmp_path) as driver:
        snapshots = driver.snapshots
        later: list[tuple[object, ...]] = []
        with monkeypatch.context() as patch:
            patch.setattr(asyncio.get_running_loop(), "call_later", lambda *call: later.append(call))
            snapshots._targets.add(5)
            snapshots._start_streams(image_of(driver, tmp_path / "image"))
        assert [(RETRY_S, snapshots._report, 5, False, 0)] == later


def frames_of(first: bytes, second: bytes, membership: Membership) -> Iterator[PeerMessage]:
    """The stream of a snapshot of two chunks."""
    yield SnapshotStart(2, 1, 1, Described(7, 1, len(first) + len(second), "0" * 32, membership).pack())
    yield SnapshotChunk(2, 1, 1, 0, google_crc32c.value(first), first)
    yield SnapshotChunk(2, 1, 1, len(first), google_crc32c.value(second), second)
    yield SnapshotEnd(2, 1, 1, google_crc32c.value(first + second))


@pytest.mark.parametrize("name", ["fdatasync", "fsync"])
async def test_a_snapshot_with_a_failed_disk_write_is_not_installed(tmp_path, monkeypatch, name):
    """The kernel reports a failed write only once. The last sync of the file succeeds all the same."""
    async with member(tmp_path) as driver:
        directory = tmp_path / "images"
        directory.mkdir()
        snapshots = SnapshotReceiver(asyncio.get_running_loop(), directory, driver.install_snapshot)
        sent: list[PeerMessage] = []
        stream = SimpleNamespace(
            send=sent.append, receive=frames_of(b"a" * 100, b"b" * 100, driver.membership).__next__
        )
        hello = Hello(SNAPSHOT, driver.membership.cluster_id, 2, 1)
        failures = [OSError(errno.EIO, "Input/output error")]
        real: Callable[[int], None] = getattr(os, name)

        def sync(descriptor: int) -> None:
            if failures and Path(f"/proc/self/fd/{descriptor}").readlink().suffix == ".part":
                raise failures.pop()
            real(descriptor)

        with monkeypatch.context() as patch:
            patch.setattr(snapshot_transfer, "SYNC_BYTES", 50)
            patch.setattr(os, name, sync)
            with pytest.raises(OSError, match=r"No such file|Input/output"):
                await asyncio.to_thread(snapshots._receive_file, stream, hello)
        assert not failures
        assert not list(directory.iterdir())
        assert all(isinstance(message, SnapshotAck) and message.offset < 200 for message in sent)


def pinned(directory: Path, progress: dict[int, Progress], indexes: dict[int, int]) -> SnapshotSender:
    """A sender with pins at `indexes` since the time 0, in a log that ends at 30."""
    sender = sender_of(SimpleNamespace(progress=lambda: progress), directory)
    sender._pins = {member_id: Pin(index, 30, PIN_PATIENCE_S) for member_id, index in indexes.items()}
    return sender


def test_a_pin_follows_its_member_and_ends_when_it_has_caught_up(tmp_path: Path) -> None:
    follower = Progress(1)
    sender = pinned(tmp_path, {5: follower}, {5: 10})
    held = []
    for follower.match_index in (0, 10, 20, 29, 30):
        sender.tick(1.0)
        held.append(sender.held_index())
    assert [10, 10, 20, 29, None] == held


def test_the_pin_of_a_member_without_progress_is_dropped(tmp_path: Path) -> None:
    follower = Progress(1)
    sender = pinned(tmp_path, {5: follower}, {5: 10})
    sender.tick(PIN_PATIENCE_S)
    follower.match_index = 20
    sender.tick(PIN_PATIENCE_S)
    sender.tick(2 * PIN_PATIENCE_S)
    assert sender.held_index() == 20
    sender.tick(2 * PIN_PATIENCE_S + 0.1)
    assert sender.held_index() is None


def test_pins_end_with_their_members_and_with_the_leadership(tmp_path: Path) -> None:
    progress = {6: Progress(1)}
    sender = pinned(tmp_path, progress, {5: 10, 6: 12})
    sender.tick(1.0)
    assert sender.held_index() == 12
    progress.clear()
    sender.tick(1.0)
    assert sender.held_index() is None
