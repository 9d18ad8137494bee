"""The budget of each request below /v1: memory, processor time, and turns for questions that keep storage busy.

`routing` opens a budget for every request and `store` charges every read to it, so a route needs no limits of its own.
Memory is counted as the size that the data has in JSON.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Iterable
from typing import Final, TypeVar

from quorate.api.http.rest.problems import RestError
from quorate.wire.errors import Code

T = TypeVar("T")
MIB: Final = 1024 * 1024
PAGE_BYTES: Final = 4 * MIB  # a list ends here, and names its next page
VALUES_PER_REQUEST: Final = 16  # of the largest size: two versions of a key, each six times as large in JSON
REQUEST_BYTES_MIN: Final = 32 * MIB
REQUESTS_PER_WORKER: Final = 4  # of the largest size
SMALL_BYTES: Final = 64 * 1024  # as much as a request's head; granted even if large requests hold all memory
WORK_S_MAX: Final = 10.0  # of api's event loop
SLICE_S: Final = 0.0003  # of work, before other requests run
PAUSE_S: Final = 0.001  # the resolution of the event loop's timers
PAUSE_TIMES: Final = 3  # a pause is so many times its slice: a put needs several turns, and should meet one slice
TURN_WAIT_S: Final = 2.0  # then the answer is 429
REST_S_MAX: Final = 0.05
_CONTROLS: Final = bytes(set(range(32)) - set(b"\0\t\n\r"))  # a value with a zero byte is sent in base64


def json_bytes(data: bytes) -> int:
    """The approximate size in JSON, where a control character takes six bytes."""
    return 6 * len(data) - 5 * len(data.translate(None, _CONTROLS))


def too_much(limit: str) -> RestError:
    """The error for a request that exceeds a limit by itself."""
    detail = f"the answer needs more than {limit}: ask for fewer keys or revisions, or for a longer prefix"
    return RestError(400, "too-much", detail, Code.RESOURCE_EXHAUSTED)


def _busy(reason: str) -> RestError:
    return RestError(429, "busy", f"{reason}: ask again in a moment", Code.RESOURCE_EXHAUSTED)


async def acquire(turn: asyncio.Lock) -> None:
    """Wait briefly for a turn. Raises RestError if it does not come."""
    try:
        async with asyncio.timeout(TURN_WAIT_S):
            await turn.acquire()
    except TimeoutError:
        raise _busy("another question of this kind is still running here") from None


class Memory:
    """The memory that all requests of an api worker share."""

    def __init__(self, value_bytes_max: int) -> None:
        self.request_bytes_max = max(REQUEST_BYTES_MIN, VALUES_PER_REQUEST * value_bytes_max)
        self.bytes_max = REQUESTS_PER_WORKER * self.request_bytes_max
        self.held_bytes = 0


class Budget:
    """The memory and the processor time of one request. Its methods raise RestError beyond a limit."""

    def __init__(self, memory: Memory) -> None:
        self.held_bytes = 0
        self._memory = memory
        self._worked_s = 0.0
        self._slice_began = 0.0  # 0 after a wait

    @property
    def has_page(self) -> bool:
        """Whether a list has enough for one answer."""
        return self.held_bytes >= PAGE_BYTES

    def charge(self, size: int) -> None:
        """Count memory that the request holds from now on."""
        memory = self._memory
        if self.held_bytes + size > memory.request_bytes_max:
            raise too_much(f"{memory.request_bytes_max // MIB} MiB")
        if self.held_bytes + size > SMALL_BYTES and memory.held_bytes + size > memory.bytes_max:
            raise _busy(f"other requests hold the {memory.bytes_max // MIB} MiB that this member has for them")
        self.hold(self.held_bytes + size)

    def hold(self, size: int) -> None:
        """Set the memory that the request holds, without a check."""
        self._memory.held_bytes += size - self.held_bytes
        self.held_bytes = size

    def renew(self) -> None:
        """Return the memory and reset the time, after each part of a stream."""
        self.hold(0)
        self.renew_time()

    def renew_time(self) -> None:
        """Reset only the time, after each part of a download."""
        self._worked_s = self._slice_began = 0.0

    def close(self) -> None:
        """Return the memory for good. Tasks that outlive their request no longer draw on the shared memory."""
        self.hold(0)
        self._memory = Memory(0)

    def note_wait(self) -> None:
        """Record that the request has waited, which is no work."""
        self._slice_began = 0.0

    async def pause(self) -> None:
        """Let other requests run if this one has worked for a slice. Await it in every loop over users' data."""
        now = time.thread_time()
        self._slice_began = self._slice_began or now
        if now - self._slice_began > SLICE_S:
            self._worked_s += now - self._slice_began
            if self._worked_s > WORK_S_MAX:
                raise too_much(f"{WORK_S_MAX:g} s of processor time")
            await asyncio.sleep(min(max(PAUSE_S, PAUSE_TIMES * (now - self._slice_began)), REST_S_MAX))
            self._slice_began = time.thread_time()

    async def paced(self, items: Iterable[T]) -> AsyncIterator[T]:
        """The items, with pauses."""
        for item in items:
            await self.pause()
            yield item
