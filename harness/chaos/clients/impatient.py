"""Clients that give their writes up quickly, for the rules of `harness.checking.abandoned`."""

from __future__ import annotations

import asyncio
import random
import time
from contextlib import suppress
from typing import Final

import grpc

from harness.chaos.calls import AsyncCaller, refusal
from harness.chaos.clients.crowd import Crowd, never_sent, surely_without_effect
from harness.checking.abandoned import CONFIRM_S, Abandoned, Acknowledged
from harness.checking.history import Fate, Kind, Operation
from quorate.proto import rpc_pb2

KEY: Final = b"impatient"
PATIENCE_S: Final = (0.1, 0.3, 0.5)
PAUSE_S: Final = 0.03
STATUS_S: Final = 2.0


class Impatient:
    """Puts at one member. After each failure it asks that member for its term, on the same connection."""

    def __init__(self, crowd: Crowd, number: int, caller: AsyncCaller) -> None:
        self.operations: list[Operation] = []
        self.abandoned: list[Abandoned] = []
        self.acknowledged: list[Acknowledged] = []
        self._crowd = crowd
        self._number = number
        self._caller = caller
        self._dice = random.Random(f"impatient {crowd.seed} {number}")

    async def run(self) -> None:
        while not self._crowd.stopping.is_set():
            await self._put(b"%d/%d" % (self._number, len(self.operations)))
            await asyncio.sleep(PAUSE_S)

    async def _put(self, value: bytes) -> None:
        invoked = time.monotonic_ns()
        call = (self._number, Kind.PUT, KEY, value, 0, invoked)
        request = rpc_pb2.PutRequest(key=KEY, value=value)
        try:
            header = (await self._caller.unary("KV/Put", request, self._dice.choice(PATIENCE_S))).header
        except grpc.RpcError as error:
            if never_sent(refusal(error)) or surely_without_effect(refusal(error)):
                self.operations.append(Operation(*call, time.monotonic_ns(), Fate.REFUSED))
                await self._crowd.failed(refusal(error))
                return
            self.operations.append(Operation(*call, time.monotonic_ns(), Fate.UNKNOWN))
            with suppress(grpc.RpcError):
                await self._term()
                await asyncio.sleep(CONFIRM_S)
                self.abandoned.append(Abandoned(value, await self._term()))
        else:
            self.operations.append(Operation(*call, time.monotonic_ns(), Fate.DONE, header.revision))
            self.acknowledged.append(Acknowledged(header.revision, header.raft_term))

    async def _term(self) -> int:
        return int((await self._caller.unary("Maintenance/Status", rpc_pb2.StatusRequest(), STATUS_S)).raftTerm)
