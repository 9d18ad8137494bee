"""Checks the quota in the api worker: a write that cannot fit is refused before it is written to the log.

Storage reports the remaining space whenever it changes. A request's size is checked only when little space is left.
Storage still checks again when it applies a write, for writes that were in progress when the space ran out.
"""

from __future__ import annotations

from typing import Final

from quorate.api.calls.protocols import Done
from quorate.api.calls.ring import Ring
from quorate.wire import errors
from quorate.wire.errors import EtcdError
from quorate.wire.identity import NODE
from quorate.wire.messages import SPACE, UNBOUNDED, Kind, Op, Part

NEAR_BYTES: Final = 64 * 1024 * 1024  # far more than one request and all writes in progress of a worker


class Quota:
    """The remaining space as this worker knows it. `is_near` says whether requests have to be checked."""

    def __init__(self, ring: Ring) -> None:
        self.is_near = False
        self._ring = ring
        self._left_bytes = UNBOUNDED
        ring.on_message(Part.STORAGE, Kind.SPACE, self._learn)

    def refuses(self, cost_bytes: int, done: Done, expires_at: float | None) -> bool:
        """Whether a change of this size does not fit. If so, `done` gets the error once storage has raised this
        member's alarm, or has failed to raise it.
        """
        if not cost_bytes or cost_bytes < self._left_bytes:
            return False

        def refused(_error: EtcdError | None, _response: bytes) -> None:
            done(errors.NO_SPACE, b"")

        self._ring.add(self._ring.local, Op.OUT_OF_SPACE, cost_bytes.to_bytes(8, "little"), refused, expires_at, NODE)
        return True

    def _learn(self, body: bytes) -> None:
        (self._left_bytes,) = SPACE.unpack(body)
        self.is_near = self._left_bytes < NEAR_BYTES
