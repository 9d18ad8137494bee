"""The load of each client during the last seconds. Pure.

A client is an address without a port, a user and an API. So a program counts as one client, whether it has a hundred
connections or opens a new one for each call.

The sums of two periods are kept, the current one and the one before. A rate is their mean, so it covers between one and
two periods. No timer is needed: the first use in a new period drops the oldest.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, NamedTuple

PERIOD_S: Final = 5.0
CLIENTS_MAX: Final = 4_096  # of one period, with at most two kilobytes each; further ones are summed up as OTHERS
PREFIXES_MAX: Final = 8  # of one client; a prefix with more than an eighth of its calls is certainly among them


class ClientIdentity(NamedTuple):
    """The sender of calls."""

    address: str
    user: str  # empty without a login or a certificate
    api: str  # grpc, gateway, v1, v2, or http for probes and other pages


OTHERS: Final = ClientIdentity("others", "", "")


@dataclass(slots=True)
class ClientUsage:
    """The sums of one client."""

    calls: int = 0
    refused: int = 0  # of these calls, by a limit
    received_bytes: int = 0
    sent_bytes: int = 0
    prefixes: dict[bytes, int] = field(default_factory=dict)  # estimated calls

    def count_prefix(self, prefix: bytes, calls: int) -> None:
        """A new prefix replaces the rarest one and inherits its count (Metwally et al., Space-Saving)."""
        prefixes = self.prefixes
        if prefix not in prefixes and len(prefixes) >= PREFIXES_MAX:
            calls += prefixes.pop(min(prefixes, key=prefixes.__getitem__))
        prefixes[prefix] = prefixes.get(prefix, 0) + calls

    def add(self, other: ClientUsage) -> None:
        self.calls += other.calls
        self.refused += other.refused
        self.received_bytes += other.received_bytes
        self.sent_bytes += other.sent_bytes
        for prefix, calls in other.prefixes.items():
            self.prefixes[prefix] = self.prefixes.get(prefix, 0) + calls


class Usages:
    """The sums of all clients of a worker. Times are in seconds of a monotonic clock."""

    def __init__(self) -> None:
        self._period = 0.0
        self._current: dict[ClientIdentity, ClientUsage] = {}
        self._before: dict[ClientIdentity, ClientUsage] = {}

    def of(self, client: ClientIdentity, now: float) -> ClientUsage:
        """The sums to which the present load of a client is added."""
        if now // PERIOD_S != self._period:
            self._advance(now)
        usage = self._current.get(client)
        if usage is None:
            usage = self._current.setdefault(client if len(self._current) < CLIENTS_MAX else OTHERS, ClientUsage())
        return usage

    def recent(self, now: float) -> tuple[dict[ClientIdentity, ClientUsage], float]:
        """The sums of both periods, and the seconds that they cover."""
        self._advance(now)
        sums: dict[ClientIdentity, ClientUsage] = {}
        for period in (self._before, self._current):
            for client, usage in period.items():
                sums.setdefault(client, ClientUsage()).add(usage)
        return sums, PERIOD_S + now % PERIOD_S

    def _advance(self, now: float) -> None:
        period = now // PERIOD_S
        if period != self._period:
            self._before = self._current if period == self._period + 1 else {}
            self._current, self._period = {}, period
