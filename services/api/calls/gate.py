"""Lets a call use a new feature only when all members of the cluster know it (`wire.levels`)."""

from __future__ import annotations

from collections.abc import Callable

from quorate.api.calls.faults import after
from quorate.api.calls.protocols import Done
from quorate.api.calls.ring import Ring
from quorate.wire.levels import Feature
from quorate.wire.messages import ClusterOp


class Gate:
    """The first use of a feature raises the level of the cluster; after that, older versions cannot take part."""

    def __init__(self, ring: Ring) -> None:
        self._ring = ring

    def allows(self, feature: Feature) -> bool:
        """Whether the feature is in use already. For features that no client asks for, and that may wait for others."""
        role = self._ring.role
        return role is not None and role.level >= feature.level

    def require(self, feature: Feature, done: Done, expires_at: float | None, proceed: Callable[[], object]) -> None:
        """Call `proceed` if the feature may be used now, else `done` with an error that names the members in the way.

        `proceed` may raise CallFailed.
        """
        if self.allows(feature):
            proceed()
            return
        self._ring.call(ClusterOp.LEVEL, bytes((feature.level,)), after(done, proceed), expires_at)
