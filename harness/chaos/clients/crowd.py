"""The base of all clients of a run, and their shared state: histories, when to stop, the rate, and the errors seen."""

from __future__ import annotations

import asyncio
import random
import time
from collections import Counter
from typing import Any, Final

import grpc
from google.protobuf.message import Message

from harness.callers.rpc import refusal
from harness.chaos.calls import AsyncCaller
from harness.checking.abandoned import Acknowledged
from harness.checking.client import TOKEN_TROUBLE, UNAUTHORIZED, Client, FailedCall, Histories
from harness.checking.history import Fate
from quorate.proto import rpc_pb2

# Rejected before it got a place in the log.
WITHOUT_EFFECT: Final = (
    "etcdserver: too many requests",
    "etcdserver: mvcc: database space exceeded",
    "etcdserver: mvcc: required revision has been compacted",
    "etcdserver: requested lease not found",
)
# Errors that clients have to expect during faults.
EXPECTED: Final = (
    *WITHOUT_EFFECT,
    *TOKEN_TROUBLE,
    "Deadline Exceeded",
    "etcdserver: request timed out",
    "etcdserver: request timed out, possibly due to previous leader failure",
    "etcdserver: leader changed",
    "etcdserver: no leader",
    "etcdserver: not leader",
    "etcdserver: server stopped",
    "etcdserver: not capable",
    "etcdserver: rpc not supported for learner",
    "etcdserver: mvcc: required revision is a future revision",
    "etcdserver: request cancelled",
    "mutex: session is expired",
    "Internal error from Core",  # grpc.aio's error if the server ends a stream while a request is on its way
)
EXPECTED_CODES: Final = ("DEADLINE_EXCEEDED", "UNAVAILABLE", "CANCELLED")
# grpc's text for a call without a connection: no byte of it left the client.
NOT_CONNECTED: Final = "failed to connect to all addresses"
CALL_S: Final = 3.0
LOGIN_PAUSE_S: Final = 0.02
PAUSE_AFTER_FAILURE_S: Final = 0.3  # repeating the call at once would only keep the member busy


class Crowd:
    """The clients of one run. `rate` is their common goal, in operations per second."""

    def __init__(self, seed: int, rate: float) -> None:
        self.seed = seed
        self.histories = Histories()
        self.stopping = asyncio.Event()
        self.done = 0  # answered calls
        self.last_seen = 1  # highest revision that a collector received
        self.failures = Counter[str]()
        self.unexpected = Counter[str]()
        self.clients = 1
        self._rate = rate

    async def pace(self, dice: random.Random) -> None:
        """Wait until this client may send its next call."""
        await asyncio.sleep(dice.random() * 2 * self.clients / self._rate * 0.8)

    async def failed(self, code: str, text: str) -> None:
        """Count an error, then pause."""
        text = _shortened(text)
        self.failures[f"{code} {text}"] += 1
        if code not in EXPECTED_CODES and text not in EXPECTED:
            self.unexpected[f"{code} {text}"] += 1
        await asyncio.sleep(PAUSE_AFTER_FAILURE_S if text not in TOKEN_TROUBLE else LOGIN_PAUSE_S)


class ChaosClient(Client):
    """Acts and rests in turn until the crowd stops."""

    def __init__(self, crowd: Crowd, number: int, caller: AsyncCaller) -> None:
        super().__init__(crowd.histories, number, random.Random(f"client {crowd.seed} {number}"))
        self.crowd = crowd
        self.caller = caller
        self.timeout_s = CALL_S

    async def run(self) -> None:
        while not self.crowd.stopping.is_set():
            try:
                await self.act()
            except FailedCall as failure:
                await self.back_off(failure)
            await self.rest()

    async def act(self) -> None:
        """Make some calls. A failed call may end the act."""
        raise NotImplementedError

    async def rest(self) -> None:
        """Wait between two acts."""

    def now_ns(self) -> int:
        return time.monotonic_ns()

    async def pause(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def back_off(self, failure: FailedCall) -> None:
        await self.crowd.failed(failure.code, failure.text)

    async def call(self, request: Message) -> Any:
        try:
            answer = await self.caller.unary(request, self.timeout_s)
        except grpc.RpcError as error:
            raise failure_of(error) from error
        self.crowd.done += 1
        if isinstance(request, rpc_pb2.PutRequest):
            self.histories.acknowledged.append(Acknowledged(answer.header.revision, answer.header.raft_term))
        return answer


def failure_of(error: grpc.RpcError) -> FailedCall:
    code, text = refusal(error)
    was_sent = NOT_CONNECTED not in text
    is_refused = not was_sent or text in WITHOUT_EFFECT or text in UNAUTHORIZED
    return FailedCall(Fate.REFUSED if is_refused else Fate.UNKNOWN, code, text, was_sent)


def _shortened(text: str) -> str:
    """Cut off grpc's addresses and file descriptors, which differ each time."""
    for beginning in (NOT_CONNECTED, "Socket closed", "recvmsg:", "ipv4:", "GOAWAY"):
        if beginning in text:
            return beginning
    return text
