"""Sends requests to an ASGI application without a socket: complete ones through httpx, streams step by step."""

import asyncio
from collections.abc import Awaitable
from typing import Any, TypeVar

import httpx

from quorate.api.http.asgi import App, Message, Scope

T = TypeVar("T")
BASE_URL = "http://localhost:2379"
TIMEOUT_S = 10


def request(app: App, method: str, path: str, base_url: str = BASE_URL, **options: Any) -> httpx.Response:
    """Send one request and return the answer."""

    async def ask() -> httpx.Response:
        async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url=base_url) as client:
            return await client.request(method, path, **options)

    return asyncio.run(ask())


def post(app: App, path: str, **options: Any) -> httpx.Response:
    return request(app, "POST", path, **options)


class Conversation:
    """A running application, whose messages the test sends and reads one by one."""

    def __init__(self, app: App, scope: Scope) -> None:
        self._to_app: asyncio.Queue[Message] = asyncio.Queue()
        self._from_app: asyncio.Queue[Message] = asyncio.Queue()
        self.reading = asyncio.Event()
        self.reading.set()
        self._task = asyncio.ensure_future(app(scope, self._to_app.get, self._take))

    async def _take(self, message: Message) -> None:
        await self.reading.wait()
        await self._from_app.put(message)

    def disconnect(self) -> None:
        self._to_app.put_nowait({"type": "http.disconnect"})

    def abort(self) -> None:
        """Cancel the application, as the port does when the client of a POST disconnects."""
        self._task.cancel()

    async def next(self) -> Message:
        return await within(self._from_app.get())

    async def end(self) -> None:
        await within(self._task)


class Exchange(Conversation):
    """One POST whose body is sent, and whose answer is read, piece by piece."""

    def __init__(self, app: App, path: str, headers: tuple[tuple[bytes, bytes], ...] = ()) -> None:
        scope = {"type": "http", "method": "POST", "path": path, "scheme": "http", "headers": list(headers)}
        super().__init__(app, scope)

    def send(self, body: bytes, more: bool = True) -> None:
        self._to_app.put_nowait({"type": "http.request", "body": body, "more_body": more})


async def within(what: Awaitable[T]) -> T:
    return await asyncio.wait_for(what, TIMEOUT_S)
