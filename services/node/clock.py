"""The clock that a service is given: `system.clock`, or one that a test controls."""

from typing import Protocol


class Clock(Protocol):
    """A clock that never goes back. Only differences between its values have a meaning."""

    def monotonic(self) -> float:
        """Seconds."""
        ...
