"""Provides snapshots of storage to members whose next entry is gone from the log.

A pin keeps the log after a snapshot until the member that received the snapshot has caught up. Under steady writes the
log could otherwise be cut beyond the snapshot while the member installs it or reads the entries after it. The member
would then need another snapshot, and so on. `retention` limits the bytes kept for pins; this module limits the time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from quorate.consensus.loop.replica import Replica
from quorate.consensus.loop.storage_stream import StorageStream
from quorate.consensus.members.membership import Membership
from quorate.consensus.peers.snapshot_transfer import Snapshot
from quorate.consensus.raft.messages import Role
from quorate.wire import system

RETRY_S: Final = 1.0  # before a retry
SNAPSHOT_LIFETIME_S: Final = 20.0  # a snapshot is kept this long for other members and for resumed transfers
OUTGOING: Final = "*.image.db"  # made by storage for other members
PIN_PATIENCE_S: Final = 30.0  # a pin ends after this time without progress


@dataclass(slots=True)
class Pin:
    """A member between its snapshot and the end of the log."""

    index: int  # the log after this index is needed; advances with the member
    goal_index: int  # end of the log when the snapshot had arrived; from there on the member is an ordinary follower
    until: float


class SnapshotSender:
    """Requests snapshots from storage, has them sent to members, and knows how much of the log these members need."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        replica: Replica,
        stream: StorageStream,
        membership_at: Callable[[int], Membership | None],
        directory: Path,
    ) -> None:
        self.sent = self.send_failures = 0
        self._loop = loop
        self._replica = replica
        self._stream = stream
        self._membership_at = membership_at
        self._snapshot: Snapshot | None = None
        self._targets: set[int] = set()  # members that wait for a snapshot
        self._streaming: dict[int, int] = {}  # by member: index of the snapshot being sent
        self._known: frozenset[int] = frozenset()  # ids of the known members
        self._requested_of = 0  # incarnation of the storage process that was asked for a snapshot; 0: none
        self._requested_index = 0  # lowest possible index of that snapshot
        self._pins: dict[int, Pin] = {}  # by member
        self._closed = False
        for snapshot in directory.glob(OUTGOING):  # left by an earlier run; nothing refers to them
            snapshot.unlink(missing_ok=True)

    def send(self, member_id: int, index: int = 0) -> None:
        """Send a snapshot to a member. The snapshot must not be older than `index`."""
        if member_id in self._streaming:
            return  # a transfer is in progress; if its snapshot is too old, the member asks again
        level = self._replica.network.level_of(member_id)
        if level is not None and level < self._replica.membership.level.number:  # it could not use the snapshot
            self._fail_later(member_id)
            return
        self._targets.add(member_id)
        snapshot = self._fresh_snapshot()
        if snapshot is not None and snapshot.index >= index:
            self._start_streams(snapshot)
        else:
            self._request()

    def on_snapshot_ready(self, index: int, term: int, path: str) -> None:
        """Storage finished a snapshot."""
        self._requested_of = 0
        membership = self._membership_at(index)
        if membership is None:
            Path(path).unlink(missing_ok=True)
            self._try_later()
            return
        snapshot = Path(path)
        if (
            self._snapshot is not None and self._snapshot.path != snapshot
        ):  # the new snapshot replaces one of another index
            self._drop_snapshot()
        try:
            size = snapshot.stat().st_size
        except FileNotFoundError:
            self._request()
            return
        known_term = self._replica.core.term_at(index)
        self._snapshot = Snapshot(index, known_term or term, snapshot, membership, system.clock.monotonic(), size)
        self._start_streams(self._snapshot)

    def held_index(self) -> int | None:
        """The log after this index is still needed by members that receive a snapshot, or will soon; None if by
        none.
        """
        needed = [*self._streaming.values(), *(pin.index for pin in self._pins.values())]
        if self._snapshot is not None and self._snapshot.is_wanted:
            needed.append(self._snapshot.index)
        if self._is_requested():
            needed.append(self._requested_index)
        return min(needed, default=None)

    def tick(self, now: float) -> None:
        """Repeat a request that a restarted storage has lost, and delete expired snapshots."""
        if self._targets and self._requested_of not in (0, self._stream.incarnation):
            self._request()
        snapshot = self._snapshot
        is_idle = not self._streaming and not self._is_requested()  # a requested snapshot may get the same file name
        if snapshot is not None and is_idle and now - snapshot.needed_at > SNAPSHOT_LIFETIME_S:
            self._drop_snapshot()
        self._drop_pins(now)
        self._expect_newcomers()

    def close(self) -> None:
        """Stop acting on results of transfers. The threads end at their next deadline."""
        self._closed = True
        self._drop_snapshot()

    def _drop_pins(self, now: float) -> None:
        """Drop pins of members that caught up, made no progress for long, or left. On a follower, drop all."""
        progress = self._replica.core.progress()
        for member_id, pin in list(self._pins.items()):
            match_index = progress[member_id].match_index if member_id in progress else pin.goal_index
            if match_index > pin.index:
                pin.index, pin.until = match_index, now + PIN_PATIENCE_S
            if match_index >= pin.goal_index or now > pin.until:
                del self._pins[member_id]

    def _expect_newcomers(self) -> None:
        """Prepare a snapshot for members that were just added, if the log no longer has its first entries."""
        core, members = self._replica.core, self._replica.membership.members
        if members.keys() == self._known:
            return
        has_newcomers = bool(self._known and members.keys() - self._known)
        self._known = frozenset(members)
        if has_newcomers and core.role is Role.LEADER and core.first_index > 1 and self._fresh_snapshot() is None:
            self._request()

    def _fresh_snapshot(self) -> Snapshot | None:
        snapshot = self._snapshot
        if snapshot is None or system.clock.monotonic() - snapshot.needed_at > SNAPSHOT_LIFETIME_S:
            return None
        return snapshot if snapshot.index >= self._replica.core.first_index - 1 else None

    def _is_requested(self) -> bool:
        return self._requested_of != 0 and self._requested_of == self._stream.incarnation

    def _request(self) -> None:
        if self._is_requested():
            return
        stream = self._stream
        if stream.request_snapshot():
            self._replica.schedule()
            self._requested_of, self._requested_index = stream.incarnation, stream.durable_index
        else:
            self._try_later()

    def _try_later(self) -> None:
        targets, self._targets = self._targets, set()
        for member_id in targets:
            self._fail_later(member_id)

    def _drop_snapshot(self) -> None:
        if self._snapshot is not None:
            self._snapshot.path.unlink(missing_ok=True)
            self._snapshot = None

    def _start_streams(self, snapshot: Snapshot) -> None:
        targets, self._targets = self._targets, set()
        for member_id in sorted(targets - self._streaming.keys()):
            member = self._replica.members.member(member_id)
            if member is None:
                self._fail_later(member_id)
                continue
            self._streaming[member_id] = snapshot.index
            on_end = partial(self._finished, member_id, snapshot.index)
            self._replica.network.send_snapshot(member, snapshot, self._replica.core.term, on_end)

    def _fail_later(self, member_id: int, index: int = 0) -> None:
        self._loop.call_later(RETRY_S, self._report, member_id, False, index)

    def _report(self, member_id: int, ok: bool, index: int) -> None:
        if not self._closed:
            self._replica.core.report_snapshot(member_id, ok, index)
            self._replica.schedule()

    def _finished(self, member_id: int, index: int, ok: bool) -> None:
        self._streaming.pop(member_id, None)
        now = system.clock.monotonic()
        snapshot = self._snapshot if self._snapshot is not None and self._snapshot.index == index else None
        if ok:
            self.sent += 1
            if snapshot is not None:
                snapshot.is_wanted = False
            self._pins[member_id] = Pin(index, self._replica.core.last_index, now + PIN_PATIENCE_S)
            self._report(member_id, ok, index)
        else:
            self.send_failures += 1
            if snapshot is not None:
                snapshot.needed_at, snapshot.is_wanted = now, True  # the next transfer resumes where this one failed
            self._fail_later(member_id, index)
