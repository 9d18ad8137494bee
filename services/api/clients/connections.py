"""The connections of a worker's clients, and the meter of a gRPC connection.

A meter is a few plain numbers, which the port raises once for each read and each write. They are settled into the sums
of the client after SETTLED_CALLS calls, once a second, and at the end of the connection. Only then is one request
parsed: its key and its caller stand for all calls since the last time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final
from weakref import WeakSet

from quorate.api.calls.dispatch import NO_CONTEXT
from quorate.api.calls.identities import NAME_LETTERS_MAX, user_of
from quorate.api.clients.prefixes import key_in, prefix_of
from quorate.api.clients.shares import Shares
from quorate.api.clients.usage import ClientIdentity, Usages
from quorate.api.http2.events import Event

SETTLED_CALLS: Final = 251  # a prime, so that the samples do not follow a cycle in a client's calls
GRPC: Final = "grpc"


class ClientConnection:
    """One connection."""

    __slots__ = ("__weakref__", "address", "client", "is_spared", "prefix", "transport", "watches")

    def __init__(self, transport: asyncio.Transport) -> None:
        peer = transport.get_extra_info("peername")
        self.address = str(peer[0]).removeprefix("::ffff:") if isinstance(peer, tuple) else "unix"
        self.transport: asyncio.Transport | None = transport  # None after the end
        self.client: ClientIdentity | None = None  # of its latest call
        self.prefix = b""  # of its latest known key
        self.watches = 0  # HTTP requests that wait for changes
        self.is_spared = False  # it carries the request to disconnect a client

    @property
    def watchers(self) -> int:
        return self.watches

    def settle(self, now: float) -> None:
        """Add the load that was not counted yet to the sums of the client."""


class Clients:
    """The load and the connections of all clients of a worker."""

    def __init__(self) -> None:
        self.usages = Usages()
        self.shares = Shares()
        self.connections: WeakSet[ClientConnection] = WeakSet()  # those that have made a call; the ports own them
        self.disconnected = 0  # connections that an operator has closed

    def open_connections(self, now: float) -> list[tuple[ClientIdentity, ClientConnection]]:
        """The open connections with their clients. Their load is settled."""
        connections = [one for one in self.connections if one.transport is not None and not one.transport.is_closing()]
        for connection in connections:
            connection.settle(now)
        return [(connection.client, connection) for connection in connections if connection.client is not None]


class Meter(ClientConnection):
    """A connection over HTTP/2 with its gRPC calls. Each request of a stream is a call."""

    __slots__ = (
        "_clients",
        "_count_watchers",
        "_turn",
        "_user",
        "calls",
        "context",
        "events",
        "received_bytes",
        "refused",
        "sent_bytes",
    )

    def __init__(
        self, clients: Clients, transport: asyncio.Transport, common_name: str, count_watchers: Callable[[], int]
    ) -> None:
        super().__init__(transport)
        self.calls = self.refused = self.received_bytes = self.sent_bytes = 0
        self.events: Sequence[Event] = ()  # of the latest read
        self.context = NO_CONTEXT  # of the latest stream or sample
        self._clients = clients
        self._count_watchers = count_watchers
        self._user = common_name[:NAME_LETTERS_MAX]
        self._turn = 0
        clients.connections.add(self)

    @property
    def watchers(self) -> int:
        return self._count_watchers()

    def settle(self, now: float) -> None:
        if not (self.calls or self.received_bytes or self.sent_bytes):
            return
        key = self._sample() if self.events else b""
        if self.calls or self.client is not None:  # else the connection has only plain requests, which count themselves
            self._user = user_of(self.context) or self._user
            self.client = ClientIdentity(self.address, self._user, GRPC)
            usage = self._clients.usages.of(self.client, now)
            usage.calls += self.calls
            usage.refused += self.refused
            usage.received_bytes += self.received_bytes
            usage.sent_bytes += self.sent_bytes
            if key:
                self.prefix = prefix_of(key)
                usage.count_prefix(self.prefix, self.calls)
        self.calls = self.refused = self.received_bytes = self.sent_bytes = 0

    def close(self, now: float) -> None:
        self.settle(now)
        self.transport = None

    def _sample(self) -> bytes:
        """The key of one of the latest requests. Its caller becomes the user of the connection."""
        events, self.events = self.events, ()
        self._turn += 1
        requests = events if events[self._turn % len(events)][3] else [event for event in events if event[3]] or events
        _, _, head, request = requests[self._turn % len(requests)]
        known = head.kept.context
        if type(known) is tuple:  # of a unary call; see `port.grpc`
            self.context = known[1]
        return key_in(head.path, request)
