"""The client for asyncio."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Final, Self

from quorate.client import election
from quorate.client import history as past
from quorate.client.connection import Connection
from quorate.client.election import AsyncElection
from quorate.client.endpoints import ChannelOptions, parse_all
from quorate.client.errors import LateError
from quorate.client.history import Version
from quorate.client.lease import AsyncLease, Granting
from quorate.client.lock import AsyncLock
from quorate.client.namespace import NamespacedConnection
from quorate.client.ranges import Key, as_bytes
from quorate.client.requests import AsyncRequests
from quorate.client.tls import TlsFiles
from quorate.client.transport.pool import FOREVER

# names of 0.1.0
from quorate.client.txn import Txn as Txn
from quorate.client.view import AsyncView
from quorate.client.waiters import Hold
from quorate.client.watching import AsyncWatch as AsyncWatch
from quorate.proto.kv_pb2 import KeyValue

TIMEOUT_S: Final = 5.0
LOCK_TTL_S: Final = 60


class AsyncClient(AsyncRequests):
    """A client of one cluster, for asyncio. It may be used in several event loops and closed more than once.

    Calls use the endpoints in turn and skip those that do not answer. A read is retried at another endpoint. A write
    whose answer was lost raises OutcomeUnknownError. Answers are etcd's protobuf messages. Times are in seconds.
    `timeout_s` limits a call including its retries; None waits for ever.
    """

    def __init__(
        self,
        endpoints: str | Sequence[str] = "127.0.0.1:2379",
        *,
        user: str | None = None,
        password: str | None = None,
        tls: TlsFiles | None = None,
        timeout_s: float | None = TIMEOUT_S,
        channel: ChannelOptions | None = None,
    ) -> None:
        self.connection = Connection(parse_all(endpoints), tls, channel, user, password, timeout_s)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close all connections; watchers and leases of this client end, and later calls raise ClosedError."""
        await self.connection.close()

    def namespace(self, prefix: Key) -> AsyncClient:
        """A client restricted to the keys below a prefix. It shares this client's connections and closes with it."""
        return client_of(NamespacedConnection(self.connection, as_bytes(prefix)))

    def view(self, prefix: Key) -> AsyncView:
        """A live copy of everything below a prefix: `async with client.view("services/") as view`."""
        return AsyncView(self, prefix)

    def lease(self, ttl_s: int, lease_id: int = 0, *, timeout_s: float | None = None) -> Granting:
        """Grant a lease and keep it alive: `async with client.lease(10) as lease`, or `lease = await client.lease(10)`.

        `lease_id` 0 lets the server choose.
        """
        return Granting(AsyncLease.grant(self.connection, ttl_s, lease_id, timeout_s))

    @asynccontextmanager
    async def lock(self, name: Key, ttl_s: int = LOCK_TTL_S, *, timeout_s: float | None = None) -> AsyncIterator[Hold]:
        """Hold a lock for the block; LateError if it is not acquired within `timeout_s`, None waits for ever.

        A transaction with the condition `hold.guard()` writes only while the lock is held. `hold.check()` raises if the
        lock may be lost, and so does the end of the block.
        """
        async with self.lease(ttl_s) as lease:
            hold = await AsyncLock(self.connection, name, lease).acquire(timeout_s)
            yield hold
            hold.check()

    def lock_on(self, name: Key, lease: AsyncLease) -> AsyncLock:
        """A lock that is held on an existing lease."""
        return AsyncLock(self.connection, name, lease)

    def election(self, name: Key, lease: AsyncLease) -> AsyncElection:
        """A candidate of an election, on an existing lease."""
        return AsyncElection(self.connection, name, lease)

    async def leader(self, name: Key, *, timeout_s: float | None = None) -> KeyValue | None:
        """The key and value of the leader of an election; None if there is no leader."""
        return await election.leader(self.connection, name, timeout_s)

    def observe(self, name: Key) -> AsyncIterator[KeyValue]:
        """Every leader of an election from now on."""
        return election.observe(self.connection, name)

    async def history(self, key: Key, *, limit: int = past.LIMIT, timeout_s: float | None = None) -> list[Version]:
        """The last versions of a key that are not compacted, oldest first; deletions have the value None."""
        async with self._within(timeout_s):
            return await past.history(self, key, limit)

    async def undo(self, key: Key, *, timeout_s: float | None = None) -> bytes | None:
        """Restore the value that a key had before its last change. Returns that value, None if the key was absent.

        A deleted key returns on its lease. If that has ended, the call fails with "requested lease not found".
        """
        async with self._within(timeout_s):
            return await past.undo(self, key)

    async def restore(self, prefix: Key, revision: int, *, timeout_s: float | None = None) -> int:
        """Restore the keys below a prefix to their state at a revision, in one transaction. Returns the revision of the
        change. Keys that are or were on a lease, such as those of locks, stay as they are.

        CompactedError if the revision was compacted. A cluster accepts 128 changes at once, or the number in
        --max-txn-ops.
        """
        async with self._within(timeout_s):
            return await past.restore(self, prefix, revision)

    @asynccontextmanager
    async def _within(self, timeout_s: float | None) -> AsyncIterator[None]:
        """Limit several calls together; None means the client's default limit."""
        deadline = self.connection.deadline(timeout_s)
        try:
            async with asyncio.timeout(None if deadline == FOREVER else deadline - time.monotonic()) as limit:
                yield
        except TimeoutError:
            if limit.expired():
                raise LateError(["the earlier versions were not read or restored in time"]) from None
            raise


def client_of(connection: Connection) -> AsyncClient:
    """A client that uses an existing connection."""
    client = object.__new__(AsyncClient)
    client.connection = connection
    return client
