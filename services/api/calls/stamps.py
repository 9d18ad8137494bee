"""Records who changes what, and when (--record-changes): each chunk of changes gets a stamp with the time.

The first member with this setting raises the level of the cluster, as soon as all members know stamps (`wire.levels`).
"""

from __future__ import annotations

from typing import Final

from quorate.api.calls.gate import Gate
from quorate.api.calls.ring import Ring
from quorate.node import logs
from quorate.wire import system
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.levels import WHO_AND_WHEN
from quorate.wire.messages import stamp

log = logs.named("cluster")

RETRY_S: Final = 1.0  # after a member was too old or not connected
COMPLAINTS: Final = range(9, 1 << 32, 3600)  # refusals that are logged: after ten seconds, then once an hour


class Stamper:
    """Asks for permission until the cluster gives it, then stamps all changes of this worker."""

    def __init__(self, ring: Ring) -> None:
        self._ring = ring
        self._gate = Gate(ring)
        self._is_pending = False
        self._refusals = 0
        ring.on_role(lambda _role: self._maybe_request())

    @property
    def is_on(self) -> bool:
        """Whether changes are stamped."""
        return self._ring.writes.stamp is not None

    def _maybe_request(self) -> None:
        if self.is_on or self._is_pending or not self._ring.has_leader:
            return
        self._is_pending = True
        try:
            self._gate.require(WHO_AND_WHEN, self._refused, None, self._begin)
        except CallFailed as failed:
            self._refused(failed.error, b"")

    def _begin(self) -> None:
        self._is_pending = False
        self._ring.writes.stamp = _now
        log.info("recording the user and the time of changes")

    def _refused(self, error: EtcdError | None, _answer: bytes) -> None:
        if error and self._refusals in COMPLAINTS:
            log.warn("changes are not recorded yet", reason=error.text)
        self._refusals += 1
        self._ring.at(self._ring.now() + RETRY_S, self._retry)

    def _retry(self) -> None:
        self._is_pending = False
        self._maybe_request()


def _now() -> bytes:
    return stamp(system.clock.time())
