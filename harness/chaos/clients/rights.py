"""The clients of `harness.checking.permissions` in a real cluster."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any, Final

from google.protobuf.message import Message

from harness.chaos.calls import PASSWORD, Anonymous, AsyncCaller
from harness.chaos.clients.crowd import ChaosClient, Crowd
from harness.checking.permissions import administer, visit

WAYS: Final = ("put", "range", "txn")
PHASE_S: Final = (0.2, 2.0)
GUEST_PAUSE_S: Final = 0.1


class Administrator(ChaosClient):
    """Makes each call at a random member."""

    def __init__(self, crowd: Crowd, number: int, callers: list[AsyncCaller], begins_s: float) -> None:
        super().__init__(crowd, number, callers[0])
        self._callers = callers
        self._begins_s = begins_s

    async def run(self) -> None:
        script = administer(self, self._begins_s, partial(self.rng.uniform, *PHASE_S), password=PASSWORD)
        async with asyncio.TaskGroup() as group:
            administering = group.create_task(script)
            await self.crowd.stopping.wait()
            administering.cancel()

    async def call(self, request: Message) -> Any:
        self.caller = self.rng.choice(self._callers)
        return await super().call(request)


class Guest(ChaosClient):
    async def act(self) -> None:
        await visit(self, WAYS, isinstance(self.caller.user, Anonymous))

    async def rest(self) -> None:
        await asyncio.sleep(self.rng.random() * 2 * GUEST_PAUSE_S)
