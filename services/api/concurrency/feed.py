"""Delivers changes to a coroutine in this process."""

from __future__ import annotations

import asyncio
from types import TracebackType
from typing import Final

from quorate.api.calls.watches import Interest, Response, WatcherCounts, Watches
from quorate.proto.rpc_pb2 import WatchResponse

RESPONSES_MAX: Final = 100  # waiting here; above this the watch process holds further changes back


class FeedCompacted(Exception):
    """The next changes of the feed were compacted."""


class Feed:
    """A watcher of one range: `async with Feed(...) as feed: response = await feed.next()`.

    Every change from the first revision on is delivered once and in order, even when the watch process restarts.
    """

    def __init__(self, watches: Watches, key: bytes, range_end: bytes, form: int, first_revision: int) -> None:
        self.stream = 0
        self.is_held = False
        self._watches = watches
        self._interest = Interest(self, key, range_end, form, first_revision)
        self._responses: list[WatchResponse] = []
        self._is_compacted = False
        self._wakeup = asyncio.Event()

    async def __aenter__(self) -> Feed:
        self._watches.enter(self)
        self._watches.open(self._interest)
        return self

    async def __aexit__(
        self, _type: type[BaseException] | None, _value: BaseException | None, _traceback: TracebackType | None
    ) -> None:
        self._watches.leave(self, [self._interest])

    async def next(self) -> WatchResponse:
        """Return the next changes, in whole revisions. Raises FeedCompacted if they were compacted."""
        while not self._responses:
            if self._is_compacted:
                raise FeedCompacted
            self._wakeup.clear()
            await self._wakeup.wait()
        response = self._responses.pop(0)
        if self.is_held and not self._responses:
            self._watches.resume(self)
        return response

    def census(self) -> WatcherCounts:
        return WatcherCounts(1, int(not self._interest.is_live), len(self._responses))

    # --- called by the watch process's messages --------------------------------------------------------------

    def on_events(self, interest: Interest, response: Response) -> None:
        self._responses.append(WatchResponse.FromString(response.header + response.events))
        if len(self._responses) > RESPONSES_MAX and not self.is_held:
            self._watches.hold(self)
        self._wakeup.set()

    def on_synced(self, interest: Interest, revision: int, peer: Interest | None) -> None:
        """Ignored: a feed does not distinguish synced from behind."""

    def on_behind(self, interest: Interest) -> None:
        """Ignored, as in `on_synced`."""

    def on_joined(self, interest: Interest, into: Interest, is_joined: bool) -> None:
        raise AssertionError("a feed has one interest")

    def on_compacted(self, interest: Interest, compact_revision: int) -> None:
        self._is_compacted = True
        self._wakeup.set()

    def on_progress(self, revision: int, by_client: bool) -> None:
        raise AssertionError("a feed asks for no progress")
