"""One Watch stream to a member, with the feeds of one client or of all clients with the same token."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from typing import Any, Final

from quorate.client.methods import WATCH_PATH
from quorate.proto import rpc_pb2 as rpc
from quorate.proxy.grpc.feeds import KEPT_BYTES_MAX, ProxiedWatcher, SharedFeed
from quorate.proxy.grpc.upstream import Headers, Upstream
from quorate.wire.errors import CallFailed, Code

INVALID_WATCH_ID: Final = -1
ENDED: Final = "the member ended the watch stream"

Opened = asyncio.Future[rpc.WatchResponse]


class FeedSource:
    """The feeds on one stream."""

    def __init__(
        self, upstream: Upstream, headers: Headers, writable: Callable[[], Awaitable[object]] | None = None
    ) -> None:
        """`writable` returns when the client can accept the next response. Without it, responses are read at once."""
        self.is_over = False
        self.events_merged = 0  # responses with events that were copied instead of sent by a member
        self._upstream = upstream
        self._headers = headers
        self._writable = writable
        self._kept_bytes_max = KEPT_BYTES_MAX if writable is None else 0  # events are kept for clients that join later
        self._feeds: dict[int, SharedFeed] = {}
        self._by_form: dict[bytes, SharedFeed] = {}
        self._last_number = 0
        self._opening: dict[SharedFeed, tuple[int, Opened]] = {}  # in the order of the member's next answers
        self._requests: asyncio.Queue[rpc.WatchRequest] = asyncio.Queue()
        self._task = asyncio.get_running_loop().create_task(self._run())

    @property
    def watchers_merged(self) -> int:
        """The number of watchers that need no watcher of their own at a member."""
        return sum(len(feed.watchers) - 1 for feed in self._feeds.values())

    async def find(self, form: bytes) -> SharedFeed | None:
        """The feed for watchers of this form, once the member has answered."""
        feed = self._by_form.get(form)
        if feed is not None and feed in self._opening:
            await asyncio.wait([self._opening[feed][1]])
        return self._by_form.get(form)

    def open(self, form: bytes, watcher: ProxiedWatcher, start: int) -> tuple[SharedFeed, Opened]:
        """Create a feed for the first watcher of a form. Its client gets the member's answer.

        The member starts at revision `start`, or at its present for 0.
        """
        self._last_number += 1
        feed = self._feeds[self._last_number] = SharedFeed(self._last_number, form, self._kept_bytes_max)
        self._by_form.setdefault(form, feed)
        feed.watchers[watcher] = None
        opened: Opened = asyncio.get_running_loop().create_future()
        self._opening[feed] = start, opened
        create = rpc.WatchCreateRequest.FromString(form)
        create.start_revision, create.watch_id = start, feed.number
        self._requests.put_nowait(rpc.WatchRequest(create_request=create))
        return feed, opened

    def leave(self, feed: SharedFeed, watcher: ProxiedWatcher) -> None:
        """Remove a watcher. A feed ends with its last watcher, and the stream with its last feed."""
        feed.watchers.pop(watcher, None)
        if not feed.watchers and self._feeds.get(feed.number) is feed:
            self._remove(feed)
            self._requests.put_nowait(rpc.WatchRequest(cancel_request=rpc.WatchCancelRequest(watch_id=feed.number)))

    def request_progress(self) -> None:
        """Request a progress notification for all clients."""
        self._requests.put_nowait(rpc.WatchRequest(progress_request=rpc.WatchProgressRequest()))

    def _remove(self, feed: SharedFeed) -> None:
        del self._feeds[feed.number]
        if self._by_form.get(feed.form) is feed:
            del self._by_form[feed.form]
        if not self._feeds:
            self.is_over = True
            self._task.cancel()

    async def _run(self) -> None:
        failure = CallFailed.of(Code.UNAVAILABLE, ENDED)
        try:
            async with aclosing(self._upstream.stream(WATCH_PATH, self._encoded(), self._headers)) as responses:
                async for octets in responses:
                    self._handle(rpc.WatchResponse.FromString(octets))
                    if self._writable is not None:
                        await self._writable()
        except CallFailed as error:
            failure = error
        finally:
            self.is_over = True
            for client in self._clients():
                client.end(failure)
            self._feeds.clear()
            self._by_form.clear()
            for _, opened in self._opening.values():
                opened.cancel()

    async def _encoded(self) -> AsyncIterator[bytes]:
        while True:
            yield (await self._requests.get()).SerializeToString()

    def _handle(self, response: rpc.WatchResponse) -> None:
        if response.created:
            self._begin(response)
        elif response.watch_id == INVALID_WATCH_ID:
            for client in self._clients():
                client.reached(self, response)
        elif (feed := self._feeds.get(response.watch_id)) is not None:
            if response.events:
                self.events_merged += len(feed.watchers) - 1
            feed.spread(response)
            if response.canceled:
                self._remove(feed)

    def _begin(self, response: rpc.WatchResponse) -> None:
        """Handle the answer to the oldest request for a watcher. Members answer these in order."""
        feed = next(iter(self._opening))
        start, opened = self._opening.pop(feed)
        if not opened.done():
            opened.set_result(response)
        if not response.canceled:
            feed.begin(start or response.header.revision + 1)
            feed.spread(response)
            return
        for watcher in feed.watchers:
            watcher.reader.deliver(response, response.SerializeToString())
        if feed.number in self._feeds:
            self._remove(feed)

    def _clients(self) -> set[Any]:
        return {watcher.reader for feed in self._feeds.values() for watcher in feed.watchers}
