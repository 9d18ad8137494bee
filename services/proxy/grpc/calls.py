"""Lets the JSON gateway make its calls through the proxy, with the same answers as over gRPC."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing

from quorate.api.calls import faults
from quorate.api.calls.protocols import Cancel, Done, Metadata
from quorate.proxy.grpc.exchange import Exchange
from quorate.wire.errors import CONTEXT_DEADLINE_EXCEEDED, EtcdError

Converse = Callable[[AsyncIterator[bytes]], AsyncGenerator[bytes, None]]


class JsonCalls:
    """The calls of the gateway."""

    def __init__(self, exchange: Exchange) -> None:
        self._exchange = exchange

    def unary(
        self, method: str, body: bytes, metadata: Metadata, done: Done, deadline_s: float | None = None
    ) -> Cancel | None:
        """Start a call with one answer."""

        async def ask() -> None:
            try:
                async with asyncio.timeout(deadline_s):
                    answer = await self._exchange.ask(method, body, list(metadata.items()), deadline_s)
            except Exception as error:  # any fault here affects this call only
                done(_outcome(error), b"")
            else:
                done(None, answer)

        task = asyncio.get_running_loop().create_task(ask())

        def cancel() -> None:
            task.cancel()

        return cancel

    def stream(
        self,
        method: str,
        metadata: Metadata,
        respond: Callable[[bytes], None],
        done: Callable[[EtcdError | None], None],
        deadline_s: float | None = None,
    ) -> Stream:
        """Open a stream."""
        return Stream(
            lambda requests: self._exchange.converse(method, requests, list(metadata.items()), deadline_s),
            respond,
            done,
            deadline_s,
        )


class Stream:
    """One stream of the gateway."""

    def __init__(
        self,
        converse: Converse,
        respond: Callable[[bytes], None],
        done: Callable[[EtcdError | None], None],
        deadline_s: float | None,
    ) -> None:
        self._requests: asyncio.Queue[bytes | None] = asyncio.Queue()  # None: the end
        self._runs = asyncio.Event()
        self._runs.set()
        self._task = asyncio.get_running_loop().create_task(self._run(converse, respond, done, deadline_s))

    def send(self, body: bytes) -> None:
        """Send one more request."""
        self._requests.put_nowait(body)

    def half_close(self) -> None:
        """Signal the end of the requests."""
        self._requests.put_nowait(None)

    def cancel(self) -> None:
        """Cancel the call."""
        self._task.cancel()

    def pause(self) -> None:
        """Deliver no answers until `resume`."""
        self._runs.clear()

    def resume(self) -> None:
        """Continue to deliver answers."""
        self._runs.set()

    async def _run(
        self,
        converse: Converse,
        respond: Callable[[bytes], None],
        done: Callable[[EtcdError | None], None],
        deadline_s: float | None,
    ) -> None:
        try:
            async with asyncio.timeout(deadline_s), aclosing(converse(self._received())) as answers:
                async for answer in answers:
                    await self._runs.wait()
                    respond(answer)
        except Exception as error:  # any fault here affects this call only
            done(_outcome(error))
        else:
            done(None)

    async def _received(self) -> AsyncIterator[bytes]:
        while (request := await self._requests.get()) is not None:
            yield request


def _outcome(error: Exception) -> EtcdError:
    if isinstance(error, TimeoutError):
        return CONTEXT_DEADLINE_EXCEEDED
    return faults.outcome(error)
