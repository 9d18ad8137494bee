"""State shared by all clients of a run: when to stop, the request rate, and the errors seen."""

from __future__ import annotations

import asyncio
import random
from typing import Final

from harness.chaos.users import TOKEN_TROUBLE
from quorate.wire import errors

# Rejected before it got a place in the log.
WITHOUT_EFFECT: Final = (
    "etcdserver: too many requests",
    "etcdserver: mvcc: database space exceeded",
    "etcdserver: mvcc: required revision has been compacted",
    "etcdserver: requested lease not found",
)
# Rejected because of the caller, before the request itself was checked.
UNAUTHORIZED: Final = (*TOKEN_TROUBLE, errors.PERMISSION_DENIED.text)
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
LOGIN_PAUSE_S: Final = 0.02
PAUSE_AFTER_FAILURE_S: Final = 0.3  # repeating the call at once would only keep the member busy


class Crowd:
    """The clients of one run. `rate` is their common goal, in operations per second."""

    def __init__(self, seed: int, rate: float) -> None:
        self.seed = seed
        self.stopping = asyncio.Event()
        self.done = 0
        self.last_seen = 1  # highest revision that a collector received
        self.failures: dict[str, int] = {}
        self.unexpected: dict[str, int] = {}
        self.clients = 1
        self._rate = rate

    async def pace(self, dice: random.Random) -> None:
        """Wait until this client may send its next call."""
        await asyncio.sleep(dice.random() * 2 * self.clients / self._rate * 0.8)

    async def failed(self, refused: tuple[str, str]) -> None:
        """Count an error, then pause."""
        code, text = refused
        text = _shortened(text)
        self.failures[f"{code} {text}"] = self.failures.get(f"{code} {text}", 0) + 1
        if code not in EXPECTED_CODES and text not in EXPECTED:
            self.unexpected[f"{code} {text}"] = self.unexpected.get(f"{code} {text}", 0) + 1
        await asyncio.sleep(PAUSE_AFTER_FAILURE_S if text not in TOKEN_TROUBLE else LOGIN_PAUSE_S)


def surely_without_effect(refused: tuple[str, str]) -> bool:
    return refused[1] in WITHOUT_EFFECT or refused[1] in UNAUTHORIZED


def never_sent(refused: tuple[str, str]) -> bool:
    """Whether the call never left the client. It is then no operation: the log cannot contain it."""
    return NOT_CONNECTED in refused[1]


def _shortened(text: str) -> str:
    """Cut off grpc's addresses and file descriptors, which differ each time."""
    for beginning in (NOT_CONNECTED, "Socket closed", "recvmsg:", "ipv4:", "GOAWAY"):
        if beginning in text:
            return beginning
    return text
