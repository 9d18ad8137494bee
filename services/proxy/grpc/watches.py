"""Watch streams of clients, with one watcher at a member for all equal ones.

```
client ── Conversation ──┬── shared Source ── member     watchers near the present, of all clients with this token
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

import grpc

from quorate.api.calls import faults
from quorate.client.errors import NoEndpointsError
from quorate.client.methods import RANGE
from quorate.proto import rpc_pb2 as rpc
from quorate.proxy.grpc.feeds import Feed, Watcher
from quorate.proxy.grpc.sources import INVALID_WATCH_ID, Source
from quorate.proxy.grpc.upstream import Metadata, Upstream
from quorate.wire.errors import DUPLICATE_WATCH_ID, CallFailed, Code

ASK_S: Final = 2.0
BEHIND_MAX: Final = 1000  # revisions that a watcher on a shared source may have to catch up at its start
WAITING_BYTES: Final = 1024 * 1024  # of answers for a client that does not read; its own source waits then
WAITING_BYTES_MAX: Final = 16 * 1024 * 1024  # more than that ends its stream
TOO_SLOW: Final = "the client reads its events too slowly; watch again from the last revision"


class Watches:
    """All Watch streams of the proxy's clients."""

    def __init__(self, upstream: Upstream) -> None:
        self.upstream = upstream
        self._shared: dict[tuple[tuple[str, str | bytes], ...], Source] = {}
        self._events_merged = 0  # on sources that are over

    async def converse(self, requests: AsyncIterator[bytes], identity: Metadata) -> AsyncGenerator[bytes, None]:
        """Serve one stream until its client leaves; CallFailed when it breaks. `identity` is the metadata that decides
        what a caller may see.
        """
        conversation = Conversation(self, identity)
        reading = asyncio.ensure_future(conversation.read(requests))
        try:
            async for answer in conversation.answers():
                yield answer
        finally:
            reading.cancel()
            conversation.close()

    def shared(self, identity: Metadata) -> Source:
        """The source for all clients with this identity."""
        key = tuple(identity)
        for over in [key for key, source in self._shared.items() if source.is_over]:
            self._events_merged += self._shared.pop(over).events_merged
        if key not in self._shared:
            self._shared[key] = Source(self.upstream, identity)
        return self._shared[key]

    @property
    def watchers_merged(self) -> int:
        """The number of watchers that need no watcher of their own at a member."""
        return sum(source.watchers_merged for source in self._shared.values())

    @property
    def events_merged(self) -> int:
        """The number of responses that were copied instead of sent by a member."""
        return self._events_merged + sum(source.events_merged for source in self._shared.values())


@dataclass(frozen=True, slots=True)
class Place:
    """Where a watcher gets its events."""

    watcher: Watcher
    feed: Feed
    source: Source


class Conversation:
    """One Watch stream of a client."""

    def __init__(self, watches: Watches, identity: Metadata) -> None:
        self._watches = watches
        self._identity = identity
        self._own: Source | None = None
        self._places: dict[int, Place] = {}
        self._next_id = 0
        self._header = rpc.ResponseHeader()  # of the latest answer
        self._awaited: set[Source] = set()  # sources that have not reported their revision yet
        self._least: rpc.WatchResponse | None = None  # the lowest revision that the others have reached
        self._waiting: deque[bytes] = deque()
        self._waiting_bytes = 0
        self._news = asyncio.Event()
        self._room = asyncio.Event()
        self._room.set()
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
                        self._ask_progress()
        except Exception as error:  # any fault here affects this stream only
            self.end(CallFailed(faults.outcome(error)))

    async def answers(self) -> AsyncIterator[bytes]:
        """The answers as they come; CallFailed when the stream breaks."""
        while True:
            await self._news.wait()
            self._news.clear()
            while self._waiting:
                answer = self._waiting.popleft()
                self._waiting_bytes -= len(answer)
                if self._waiting_bytes <= WAITING_BYTES:
                    self._room.set()
                yield answer
            if self._failure is not None:
                raise self._failure

    def close(self) -> None:
        """Remove all watchers: the client has left or the stream has failed."""
        self._failure = self._failure or CallFailed.of(Code.CANCELLED, "")
        for place in self._places.values():
            place.source.leave(place.feed, place.watcher)
        self._places.clear()

    # --- the sources ---------------------------------------------------------------------------------------

    def take(self, response: rpc.WatchResponse, encoded: bytes) -> None:
        """Send a response."""
        if self._failure is not None:
            return
        self._header = response.header
        self._waiting.append(encoded)
        self._waiting_bytes += len(encoded)
        self._news.set()
        if self._waiting_bytes > WAITING_BYTES:
            self._room.clear()
        if self._waiting_bytes > WAITING_BYTES_MAX:
            self.end(CallFailed.of(Code.UNAVAILABLE, TOO_SLOW))

    def reached(self, source: Source, response: rpc.WatchResponse) -> None:
        """Answer a progress request once all sources have reported their revision."""
        if source not in self._awaited:
            return
        self._awaited.remove(source)
        if self._least is None or response.header.revision < self._least.header.revision:
            self._least = response
        if not self._awaited:
            self.take(self._least, self._least.SerializeToString())

    def end(self, failure: CallFailed) -> None:
        """End the stream after the answers that are waiting."""
        self._failure = self._failure or failure
        self._news.set()

    # --- requests ------------------------------------------------------------------------------------------

    async def _create(self, create: rpc.WatchCreateRequest) -> None:
        now = await self._now(create)
        if create.watch_id in self._places and create.watch_id:
            refusal = rpc.WatchResponse(
                header=now or self._header,
                watch_id=INVALID_WATCH_ID,
                created=True,
                canceled=True,
                cancel_reason=DUPLICATE_WATCH_ID.text,
            )
            self.take(refusal, refusal.SerializeToString())
            return
        watcher = Watcher(self, create.watch_id or self._free_id(), create.start_revision)
        start, create.start_revision, create.watch_id = create.start_revision, 0, 0
        form = create.SerializeToString(deterministic=True)
        source = None
        if now is not None:
            watcher.start = watcher.start or now.revision + 1
            shared = self._watches.shared(self._identity)
            feed = await shared.find(form)
            if feed is not None and feed.has_since(watcher.start):
                self._join(Place(watcher, feed, shared), now)
                return
            # A member ignores the progress requests of a stream with a watcher that starts in the future.
            if feed is None and not shared.is_over and now.revision - BEHIND_MAX < watcher.start <= now.revision + 1:
                source, start = shared, min(start, now.revision)
        await self._open(source or self._own_source(), form, watcher, start)

    def _join(self, place: Place, now: rpc.ResponseHeader) -> None:
        """Add a watcher to a feed that other clients have opened."""
        created = rpc.WatchResponse(header=now, watch_id=place.watcher.watch_id, created=True)
        self.take(created, created.SerializeToString())
        self._places[place.watcher.watch_id] = place
        place.feed.join(place.watcher)
        self._follow(place.source)

    async def _open(self, source: Source, form: bytes, watcher: Watcher, start: int) -> None:
        """Create a watcher at a member."""
        feed, opened = source.open(form, watcher, start)
        self._places[watcher.watch_id] = Place(watcher, feed, source)
        if (await opened).canceled:
            del self._places[watcher.watch_id]
            if watcher.watch_id == self._next_id - 1:
                self._next_id -= 1  # a refused watcher takes no id
        else:
            self._follow(source)

    def _cancel(self, watch_id: int) -> None:
        place = self._places.pop(watch_id, None)
        if place is None:
            return
        place.source.leave(place.feed, place.watcher)
        canceled = rpc.WatchResponse(header=self._header, watch_id=watch_id, canceled=True)
        self.take(canceled, canceled.SerializeToString())

    def _ask_progress(self) -> None:
        self._awaited = {place.source for place in self._places.values() if not place.source.is_over}
        self._least = None
        for source in self._awaited:
            source.request_progress()

    def _follow(self, source: Source) -> None:
        """Include a new watcher in a pending progress request."""
        if self._awaited and source not in self._awaited:
            self._awaited.add(source)
            source.request_progress()

    async def _now(self, create: rpc.WatchCreateRequest) -> rpc.ResponseHeader | None:
        """The store's current state, if the caller may read the range. Otherwise None: the member then rejects the
        watcher with the reason."""
        request = rpc.RangeRequest(key=create.key or b"\0", range_end=create.range_end, limit=1, count_only=True)
        try:
            answer = await self._watches.upstream.ask(RANGE.path, request.SerializeToString(), self._identity, ASK_S)
        except (grpc.aio.AioRpcError, NoEndpointsError):
            return None
        return rpc.RangeResponse.FromString(answer).header

    def _free_id(self) -> int:
        while self._next_id in self._places:
            self._next_id += 1
        self._next_id += 1
        return self._next_id - 1

    def _own_source(self) -> Source:
        if self._own is None or self._own.is_over:
            self._own = Source(self._watches.upstream, self._identity, self._room.wait)
        return self._own
