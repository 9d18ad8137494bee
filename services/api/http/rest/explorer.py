"""Sends questions that etcd's API has no call for to the storage process of this node, under a caller's identity."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final, Literal

from quorate.api.calls.dispatch import Context, NodeCalls, Route
from quorate.api.calls.protocols import Done, Metadata, awaited
from quorate.proto import explore_pb2 as explore
from quorate.wire import errors
from quorate.wire.errors import CallFailed
from quorate.wire.messages import Op

if TYPE_CHECKING:
    from quorate.api.calls.ring import Ring

# `current` sees every write acknowledged before the question. `local` reads what this member has applied, for the rest
# of an answer. `heavy` is `local` with no time limit but the question's own.
Way = Literal["current", "local", "heavy"]
TRIES: Final = 2  # users or roles may change while a question is in transit


class RingExplorer:
    """Sends questions to storage over the ring."""

    def __init__(self, ring: Ring, calls: NodeCalls) -> None:
        self._ring = ring
        self._calls = calls

    async def query(
        self, question: explore.Question, metadata: Metadata, deadline_s: float | None, way: Way = "current"
    ) -> explore.Answer:
        """Return the answer. Raises CallFailed."""
        body = question.SerializeToString()
        route = Route(partial(self._start, way), serves_learner=True)
        for tries_left in reversed(range(TRIES)):
            answer, done = awaited()
            expires_at = None if deadline_s is None else self._ring.now() + deadline_s
            self._calls.start(route, body, Context(metadata), done, expires_at)
            try:
                return explore.Answer.FromString(await answer)
            except CallFailed as failed:
                if failed.error.text != errors.AUTH_OLD_REVISION.text or not tries_left:
                    raise
        raise AssertionError("the last try raises")

    def _start(self, way: Way, body: bytes, context: Context, done: Done, expires_at: float | None) -> None:
        ring = self._ring
        lane = {
            "current": ring.local if ring.is_learner else ring.reads,
            "local": ring.local,
            "heavy": ring.slow_reads,
        }[way]
        ring.add(lane, Op.EXPLORE, body, done, expires_at, context.identity)
