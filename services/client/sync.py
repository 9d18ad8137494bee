"""The client for programs without an event loop. It runs the asynchronous client in a thread."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Self

from quorate.client.aio import LOCK_TTL_S, TIMEOUT_S, AsyncClient
from quorate.client.blocking.calls import Calls
from quorate.client.blocking.handles import Election, Lease, Lock, View, Watch
from quorate.client.blocking.portal import Portal
from quorate.client.endpoints import ChannelOptions
from quorate.client.errors import ClosedError
from quorate.client.lease import AsyncLease
from quorate.client.ranges import Key
from quorate.client.requests import Update
from quorate.client.tls import TlsFiles

# names of 0.1.0
from quorate.client.txn import Txn as Txn
from quorate.client.waiters import Hold

__all__ = ["Client", "Election", "Lease", "Lock", "View", "Watch"]


class Client(Calls):
    """A client of one cluster, for any number of threads, and for processes that fork.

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
        self._client = AsyncClient(
            endpoints, user=user, password=password, tls=tls, timeout_s=timeout_s, channel=channel
        )
        self._portal = Portal()
        self._owns_portal = True

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close all connections; watchers and leases of this client end, and later calls raise ClosedError."""
        if self._owns_portal and not self._portal.is_closed:
            if self._portal.loop is not None:
                with suppress(ClosedError):  # the loop has stopped
                    self._portal.run(self._client.close())
            self._portal.close()

    def namespace(self, prefix: Key) -> Client:
        """A client restricted to the keys below a prefix. It shares this client's connections and closes with it."""
        inner = object.__new__(Client)
        inner._client = self._client.namespace(prefix)
        inner._portal = self._portal
        inner._owns_portal = False
        return inner

    def lease(self, ttl_s: int, lease_id: int = 0, *, timeout_s: float | None = None) -> Lease:
        """Grant a lease and keep it alive: `with client.lease(10) as lease`. `lease_id` 0 lets the server choose."""
        return Lease(self._portal, self._portal.run(_granted(self._client, ttl_s, lease_id, timeout_s)))

    @contextmanager
    def lock(self, name: Key, ttl_s: int = LOCK_TTL_S, *, timeout_s: float | None = None) -> Iterator[Hold]:
        """Hold a lock for the block; LateError if it is not acquired within `timeout_s`, None waits for ever.

        A transaction with the condition `hold.guard()` writes only while the lock is held. `hold.check()` raises if the
        lock may be lost, and so does the end of the block.
        """
        with self.lease(ttl_s) as lease:
            hold = self.lock_on(name, lease).acquire(timeout_s)
            yield hold
            hold.check()

    def lock_on(self, name: Key, lease: Lease) -> Lock:
        """A lock that is held on an existing lease."""
        return Lock(self._portal, self._client.lock_on(name, lease.within))

    def election(self, name: Key, lease: Lease) -> Election:
        """A candidate of an election, on an existing lease."""
        return Election(self._portal, self._client.election(name, lease.within))

    def update(
        self,
        keys: Sequence[Key],
        change: Callable[[Mapping[str, bytes | None]], Mapping[str, Key | None]],
        *,
        timeout_s: float | None = None,
    ) -> int:
        """Change keys together, depending on their values. Returns the revision of the change.

        `change` gets the values, None for an absent key, and returns the new ones, None to delete. It is called again
        if another client has changed one of the keys meanwhile, so it should have no side effects.
        """
        update = Update([keys] if isinstance(keys, (str, bytes)) else keys)
        answer = self.commit(update.reading(), timeout_s=timeout_s)
        while True:
            update.load(answer)
            answer = self.commit(update.writing(change(update.values)), timeout_s=timeout_s)
            if answer.succeeded:
                return answer.header.revision


async def _granted(client: AsyncClient, ttl_s: int, lease_id: int, timeout_s: float | None) -> AsyncLease:
    return await client.lease(ttl_s, lease_id, timeout_s=timeout_s)
