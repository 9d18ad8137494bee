"""A live copy of everything below a prefix: read once, then updated by a watcher.

The watcher starts at the revision after the read, so there is no gap. If history that it needs is compacted, or the
cluster is restored from a backup, everything is read again and compared with the copy. The differences are reported
like watched changes, without the values in between.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, Self, TypeVar

from quorate.client.errors import ClosedError, CompactedError, EtcdError, LateError
from quorate.client.ranges import Key, as_bytes, as_text, prefix_range
from quorate.client.requests import AsyncRequests
from quorate.client.watching import AsyncWatch
from quorate.proto.kv_pb2 import Event, KeyValue
from quorate.proto.rpc_pb2 import ResponseHeader, WatchCreateRequest

T = TypeVar("T")

RETRY_S: Final = 0.5
log: Final = logging.getLogger("quorate.client")


@dataclass(frozen=True, slots=True)
class Change:
    """A change of one key; a value of None stands for an absent key."""

    key: str  # without the view's prefix
    value: bytes | None
    before: bytes | None
    revision: int


class Copy:
    """The keys of a view, as text without the prefix. Pure."""

    def __init__(self, prefix: bytes) -> None:
        self.kvs: dict[str, KeyValue] = {}
        self.revision = 0  # all changes up to this revision are included
        self._prefix_bytes = len(prefix)

    def replace(self, kvs: Iterable[KeyValue], revision: int) -> list[Change]:
        """Replace the content by a read at a revision. Returns the differences, ordered by revision."""
        fresh = {as_text(kv.key[self._prefix_bytes :]): kv for kv in kvs}
        changes = [Change(key, None, kv.value, revision) for key, kv in self.kvs.items() if key not in fresh]
        for key, kv in fresh.items():
            old = self.kvs.get(key)
            if old != kv:  # after a restore, the same revision can have another value
                changes.append(Change(key, kv.value, old.value if old else None, kv.mod_revision))
        self.kvs = fresh
        self.revision = revision
        return sorted(changes, key=lambda change: change.revision)

    def apply(self, events: Iterable[Event], revision: int) -> list[Change]:
        """Apply the events of a watcher. Returns the changes, in order."""
        changes = []
        for event in events:
            key = as_text(event.kv.key[self._prefix_bytes :])
            is_gone = event.type == Event.DELETE
            old = self.kvs.pop(key, None) if is_gone else self.kvs.get(key)
            if not is_gone:
                self.kvs[key] = event.kv
            value = None if is_gone else event.kv.value
            changes.append(Change(key, value, old.value if old else None, event.kv.mod_revision))
        # While a watcher catches up, the revision of a response is ahead of its events.
        self.revision = max(self.revision, changes[-1].revision if changes else revision)
        return changes


class AsyncView(Mapping[str, bytes]):
    """A live copy of a prefix: a mapping from keys without the prefix to values, in key order.

    `async with client.view("services/") as view` returns when everything has been read. Every change is reported
    exactly once, even if members fail or history is compacted. If the server rejects the watcher, for example for a
    missing permission, every use of the view raises its error. `revision` is that of the last change seen.
    """

    def __init__(self, client: AsyncRequests, prefix: Key) -> None:
        self._client = client
        self._prefix = as_bytes(prefix)
        self._copy = Copy(self._prefix)
        self._read_at = ResponseHeader()
        self._callbacks: list[Callable[[Change], object]] = []
        self._listeners: list[Callable[[], object]] = []
        self._changed = asyncio.Event()
        self._following: asyncio.Task[None] | None = None
        self._failure: EtcdError | None = None

    async def __aenter__(self) -> Self:
        await self._read()
        self._following = asyncio.create_task(self._follow())
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Stop following; later uses of the view raise ClosedError."""
        if self._following is not None:
            self._following.cancel()
            await asyncio.wait((self._following,))
        self._fail(ClosedError())

    def __getitem__(self, key: str) -> bytes:
        return self._current()[key].value

    def __iter__(self) -> Iterator[str]:
        return iter(sorted(self._current()))

    def __len__(self) -> int:
        return len(self._current())

    @property
    def revision(self) -> int:
        """The view includes all changes up to this revision."""
        self._current()
        return self._copy.revision

    def kv(self, key: str) -> KeyValue | None:
        """The whole pair, with its revisions and lease; None if the key does not exist."""
        return self._current().get(key)

    def snapshot(self) -> dict[str, bytes]:
        """Copy all current values to a dictionary."""
        return {key: kv.value for key, kv in sorted(self._current().items())}

    def on_change(self, callback: Callable[[Change], T]) -> Callable[[Change], T]:
        """Call a function with every later change, in order; usable as a decorator.

        It runs in the event loop. Its exceptions are logged, and the view continues.
        """
        self._callbacks.append(callback)
        return callback

    def on_progress(self, callback: Callable[[], object]) -> None:
        """Call a function whenever the view may have changed or failed."""
        self._listeners.append(callback)

    async def wait_until(self, condition: Callable[[Self], T], timeout_s: float | None = None) -> T:
        """The first true result of `condition(view)`, checked now and after every change; LateError after the time."""
        try:
            async with asyncio.timeout(timeout_s):
                while not (result := condition(self)):
                    self._changed.clear()
                    await self._changed.wait()
                return result
        except TimeoutError:
            raise LateError(["the view did not become what was waited for"]) from None

    def _current(self) -> dict[str, KeyValue]:
        if self._failure is not None:
            raise self._failure
        return self._copy.kvs

    async def _read(self) -> None:
        """Read everything at one revision, page by page."""
        while True:
            try:
                first = await self._client.get_prefix(self._prefix, limit=1, keys_only=True)
                revision = first.header.revision
                kvs = [kv async for kv in self._client.scan(self._prefix, revision=revision)]
            except CompactedError:
                continue
            self._read_at = first.header
            self._notify(self._copy.replace(kvs, revision))
            return

    async def _follow(self) -> None:
        while True:
            try:
                create = WatchCreateRequest(start_revision=self._copy.revision + 1, progress_notify=True)
                create.key, create.range_end = prefix_range(self._prefix)
                async with AsyncWatch(self._client.connection, create, after=self._read_at) as watch:
                    async for response in watch:
                        self._notify(self._copy.apply(response.events, response.header.revision))
                self._fail(ClosedError())
                return
            except CompactedError:
                if not await self._read_again():
                    return
            except EtcdError as error:
                self._fail(error)
                return

    async def _read_again(self) -> bool:
        while True:
            try:
                await self._read()
                return True
            except LateError:
                await asyncio.sleep(RETRY_S)
            except EtcdError as error:
                self._fail(error)
                return False

    def _notify(self, changes: list[Change]) -> None:
        for change in changes:
            for callback in self._callbacks:
                try:
                    callback(change)
                except Exception:  # an error of the callback must not stop later changes
                    log.exception("a callback of the view of %r failed", self._prefix)
        self._wake()

    def _fail(self, error: EtcdError) -> None:
        self._failure = self._failure or error
        self._wake()

    def _wake(self) -> None:
        self._changed.set()
        for listener in self._listeners:
            listener()
