"""The real store of the v2 API without the processes between it and the HTTP side."""

import asyncio
from typing import Final

from quorate.storage.v2.store import V2Tree
from quorate.wire import v2

NOON_NS: Final = 1_700_000_000_000_000_000  # 2023-11-14T22:13:20Z


class FakeV2Store:
    """Has the methods of `calls.v2.V2Store`. `now_ns` is the time of all requests."""

    def __init__(self) -> None:
        self.store: V2Tree[int] = V2Tree()
        self.now_ns = NOON_NS
        self.is_stopping = asyncio.Event()
        self._waiting: dict[int, asyncio.Future[v2.Event]] = {}
        self._asked = 0

    async def do(self, request: v2.V2Request) -> v2.Event:
        sent = v2.V2Request.unpack(request._replace(time_ns=self.now_ns).pack())
        try:
            return v2.unpack_answer(self.store.do(sent)._replace(raft_index=9, raft_term=2).pack())
        finally:
            self._answer()

    async def wait(self, wait: v2.Wait) -> v2.Event:
        event = self.store.wait(wait)
        if event is not None:
            return event._replace(raft_index=9, raft_term=2)
        self._asked += 1
        self.store.waits.add(self._asked, wait)
        self._waiting[self._asked] = asyncio.get_running_loop().create_future()
        return await self._waiting[self._asked]

    def expire(self) -> None:
        """Remove what has expired."""
        self.store.expire(self.now_ns)
        self._answer()

    async def stats(self) -> bytes:
        return self.store.statistics.text(len(self.store.waits)).encode()

    def _answer(self) -> None:
        for place, event in self.store.waits.ready(0.0):
            answer = self._waiting.pop(place)
            if not answer.done():
                answer.set_result(event)
