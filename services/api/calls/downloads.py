"""Long answers that pass through this worker as fast as their clients read, in bounded memory.

Storage announces the size of a long list after its first megabytes. From then on it reads only as far as this worker
has made room, and the worker makes room only while the client reads.

A download cannot begin again, because the client has its beginning. After any fault it ends with an error, and the
client never receives as many bytes as were announced.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, Protocol

from quorate.wire import errors
from quorate.wire.errors import EtcdError
from quorate.wire.messages import RESULT_BYTES, RESULT_PART, Kind

ROOM_BYTES: Final = 4 << 20  # storage may be this far ahead; renewed when half of it is used
STALL_S_MAX: Final = 60.0  # a client that reads nothing for this long loses its answer

Place = tuple[int, int, int]  # chunk number, worker incarnation, position in the chunk


class Sink(Protocol):
    """The client's end of a download."""

    def write(self, part: memoryview) -> bool:
        """Queue the next bytes. False if the client is behind: the sink calls `Download.resume` when it caught up."""

    @property
    def queued_bytes(self) -> int:
        """Bytes that the client has not read yet."""

    def end(self, error: EtcdError | None) -> None:
        """Called once. Without an error, all announced bytes were written."""


class Download:
    """One answer of a known size. Its receiver calls `attach` at once, or the answer is dropped."""

    def __init__(self, downloads: Downloads, place: Place, size_bytes: int) -> None:
        self.size_bytes = size_bytes
        self.sink: Sink | None = None  # None again after the end
        self._downloads = downloads
        self._place = place
        self._received_bytes = 0
        self._room_bytes = 0  # counted from the beginning of the answer
        self._is_blocked = False  # the client is behind
        self._read_bytes = 0  # by the client, at the last check
        self._moved_at = downloads.now()  # the last progress of the side that has to move

    def attach(self, sink: Sink) -> None:
        self.sink = sink

    def resume(self) -> None:
        """Continue, as the client has caught up."""
        self._is_blocked = False
        self._moved_at = self._downloads.now()
        self._make_room()

    def cancel(self) -> None:
        """End the download, as the client has given up."""
        self.end(errors.CONTEXT_CANCELED)

    def add(self, part: memoryview, is_last: bool) -> None:
        """Pass a part on. A part that contradicts the announced size is withheld."""
        if self.sink is None:
            return
        self._received_bytes += len(part)
        if self._received_bytes > self.size_bytes or is_last != (self._received_bytes == self.size_bytes):
            self.end(errors.INTERNAL_FAULT)
            return
        self._is_blocked = not self.sink.write(part)
        self._moved_at = self._downloads.now()
        if is_last:
            self.end(None)
        else:
            self._make_room()

    def check(self, now: float, timeout_s: float) -> None:
        """End the download if storage has sent nothing for `timeout_s`, or the client has stalled."""
        if self.sink is not None and self._is_blocked:
            timeout_s = STALL_S_MAX
            if (read_bytes := self._received_bytes - self.sink.queued_bytes) != self._read_bytes:
                self._read_bytes, self._moved_at = read_bytes, now
        if self._moved_at + timeout_s <= now:
            self.end(errors.TIMEOUT)

    def end(self, error: EtcdError | None) -> None:
        """Does nothing after the first call."""
        if self._downloads.running.pop(self._place, None) is None:
            return
        if error:
            self._downloads.send(Kind.DROP_RESULT, RESULT_PART.pack(*self._place, 0))
        sink, self.sink = self.sink, None
        if sink is not None:
            sink.end(error)

    def _make_room(self) -> None:
        if self.sink is None or self._is_blocked or self._room_bytes - self._received_bytes > ROOM_BYTES // 2:
            return
        self._room_bytes = self._received_bytes + ROOM_BYTES
        self._downloads.send(Kind.RESULT_ROOM, RESULT_BYTES.pack(*self._place, self._room_bytes))


class Downloads:
    """The downloads of one worker. `send` sends a message to storage."""

    def __init__(self, send: Callable[[Kind, bytes], None], now: Callable[[], float]) -> None:
        self.running: dict[Place, Download] = {}
        self.send = send
        self.now = now

    def begin(
        self, place: Place, size_bytes: int, parts: Iterable[memoryview], offer: Callable[[Download], None]
    ) -> None:
        """Offer a download to its receiver, and pass on the parts that have arrived so far."""
        download = self.running[place] = Download(self, place, size_bytes)
        offer(download)
        if download.sink is None:
            download.cancel()
        for part in parts:
            download.add(part, is_last=False)

    def check(self, timeout_s: float) -> None:
        """End the downloads that stand still."""
        for download in list(self.running.values()):
            download.check(self.now(), timeout_s)

    def fail(self, error: EtcdError) -> None:
        """End all downloads."""
        for download in list(self.running.values()):
            download.end(error)
