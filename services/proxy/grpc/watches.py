"""Watch streams of clients, with one watcher at a member for all equal ones.

```
client ── WatchStream ───┬── shared Source ── member     watchers near the present, of all clients with this token
                         └── own Source ───── member     watchers that have to catch up from history
```

A shared source never waits for a client. A client that reads too slowly loses its stream. It resumes at the last
revision that it received, as after the loss of a member. A source of its own waits for its client.

The requests of a client are handled one after the other, because clients match the answers to new watchers by their
order.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator
from dataclasses import dataclass
from typing import Final

from quorate.api.calls import faults
from quorate.client.methods import RANGE
from quorate.proto import rpc_pb2 as rpc
from quorate.proxy.grpc.feeds import ProxiedWatcher, SharedFeed
from quorate.proxy.grpc.sources import INVALID_WATCH_ID, FeedSource
from quorate.proxy.grpc.upstream import Headers, Upstream
from quorate.wire.errors import DUPLICATE_WATCH_ID, CallFailed, Code

HEADER_S: Final = 2.0
BEHIND_MAX: Final = 1000  # revisions that a watcher on a shared source may have to catch up at its start
WAITING_BYTES: Final = 1024 * 1024  # of answers for a client that does not read; its own source waits then
WAITING_BYTES_MAX: Final = 16 * 1024 * 1024  # more than that ends its stream
TOO_SLOW: Final = "the client reads its events too slowly; watch again from the last revision"


class ProxyWatches:
    """All Watch streams of the proxy's clients."""

    def __init__(self, upstream: Upstream) -> None:
        self.upstream = upstream
        self._shared: dict[Headers, FeedSource] = {}
        self._events_merged = 0  # on sources that are over

    async def stream(self, requests: AsyncIterator[bytes], caller: Headers) -> AsyncGenerator[bytes, None]:
        """Serve one stream until its client leaves; CallFailed when it breaks. `caller` is the metadata that decides
        what a caller may see.
        """
        stream = WatchStream(self, caller)
        reading = asyncio.ensure_future(stream.read(requests))
        try:
            async for answer in stream.answers():
                yield answer
        finally:
            reading.cancel()
            stream.close()

    def shared(self, caller: Headers) -> FeedSource:
        """The source for all clients with this metadata."""
        for over in [key for key, source in self._shared.items() if source.is_over]:
            self._events_merged += self._shared.pop(over).events_merged
        if caller not in self._shared:
            self._shared[caller] = FeedSource(self.upstream, caller)
        return self._shared[caller]

    @property
    def watchers_merged(self) -> int:
        """The number of watchers that need no watcher of their own at a member."""
        return sum(source.watchers_merged for source in self._shared.values())

    @property
    def events_merged(self) -> int:
        """The number of responses that were copied instead of sent by a member."""
        return self._events_merged + sum(source.events_merged for source in self._shared.values())


@dataclass(frozen=True, slots=True)
class Subscription:
    """Where a watcher gets its events."""

    watcher: ProxiedWatcher
    feed: SharedFeed
    source: FeedSource


class WatchStream:
    """One Watch stream of a client."""

    def __init__(self, watches: ProxyWatches, caller: Headers) -> None:
        self._watches = watches
        self._caller = caller
        self._own: FeedSource | None = None
        self._subscriptions: dict[int, Subscription] = {}
        self._next_id = 0
        self._header = rpc.ResponseHeader()  # of the latest answer
        self._awaited: set[FeedSource] = set()  # sources that have not reported their revision yet
        self._least: rpc.WatchResponse | None = None  # the lowest revision that the others have reached
        self._waiting: deque[bytes] = deque()
        self._waiting_bytes = 0
        self._has_answers = asyncio.Event()
        self._writable = asyncio.Event()
        self._writable.set()
        self._failure: CallFailed | None = None

    # --- the client ----------------------------------------------------------------------------------------

    async def read(self, requests: AsyncIterator[bytes]) -> None:
        """Handle the client's requests. The stream stays open when they end."""
        try:
            async for octets in requests:
                request = rpc.WatchRequest.FromString(octets)
                match request.WhichOneof("request_union"):
                    case "create_request":
                        await self._create(request.create_request)
                    case "cancel_request":
                        self._cancel(request.cancel_request.watch_id)
                    case "progress_request":
                        self._request_progress()
        except Exception as error:  # any fault here affects this stream only
            self.end(CallFailed(faults.outcome(error)))

    async def answers(self) -> AsyncIterator[bytes]:
        """The answers as they come; CallFailed when the stream breaks."""
        while True:
            await self._has_answers.wait()
            self._has_answers.clear()
            while self._waiting:
                answer = self._waiting.popleft()
                self._waiting_bytes -= len(answer)
                if self._waiting_bytes <= WAITING_BYTES:
                    self._writable.set()
                yield answer
            if self._failure is not None:
                raise self._failure

    def close(self) -> None:
        """Remove all watchers: the client has left or the stream has failed."""
        self._failure = self._failure or CallFailed.of(Code.CANCELLED, "")
        for subscription in self._subscriptions.values():
            subscription.source.leave(subscription.feed, subscription.watcher)
        self._subscriptions.clear()

    # --- the sources ---------------------------------------------------------------------------------------

    def deliver(self, response: rpc.WatchResponse, encoded: bytes) -> None:
        """Send a response."""
        if self._failure is not None:
            return
        self._header = response.header
        self._waiting.append(encoded)
        self._waiting_bytes += len(encoded)
        self._has_answers.set()
        if self._waiting_bytes > WAITING_BYTES:
            self._writable.clear()
        if self._waiting_bytes > WAITING_BYTES_MAX:
            self.end(CallFailed.of(Code.UNAVAILABLE, TOO_SLOW))

    def reached(self, source: FeedSource, response: rpc.WatchResponse) -> None:
        """Answer a progress request once all sources have reported their revision."""
        if source not in self._awaited:
            return
        self._awaited.remove(source)
        if self._least is None or response.header.revision < self._least.header.revision:
            self._least = response
        if not self._awaited:
            self.deliver(self._least, self._least.SerializeToString())

    def end(self, failure: CallFailed) -> None:
        """End the stream after the answers that are waiting."""
        self._failure = self._failure or failure
        self._has_answers.set()

    # --- requests ------------------------------------------------------------------------------------------

    async def _create(self, create: rpc.WatchCreateRequest) -> None:
        now = await self._current_header(create)
        if create.watch_id in self._subscriptions and create.watch_id:
            refusal = rpc.WatchResponse(
                header=now or self._header,
                watch_id=INVALID_WATCH_ID,
                created=True,
                canceled=True,
                cancel_reason=DUPLICATE_WATCH_ID.text,
            )
            self.deliver(refusal, refusal.SerializeToString())
            return
        watcher = ProxiedWatcher(self, create.watch_id or self._free_id(), create.start_revision)
        start, create.start_revision, create.watch_id = create.start_revision, 0, 0
        form = create.SerializeToString(deterministic=True)
        source = None
        if now is not None:
            watcher.start = watcher.start or now.revision + 1
            shared = self._watches.shared(self._caller)
            feed = await shared.find(form)
            if feed is not None and feed.has_since(watcher.start):
                self._join(Subscription(watcher, feed, shared), now)
                return
            # A member ignores the progress requests of a stream with a watcher that starts in the future.
            if feed is None and not shared.is_over and now.revision - BEHIND_MAX < watcher.start <= now.revision + 1:
                source, start = shared, min(start, now.revision)
        await self._open(source or self._own_source(), form, watcher, start)

    def _join(self, subscription: Subscription, now: rpc.ResponseHeader) -> None:
        """Add a watcher to a feed that other clients have opened."""
        created = rpc.WatchResponse(header=now, watch_id=subscription.watcher.watch_id, created=True)
        self.deliver(created, created.SerializeToString())
        self._subscriptions[subscription.watcher.watch_id] = subscription
        subscription.feed.join(subscription.watcher)
        self._follow(subscription.source)

    async def _open(self, source: FeedSource, form: bytes, watcher: ProxiedWatcher, start: int) -> None:
        """Create a watcher at a member."""
        feed, opened = source.open(form, watcher, start)
        self._subscriptions[watcher.watch_id] = Subscription(watcher, feed, source)
        if (await opened).canceled:
            del self._subscriptions[watcher.watch_id]
            if watcher.watch_id == self._next_id - 1:
                self._next_id -= 1  # a refused watcher takes no id
        else:
            self._follow(source)

    def _cancel(self, watch_id: int) -> None:
        subscription = self._subscriptions.pop(watch_id, None)
        if subscription is None:
            return
        subscription.source.leave(subscription.feed, subscription.watcher)
        canceled = rpc.WatchResponse(header=self._header, watch_id=watch_id, canceled=True)
        self.deliver(canceled, canceled.SerializeToString())

    def _request_progress(self) -> None:
        self._awaited = {
            subscription.source for subscription in self._subscriptions.values() if not subscription.source.is_over
        }
        self._least = None
        for source in self._awaited:
            source.request_progress()

    def _follow(self, source: FeedSource) -> None:
        """Include a new watcher in a pending progress request."""
        if self._awaited and source not in self._awaited:
            self._awaited.add(source)
            source.request_progress()

    async def _current_header(self, create: rpc.WatchCreateRequest) -> rpc.ResponseHeader | None:
        """The store's current state, if the caller may read the range. Otherwise None: the member then rejects the
        watcher with the reason."""
        request = rpc.RangeRequest(key=create.key or b"\0", range_end=create.range_end, limit=1, count_only=True)
        try:
            return (await self._watches.upstream.call(RANGE, request, self._caller, HEADER_S)).header
        except CallFailed:
            return None

    def _free_id(self) -> int:
        while self._next_id in self._subscriptions:
            self._next_id += 1
        self._next_id += 1
        return self._next_id - 1

    def _own_source(self) -> FeedSource:
        if self._own is None or self._own.is_over:
            self._own = FeedSource(self._watches.upstream, self._caller, self._writable.wait)
        return self._own
