"""Provides images of storage to members whose next entry is gone from the log.

A pin keeps the log after an image until the member that received the image has caught up. Under steady writes the log
could otherwise be cut beyond the image while the member installs it or reads the entries after it. The member would
then need another image, and so on. `retention` limits the bytes kept for pins; this module limits the time.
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
IMAGE_LIFETIME_S: Final = 20.0  # an image is kept this long for other members and for resumed transfers
IMAGES: Final = "*.image.db"  # made by storage for other members
PIN_PATIENCE_S: Final = 30.0  # a pin ends after this time without progress


@dataclass(slots=True)
class Pin:
    """A member between its image and the end of the log."""

    index: int  # the log after this index is needed; advances with the member
    goal_index: int  # end of the log when the image had arrived; from there on the member is an ordinary follower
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
        self._image: Snapshot | None = None
        self._targets: set[int] = set()  # members that wait for an image
        self._streaming: dict[int, int] = {}  # by member: index of the image being sent
        self._known: frozenset[int] = frozenset()  # ids of the known members
        self._asked_of = 0  # incarnation of the storage process that was asked for an image; 0: none
        self._asked_index = 0  # lowest possible index of that image
        self._pins: dict[int, Pin] = {}  # by member
        self._closed = False
        for image in directory.glob(IMAGES):  # left by an earlier run; nothing refers to them
            image.unlink(missing_ok=True)

    def send(self, number: int, index: int = 0) -> None:
        """Send a snapshot to a member. The snapshot must not be older than `index`."""
        if number in self._streaming:
            return  # a transfer is in progress; if its image is too old, the member asks again
        level = self._replica.network.level_of(number)
        if level is not None and level < self._replica.membership.level.number:  # it could not use the image
            self._fail_later(number)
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
        membership = self._membership_at(index)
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
        known_term = self._replica.core.term_at(index)
        self._image = Snapshot(index, known_term or term, image, membership, system.clock.monotonic(), size)
        self._start_streams(self._image)

    def held_index(self) -> int | None:
        """The log after this index is still needed by members that receive an image, or will soon; None if by none."""
        needed = [*self._streaming.values(), *(pin.index for pin in self._pins.values())]
        if self._image is not None and self._image.is_wanted:
            needed.append(self._image.index)
        if self._is_asked():
            needed.append(self._asked_index)
        return min(needed, default=None)

    def tick(self, now: float) -> None:
        """Repeat a request that a restarted storage has lost, and delete expired images."""
        if self._targets and self._asked_of not in (0, self._stream.incarnation):
            self._ask()
        image = self._image
        is_idle = not self._streaming and not self._is_asked()  # a requested image may get the same file name
        if image is not None and is_idle and now - image.needed_at > IMAGE_LIFETIME_S:
            self._drop_image()
        self._drop_pins(now)
        self._expect_newcomers()

    def close(self) -> None:
        """Stop acting on results of transfers. The threads end at their next deadline."""
        self._closed = True
        self._drop_image()

    def _drop_pins(self, now: float) -> None:
        """Drop pins of members that caught up, made no progress for long, or left. On a follower, drop all."""
        progress = self._replica.core.progress()
        for number, pin in list(self._pins.items()):
            match_index = progress[number].match_index if number in progress else pin.goal_index
            if match_index > pin.index:
                pin.index, pin.until = match_index, now + PIN_PATIENCE_S
            if match_index >= pin.goal_index or now > pin.until:
                del self._pins[number]

    def _expect_newcomers(self) -> None:
        """Prepare an image for members that were just added, if the log no longer has its first entries."""
        core, members = self._replica.core, self._replica.membership.members
        if members.keys() == self._known:
            return
        has_newcomers = bool(self._known and members.keys() - self._known)
        self._known = frozenset(members)
        if has_newcomers and core.role is Role.LEADER and core.first_index > 1 and self._fresh_image() is None:
            self._ask()

    def _fresh_image(self) -> Snapshot | None:
        image = self._image
        if image is None or system.clock.monotonic() - image.needed_at > IMAGE_LIFETIME_S:
            return None
        return image if image.index >= self._replica.core.first_index - 1 else None

    def _is_asked(self) -> bool:
        return self._asked_of != 0 and self._asked_of == self._stream.incarnation

    def _ask(self) -> None:
        if self._is_asked():
            return
        stream = self._stream
        if stream.take_image():
            self._replica.schedule()
            self._asked_of, self._asked_index = stream.incarnation, stream.durable_index
        else:
            self._try_later()

    def _try_later(self) -> None:
        targets, self._targets = self._targets, set()
        for number in targets:
            self._fail_later(number)

    def _drop_image(self) -> None:
        if self._image is not None:
            self._image.path.unlink(missing_ok=True)
            self._image = None

    def _start_streams(self, image: Snapshot) -> None:
        targets, self._targets = self._targets, set()
        for number in sorted(targets - self._streaming.keys()):
            member = self._replica.members.member(number)
            if member is None:
                self._fail_later(number)
                continue
            self._streaming[number] = image.index
            on_end = partial(self._finished, number, image.index)
            self._replica.network.send_snapshot(member, image, self._replica.core.term, on_end)

    def _fail_later(self, number: int, index: int = 0) -> None:
        self._loop.call_later(RETRY_S, self._report, number, False, index)

    def _report(self, number: int, ok: bool, index: int) -> None:
        if not self._closed:
            self._replica.core.report_snapshot(number, ok, index)
            self._replica.schedule()

    def _finished(self, number: int, index: int, ok: bool) -> None:
        self._streaming.pop(number, None)
        now = system.clock.monotonic()
        image = self._image if self._image is not None and self._image.index == index else None
        if ok:
            self.sent += 1
            if image is not None:
                image.is_wanted = False
            self._pins[number] = Pin(index, self._replica.core.last_index, now + PIN_PATIENCE_S)
            self._report(number, ok, index)
        else:
            self.send_failures += 1
            if image is not None:
                image.needed_at, image.is_wanted = now, True  # the next transfer resumes where this one failed
            self._fail_later(number, index)
