"""Carries out requests to the store of the v2 API."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from quorate.api.calls.dispatch import CallLimits
from quorate.api.calls.gate import Gate
from quorate.api.calls.lanes import Lane
from quorate.api.calls.protocols import Cancel, Done, response_of
from quorate.api.calls.ring import Ring
from quorate.wire import errors, system, v2
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.levels import V2_STORE
from quorate.wire.messages import Op

DEPTH_MAX: Final = 256  # parts of a path; etcd has no limit, and needs memory by the square of the depth
WAITS_MAX: Final = 10_000  # of one worker: half of the calls that may wait there, so that others find a place


class V2Store:
    """The store of the v2 API as an api worker sees it.

    The methods raise V2Error, with RAFT_INTERNAL if the cluster did not answer.
    """

    def __init__(self, ring: Ring, limits: CallLimits) -> None:
        self._ring = ring
        self._limits = limits
        self._gate = Gate(ring)
        self._waits = 0
        self.is_stopping = asyncio.Event()

    async def do(self, request: v2.V2Request) -> v2.Event:
        """Carry out a request."""
        if request.path.count(b"/") > DEPTH_MAX:
            raise v2.V2Error(v2.Ecode.INVALID_FIELD, b"a key has at most %d parts" % (DEPTH_MAX - 1))
        ring = self._ring
        lane = {v2.V2Method.GET: ring.local, v2.V2Method.QGET: ring.reads}.get(request.method, ring.writes)
        return v2.unpack_answer(await self._call(lane, Op.V2, request._replace(time_ns=system.clock.time_ns()).pack()))

    async def wait(self, wait: v2.Wait) -> v2.Event:
        """The next event that the client waits for. Without a `start_index`, the index of the store at once.

        Cancel it when the client is gone. V2Error with EVENT_INDEX_CLEARED if such an event may be forgotten.
        """
        while True:
            if self._waits >= WAITS_MAX:
                raise v2.V2Error(v2.Ecode.RAFT_INTERNAL, errors.TOO_MANY_REQUESTS.text.encode())
            self._waits += 1
            event = v2.unpack_answer(
                await self._call(self._ring.slow_reads, Op.V2_WAIT, wait.pack(), self._note_answer)
            )
            if event.action != v2.NOTHING or not wait.start_index:
                return event
            wait = wait._replace(since_index=max(wait.since_index, event.etcd_index + 1))

    async def stats(self) -> bytes:
        """The store's counters as JSON."""
        return await self._call(self._ring.local, Op.V2_STATISTICS, b"")

    def _note_answer(self) -> None:
        """Process the answer to a wait. The ring keeps its place until then, even if the client has left."""
        self._waits -= 1

    async def _call(self, lane: Lane, op: Op, body: bytes, when_answered: Callable[[], None] = lambda: None) -> bytes:
        is_sent = False

        def start(done: Done) -> Cancel | None:
            nonlocal is_sent

            def answered(error: EtcdError | None, response: bytes) -> None:
                when_answered()
                done(error, response)

            cancel = self._ring.add(lane, op, body, answered)
            is_sent = True
            return cancel

        try:
            self._limits.check_size(body)
            if lane is self._ring.writes:
                await response_of(lambda done: self._gate.require(V2_STORE, done, None, lambda: done(None, b"")))
            return await response_of(start)
        except CallFailed as failed:
            if not is_sent:
                when_answered()
            raise v2.V2Error(v2.Ecode.RAFT_INTERNAL, failed.error.text.encode()) from None
