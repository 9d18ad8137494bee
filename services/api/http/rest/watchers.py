"""Watchers whose responses the caller awaits one by one, on top of etcd's Watch call."""

import asyncio
import time
from collections import deque
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from types import TracebackType
from typing import Final, Self

from quorate.api.calls.protocols import CallStream
from quorate.api.http.rest.problems import RestError
from quorate.api.http.rest.store import RestStore
from quorate.proto import kv_pb2
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import CallFailed, Code, EtcdError

WAITING_BYTES_MAX: Final = 1024 * 1024  # of responses that a slow client has not read yet
REGISTERED_S: Final = 5.0
RETRY_S: Final = 0.1  # a watcher that is catching up does not answer a progress request


class Watcher:
    """`async with Watcher(store, request, news) as watcher: response = await watcher.next(timeout_s)`."""

    def __init__(self, store: RestStore, create: rpc.WatchCreateRequest, news: asyncio.Event) -> None:
        self.since = create.start_revision - 1  # once it is registered: changes after this revision follow
        self._store = store
        self._create = create
        self._stream: CallStream | None = None
        self._responses: list[bytes] = []
        self._waiting_bytes = 0
        self._is_paused = False
        self._end: CallFailed | None = None
        self._wakeup = news  # set at each response; watchers may share it

    async def __aenter__(self) -> Self:
        """Wait until the watcher is registered. Raises CallFailed if the caller has no permission."""
        stream = self._store.services.calls.stream(
            "/etcdserverpb.Watch/Watch", self._store.metadata, self._on_response, self._done
        )
        self._stream = stream
        stream.send(rpc.WatchRequest(create_request=self._create).SerializeToString())
        try:
            response = await self.next(REGISTERED_S)
            if response is None:
                raise CallFailed(errors.TIMEOUT)
            if response.canceled:
                raise ended(response)
            if not self._create.start_revision:
                self.since = response.header.revision
        except BaseException:
            await self.__aexit__(None, None, None)
            raise
        return self

    async def __aexit__(
        self, _type: type[BaseException] | None, _value: BaseException | None, _traceback: TracebackType | None
    ) -> None:
        if self._end is None and self._stream is not None:
            self._stream.cancel()

    async def next(self, timeout_s: float) -> rpc.WatchResponse | None:
        """The next response, or None after the time-out. Raises CallFailed when the watch has ended."""
        try:
            async with asyncio.timeout(timeout_s):
                while (response := self.poll()) is None:
                    self._wakeup.clear()
                    await self._wakeup.wait()
        except TimeoutError:
            return None
        return response

    def poll(self) -> rpc.WatchResponse | None:
        """The same as `next`, without waiting."""
        if not self._responses:
            if self._end is not None:
                raise self._end
            return None
        body = self._responses.pop(0)
        self._waiting_bytes -= len(body)
        if self._is_paused and not self._responses and self._stream is not None:
            self._is_paused = False
            self._stream.resume()
        return rpc.WatchResponse.FromString(body)

    def request_progress(self) -> None:
        """Request a progress notification."""
        if self._stream is not None and self._end is None:
            request = rpc.WatchRequest(progress_request=rpc.WatchProgressRequest())
            self._stream.send(request.SerializeToString())

    def _on_response(self, response: bytes) -> None:
        self._responses.append(response)
        self._waiting_bytes += len(response)
        if self._waiting_bytes > WAITING_BYTES_MAX and not self._is_paused and self._stream is not None:
            self._is_paused = True
            self._stream.pause()
        self._wakeup.set()

    def _done(self, error: EtcdError | None) -> None:
        self._end = CallFailed(error or EtcdError.of(Code.CANCELLED, "the watch ended"))
        self._wakeup.set()


class Merged:
    """Watchers of several ranges as one: revisions come in order, and undivided.

    A change is held back until all other watchers have reported a change or progress at its revision or a later one.
    """

    def __init__(self, watchers: list[Watcher], news: asyncio.Event) -> None:
        self.since = watchers[0].since
        self._wakeup = news
        self._reached = dict.fromkeys(watchers, self.since)  # all changes up to here have arrived
        self._held: dict[Watcher, deque[kv_pb2.Event]] = {watcher: deque() for watcher in watchers}
        self._requested_at: dict[Watcher, float] = {}  # of progress requests without a response
        self._awaited: set[Watcher] | None = None  # for the caller's progress request

    def request_progress(self) -> None:
        """Request a progress notification."""
        self._awaited = set(self._held)

    async def next(self, timeout_s: float) -> rpc.WatchResponse | None:
        """See `Watcher.next`."""
        ends_at = time.monotonic() + timeout_s
        while True:
            self._wakeup.clear()
            if (response := self._poll()) is not None:
                return response
            self._poll_lagging()
            if (left_s := ends_at - time.monotonic()) <= 0:
                return None
            with suppress(TimeoutError):
                await asyncio.wait_for(self._wakeup.wait(), min(left_s, RETRY_S) if self._requested_at else left_s)

    def _poll(self) -> rpc.WatchResponse | None:
        for watcher, held in self._held.items():
            while not held and (response := watcher.poll()) is not None:
                if response.canceled:
                    return response
                held += response.events
                reached = held[-1].kv.mod_revision if held else response.header.revision
                self._reached[watcher] = max(self._reached[watcher], reached)
                self._requested_at.pop(watcher, None)
                if self._awaited:  # a watcher that begins after the present revision does not answer
                    self._awaited = {each for each in self._awaited if self._reached[each] < reached}
        complete = min(self._reached.values())
        events = []
        for held in self._held.values():
            while held and held[0].kv.mod_revision <= complete:
                events.append(held.popleft())
        if not events and self._awaited != set():
            return None
        self._awaited = None
        events.sort(key=lambda event: event.kv.mod_revision)
        return rpc.WatchResponse(header=rpc.ResponseHeader(revision=complete), events=events)

    def _poll_lagging(self) -> None:
        oldest = min((held[0].kv.mod_revision for held in self._held.values() if held), default=0)
        now = time.monotonic()
        for watcher, reached in self._reached.items():
            is_needed = reached < oldest or watcher in (self._awaited or ())
            if not is_needed:
                self._requested_at.pop(watcher, None)
            elif now - self._requested_at.get(watcher, -RETRY_S) >= RETRY_S:
                self._requested_at[watcher] = now
                watcher.request_progress()


@asynccontextmanager
async def watching(store: RestStore, requests: list[rpc.WatchCreateRequest]) -> AsyncIterator[Watcher | Merged]:
    """Watch these ranges. All begin at the revision of the first."""
    news = asyncio.Event()
    async with AsyncExitStack() as stack:
        watchers: list[Watcher] = []
        for request in requests:
            if watchers:
                request.start_revision = watchers[0].since + 1
            watchers.append(await stack.enter_async_context(Watcher(store, request, news)))
        yield watchers[0] if len(watchers) == 1 else Merged(watchers, news)


def ended(response: rpc.WatchResponse) -> CallFailed:
    """The reason why the server ended the watch, as the error with etcd's text."""
    if response.compact_revision:
        detail = f"changes before revision {response.compact_revision} were compacted: read anew"
        facts = {"compact_revision": response.compact_revision}
        return RestError(410, errors.COMPACTED.name.lower(), detail, Code.OUT_OF_RANGE, **facts)
    for error in errors.CATALOGUE.values():
        if response.cancel_reason in (error.text, error.go_text):
            return CallFailed(error)
    return CallFailed.of(Code.CANCELLED, response.cancel_reason or "the watch ended")
