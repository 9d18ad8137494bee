"""A worker's report about its clients, and the sum of the reports of several workers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from quorate.api.clients.connections import Clients
from quorate.api.clients.usage import ClientIdentity

CALL_BYTES: Final = 10 * 1024  # in the order of clients, this traffic weighs as much as one call


@dataclass(slots=True)
class Row:
    """One client. Rates are per second."""

    client: ClientIdentity
    calls: float = 0.0
    refused: float = 0.0
    received_bytes: float = 0.0
    sent_bytes: float = 0.0
    connections: int = 0
    watchers: int = 0
    prefixes: dict[str, float] = field(default_factory=dict)  # calls by prefix, whose bytes are read as Latin-1

    @property
    def weight(self) -> tuple[float, int]:
        """Greater for a busier client."""
        return self.calls + (self.received_bytes + self.sent_bytes) / CALL_BYTES, self.watchers

    @property
    def prefix(self) -> bytes:
        """The prefix with most calls; empty if none is known."""
        return max(self.prefixes, key=self.prefixes.__getitem__, default="").encode("latin-1")

    def add(self, other: Row) -> None:
        self.calls += other.calls
        self.refused += other.refused
        self.received_bytes += other.received_bytes
        self.sent_bytes += other.sent_bytes
        self.connections += other.connections
        self.watchers += other.watchers
        for prefix, calls in other.prefixes.items():
            self.prefixes[prefix] = self.prefixes.get(prefix, 0.0) + calls


def rows_of(clients: Clients, now: float) -> list[Row]:
    """The clients of a worker that have load or a connection, the busiest first."""
    connections = clients.open_connections(now)
    usages, seconds = clients.usages.recent(now)
    rows = {}
    for client, usage in usages.items():
        rates = (count / seconds for count in (usage.calls, usage.refused, usage.received_bytes, usage.sent_bytes))
        row = rows[client] = Row(client)
        row.calls, row.refused, row.received_bytes, row.sent_bytes = rates
        for prefix, calls in Counter(usage.prefixes).most_common(2):  # the second may win in the sum of the workers
            row.prefixes[prefix.decode("latin-1")] = calls / seconds
    for client, connection in connections:
        row = rows.get(client) or rows.setdefault(client, Row(client))
        row.connections += 1
        row.watchers += (watchers := connection.watchers)
        if watchers and connection.prefix and not row.prefixes:
            row.prefixes[connection.prefix.decode("latin-1")] = 0.0
    return sorted(rows.values(), key=lambda row: row.weight, reverse=True)


def summed(rows: Iterable[Row]) -> list[Row]:
    """One row for each client."""
    sums: dict[ClientIdentity, Row] = {}
    for row in rows:
        sums.setdefault(row.client, Row(row.client)).add(row)
    return list(sums.values())
