"""Checks permissions for calls that storage does not carry out: storage is asked first whether the caller may make
them.
"""

from __future__ import annotations

from collections.abc import Callable

from quorate.api.calls.dispatch import Context
from quorate.api.calls.faults import after
from quorate.api.calls.protocols import Done, response_of
from quorate.api.calls.ring import Ring
from quorate.wire.identity import Need
from quorate.wire.messages import Op


class PermissionCheck:
    """Asks storage even while auth is off. A cached state could miss that auth was just enabled."""

    def __init__(self, ring: Ring) -> None:
        self._ring = ring

    def check(
        self, need: Need, context: Context, done: Done, expires_at: float | None, proceed: Callable[[], object]
    ) -> None:
        """Call `proceed` if the caller has permission, else `done` with the refusal. `proceed` may raise CallFailed."""
        self._ring.add(
            self._ring.local, Op.PERMISSION, bytes((need,)), after(done, proceed), expires_at, context.identity
        )

    async def require(self, need: Need, context: Context, expires_at: float | None) -> None:
        """Return if the caller has permission. Raises CallFailed."""
        await response_of(lambda done: self.check(need, context, done, expires_at, lambda: done(None, b"")))
