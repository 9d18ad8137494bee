"""Runs the calls of the client port and of the JSON gateway, each as a task of the exchange."""

from __future__ import annotations

import asyncio
from base64 import b64encode
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator, Mapping
from contextlib import aclosing
from functools import partial
from typing import Final, TypeVar, cast

from quorate.api.calls import faults
from quorate.api.calls.counters import Tally
from quorate.api.calls.dispatch import Context, Responses, Route, StreamRoute
from quorate.api.calls.protocols import CallStream, Cancel, Done, Metadata, StreamDone
from quorate.client.methods import SNAPSHOT_PATH
from quorate.proto.methods import METHODS
from quorate.proxy.grpc.exchange import Exchange
from quorate.proxy.grpc.upstream import Headers
from quorate.wire import errors
from quorate.wire.errors import CallFailed, EtcdError

T = TypeVar("T")

NOT_FORWARDED: Final = ("grpc-", "user-agent", "content-type")  # headers of a connection, not of a call
DOWNLOADS: Final = (SNAPSHOT_PATH, "/etcdserverpb.KV/RangeStream")  # streams that end by themselves
QUEUED_BYTES_MAX: Final = 16 << 20  # of the requests of one stream that wait for a member
REQUEST_BYTES: Final = 64  # memory of a waiting request beyond its length


class _ForEveryPath(Mapping[str, T]):
    """Has a value for any path, so that methods of later etcd versions are forwarded too."""

    def __init__(self, value_of: Callable[[str], T]) -> None:
        self._value_of = value_of

    def __getitem__(self, path: str) -> T:
        return self._value_of(path)

    def __iter__(self) -> Iterator[str]:
        return iter(METHODS)

    def __len__(self) -> int:
        return len(METHODS)


class ProxyCalls:
    """Implements `Dispatcher` for the port and `protocols.Calls` for the gateway. An unknown method is a stream."""

    def __init__(self, exchange: Exchange) -> None:
        self._exchange = exchange
        self._lasting: set[ProxiedStream] = set()
        self.has_joined = True
        self.routes = {
            path: Route(partial(self._start, path))
            for path, method in METHODS.items()
            if not (method.client_streaming or method.server_streaming)
        }
        self.streams = _ForEveryPath(
            lambda path: StreamRoute(partial(self._open, path), is_lasting=path not in DOWNLOADS)
        )
        self.tallies = _ForEveryPath(lambda _path: Tally())  # never read: the exchange counts the calls of both kinds

    def unary(
        self, method: str, body: bytes, metadata: Metadata, done: Done, deadline_s: float | None = None
    ) -> Cancel:
        async def run() -> None:
            try:
                async with asyncio.timeout(deadline_s):
                    answer = await self._exchange.unary(method, body, _forwarded(metadata), deadline_s)
            except TimeoutError:
                done(errors.CONTEXT_DEADLINE_EXCEEDED, b"")
            except Exception as error:  # any fault here affects this call only
                done(faults.outcome(error), b"")
            else:
                done(None, answer)

        def cancel() -> None:
            task.cancel()

        task = asyncio.create_task(run())
        return cancel

    def stream(
        self,
        method: str,
        metadata: Metadata,
        respond: Callable[[bytes], None],
        done: StreamDone,
        deadline_s: float | None = None,
    ) -> ProxiedStream:
        stream = ProxiedStream(partial(self._exchange.stream, method, _forwarded(metadata)), respond, done)
        if deadline_s is not None:
            stream.limit(deadline_s)
        if method not in DOWNLOADS:
            self._lasting.add(stream)
            stream.task.add_done_callback(lambda _task: self._lasting.discard(stream))
        return stream

    def start(self, route: Route, body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel | None:
        return route.start(body, context, done, expires_at)

    def open(
        self, route: StreamRoute, context: Context, responses: Responses, done: StreamDone, expires_at: float | None
    ) -> CallStream:
        stream = route.open(context, responses, done)
        if expires_at is not None:
            cast(ProxiedStream, stream).limit(expires_at - asyncio.get_running_loop().time())
        return stream

    def unknown(self, method: str) -> EtcdError:
        """The error of a port without calls."""
        return EtcdError.of(errors.Code.UNIMPLEMENTED, errors.unknown_service_text(method[1:].rpartition("/")[0]))

    def end_lasting(self) -> None:
        for stream in list(self._lasting):
            stream.end(errors.STOPPED)

    def _start(self, path: str, body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel:
        left_s = None if expires_at is None else expires_at - asyncio.get_running_loop().time()
        return self.unary(path, body, context.metadata, done, left_s)

    def _open(self, path: str, context: Context, responses: Responses, done: StreamDone) -> ProxiedStream:
        return self.stream(path, context.metadata, responses.send, done)


class ProxiedStream:
    """One stream of a client; implements `CallStream`."""

    def __init__(
        self,
        answers_to: Callable[[AsyncIterator[bytes]], AsyncGenerator[bytes, None]],
        respond: Callable[[bytes], None],
        done: StreamDone,
    ) -> None:
        self._requests: asyncio.Queue[bytes | None] = asyncio.Queue()  # None: the end
        self._queued_bytes = 0
        self._done: StreamDone | None = done  # until the end
        self._timer: asyncio.TimerHandle | None = None
        self._is_wanted = asyncio.Event()
        self._is_wanted.set()
        self.task = asyncio.create_task(self._run(answers_to(self._received()), respond))

    def send(self, body: bytes) -> None:
        """Raises CallFailed if too many requests wait."""
        if self._queued_bytes > QUEUED_BYTES_MAX:
            raise CallFailed(errors.TOO_MANY_REQUESTS)
        self._queued_bytes += len(body) + REQUEST_BYTES
        self._requests.put_nowait(body)

    def half_close(self) -> None:
        self._requests.put_nowait(None)

    def cancel(self) -> None:
        self._done = None
        self.task.cancel()
        if self._timer is not None:
            self._timer.cancel()

    def pause(self) -> None:
        self._is_wanted.clear()

    def resume(self) -> None:
        self._is_wanted.set()

    def limit(self, seconds: float) -> None:
        """End the stream after this time."""
        self._timer = asyncio.get_running_loop().call_later(seconds, self.end, errors.CONTEXT_DEADLINE_EXCEEDED)

    def end(self, error: EtcdError | None) -> None:
        """Report the outcome to the client, unless the stream is over."""
        if (done := self._done) is not None:
            self.cancel()
            done(error)

    async def _run(self, answers: AsyncGenerator[bytes, None], respond: Callable[[bytes], None]) -> None:
        try:
            async with aclosing(answers):
                async for answer in answers:
                    await self._is_wanted.wait()
                    if self._done is not None:
                        respond(answer)
        except Exception as error:  # any fault here affects this call only
            self.end(faults.outcome(error))
        else:
            self.end(None)

    async def _received(self) -> AsyncIterator[bytes]:
        while (request := await self._requests.get()) is not None:
            self._queued_bytes -= len(request) + REQUEST_BYTES
            yield request


def _forwarded(metadata: Metadata) -> Headers:
    """The client's own metadata, such as its token, hasleader and its version. The port has decoded binary values."""
    return tuple(
        (name, b64encode(value.encode(errors="surrogateescape")).decode() if name.endswith("-bin") else value)
        for name, value in metadata.items()
        if not name.startswith(NOT_FORWARDED)
    )
