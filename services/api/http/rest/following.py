"""A watcher whose responses the caller awaits one by one, on top of etcd's Watch call."""

import asyncio
from types import TracebackType
from typing import Final, Self

from quorate.api.calls.protocols import CallStream, Failed
from quorate.api.http.rest.problems import Problem
from quorate.api.http.rest.store import Store
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import Code

WAITING_BYTES_MAX: Final = 1024 * 1024  # of responses that a slow client has not read yet
REGISTERED_S: Final = 5.0


class Watcher:
    """`async with Watcher(store, request) as watcher: response = await watcher.next(timeout_s)`."""

    def __init__(self, store: Store, create: rpc.WatchCreateRequest) -> None:
        self.since = create.start_revision - 1  # once it is registered: changes after this revision follow
        self._store = store
        self._create = create
        self._stream: CallStream | None = None
        self._responses: list[bytes] = []
        self._waiting_bytes = 0
        self._is_paused = False
        self._end: Failed | None = None
        self._news = asyncio.Event()

    async def __aenter__(self) -> Self:
        """Wait until the watcher is registered. Raises Failed if the caller has no permission."""
        stream = self._store.services.calls.stream(
            "/etcdserverpb.Watch/Watch", self._store.metadata, self._take, self._done
        )
        self._stream = stream
        stream.send(rpc.WatchRequest(create_request=self._create).SerializeToString())
        try:
            response = await self.next(REGISTERED_S)
            if response is None:
                raise Failed(errors.TIMEOUT.code, errors.TIMEOUT.text)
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
        """The next response, or None after the time-out. Raises Failed when the watch has ended."""
        if not self._responses and self._end is None:
            self._news.clear()
            try:
                async with asyncio.timeout(timeout_s):
                    await self._news.wait()
            except TimeoutError:
                return None
        if not self._responses:
            assert self._end is not None, "there was news"
            raise self._end
        body = self._responses.pop(0)
        self._waiting_bytes -= len(body)
        if self._is_paused and not self._responses and self._stream is not None:
            self._is_paused = False
            self._stream.resume()
        return rpc.WatchResponse.FromString(body)

    def ask_progress(self) -> None:
        """Request a progress notification."""
        if self._stream is not None and self._end is None:
            request = rpc.WatchRequest(progress_request=rpc.WatchProgressRequest())
            self._stream.send(request.SerializeToString())

    def _take(self, response: bytes) -> None:
        self._responses.append(response)
        self._waiting_bytes += len(response)
        if self._waiting_bytes > WAITING_BYTES_MAX and not self._is_paused and self._stream is not None:
            self._is_paused = True
            self._stream.pause()
        self._news.set()

    def _done(self, code: int, message: str) -> None:
        self._end = Failed(code, message or "the watch ended")
        self._news.set()


def ended(response: rpc.WatchResponse) -> Failed:
    """The reason why the server ended the watch, as the error with etcd's text."""
    if response.compact_revision:
        detail = f"changes before revision {response.compact_revision} were compacted: read anew"
        facts = {"compact_revision": response.compact_revision}
        return Problem(410, errors.COMPACTED.name.lower(), detail, Code.OUT_OF_RANGE, **facts)
    for error in errors.CATALOGUE.values():
        if response.cancel_reason in (error.text, error.go_text):
            return Failed(error.code, error.text)
    return Failed(Code.CANCELLED, response.cancel_reason or "the watch ended")
