"""Leases that are kept alive while their owner runs, and that report their loss."""

import asyncio
import time
from collections.abc import Coroutine, Generator
from contextlib import suppress
from typing import Any, Final, Self, TypeVar

from quorate.client import errors, methods
from quorate.client.connection import Connection
from quorate.client.errors import ClosedError, EtcdError, LeaseExpiredError, OutcomeUnknownError
from quorate.client.transport.pool import FOREVER, seconds_until
from quorate.proto import rpc_pb2 as rpc

T = TypeVar("T")

RETRY_S: Final = 0.1
ANSWER_S_MIN: Final = 1.0  # an election takes about as long
CHECK_S: Final = 1.0  # between two looks at the clock: timers stand still while the machine sleeps
REVOKE_S: Final = 3.0  # at the end of a block, for a client without a time limit
SLEEPLESS: Final[int | None] = getattr(time, "CLOCK_BOOTTIME", None)


def now() -> float:
    """A clock that also counts the time while the machine sleeps, if the system has one: the server's clock does not
    stop.
    """
    return time.monotonic() if SLEEPLESS is None else time.clock_gettime(SLEEPLESS)


async def renew(connection: Connection, lease_id: int, timeout_s: float | None = None) -> rpc.LeaseKeepAliveResponse:
    """Renew a lease once, through any endpoint; LeaseExpiredError if the lease has expired."""
    request = rpc.LeaseKeepAliveRequest(ID=lease_id)
    answer = await connection.call(methods.LEASE_KEEP_ALIVE, request, timeout_s)
    if answer.TTL <= 0:
        raise LeaseExpiredError
    return answer


class KeepAlive:
    """Renewals of one lease. Each is a separate call, so that no broken stream can delay the next one."""

    def __init__(self, connection: Connection, lease_id: int) -> None:
        self._connection = connection
        self._lease_id = lease_id

    async def renew(self, timeout_s: float | None = None) -> rpc.LeaseKeepAliveResponse:
        """Send one renewal; LeaseExpiredError if the lease has expired, EtcdError if there is no answer."""
        return await renew(self._connection, self._lease_id, timeout_s)


class AsyncLease:
    """A lease that is renewed every third of its TTL until it is closed; a context manager revokes it at the end.

    It counts as lost if the server reports that, or if no renewal was answered for a whole TTL. That time begins when
    the last answered renewal was sent, so the client notices the loss before the server can give its keys to another
    client.
    """

    def __init__(self, connection: Connection, lease_id: int, ttl_s: int, sent_at: float | None = None) -> None:
        self.lease_id = lease_id
        self.ttl_s = ttl_s  # as granted
        self.lost = asyncio.Event()
        self.held: dict[bytes, int] = {}  # create revisions of the locks and leaderships on this lease, by key
        self.leaving: dict[bytes, asyncio.Task[None]] = {}  # running deletions of places that were given up
        self._connection = connection
        self._valid_until = (now() if sent_at is None else sent_at) + ttl_s
        self._renewing = asyncio.create_task(self._renew())
        self._expiry = asyncio.get_running_loop().call_soon(self._expire)
        self._renewing.add_done_callback(self._end)

    @classmethod
    async def grant(cls, connection: Connection, ttl_s: int, lease_id: int = 0, timeout_s: float | None = None) -> Self:
        """Grant a lease and begin to renew it; `lease_id` 0 lets the server choose.

        A grant without an id is repeated if its outcome is unknown: a lease that nobody knows has no keys and expires.
        """
        request = rpc.LeaseGrantRequest(TTL=ttl_s, ID=lease_id)
        deadline = connection.deadline(timeout_s)
        while True:
            sent_at = now()
            try:
                granted = await connection.call(methods.LEASE_GRANT, request, seconds_until(deadline))
            except OutcomeUnknownError:
                if lease_id or time.monotonic() >= deadline:
                    raise
                await asyncio.sleep(RETRY_S)
            else:
                return cls(connection, granted.ID, granted.TTL, sent_at)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        with suppress(EtcdError, TimeoutError):  # unreachable: the lease expires by itself
            async with asyncio.timeout(REVOKE_S if self._connection.deadline(None) == FOREVER else None):
                await self.revoke()

    @property
    def is_alive(self) -> bool:
        """Whether its keys certainly still exist."""
        return not self.lost.is_set() and now() < self._valid_until

    def check(self) -> None:
        """Return while the lease is alive; LeaseExpiredError afterwards."""
        if not self.is_alive:
            raise LeaseExpiredError

    async def run(self, work: Coroutine[Any, Any, T]) -> T:
        """The result of some work that must not outlive the lease.

        If the lease is lost, the work is cancelled and LeaseExpiredError is raised.
        """
        working = asyncio.ensure_future(work)
        losing = asyncio.create_task(self.lost.wait())
        try:
            await asyncio.wait((working, losing), return_when=asyncio.FIRST_COMPLETED)
            if not working.done():
                raise LeaseExpiredError
            return working.result()
        finally:
            losing.cancel()
            working.cancel()
            await asyncio.gather(working, losing, return_exceptions=True)

    async def close(self) -> None:
        """Stop renewing; the lease expires by itself."""
        self._renewing.cancel()
        await asyncio.wait((self._renewing,))

    async def revoke(self) -> None:
        """Stop renewing and delete the lease and its keys at once. Does nothing if the lease has expired."""
        await self.close()
        try:
            await self._connection.call(methods.LEASE_REVOKE, rpc.LeaseRevokeRequest(ID=self.lease_id))
        except EtcdError as error:
            if error.text != errors.LEASE_NOT_FOUND_TEXT:
                raise
        self.lost.set()

    def _expire(self) -> None:
        """End the lease by the clock, whatever its renewal waits for."""
        if (left_s := self._valid_until - now()) > 0:
            self._expiry = asyncio.get_running_loop().call_later(min(left_s, CHECK_S), self._expire)
        else:
            self.lost.set()
            self._renewing.cancel()

    def _end(self, _renewing: object) -> None:
        self._expiry.cancel()
        self.lost.set()

    async def _renew(self) -> None:
        await asyncio.sleep(self._valid_until - now() - self.ttl_s * 2 / 3)
        while True:
            sent = now()
            try:
                answer = await renew(self._connection, self.lease_id, max(self.ttl_s / 3, ANSWER_S_MIN))
            except (LeaseExpiredError, ClosedError):
                return
            except EtcdError:
                await asyncio.sleep(RETRY_S)
                continue
            self._valid_until = sent + answer.TTL
            await asyncio.sleep(sent + answer.TTL / 3 - now())


class Granting(Coroutine[Any, Any, AsyncLease]):
    """A lease that is being granted: `await` it, or use it with `async with`. Tasks accept it like any coroutine."""

    def __init__(self, granting: Coroutine[Any, Any, AsyncLease]) -> None:
        self._granting = granting
        self._lease: AsyncLease | None = None

    def __await__(self) -> Generator[Any, None, AsyncLease]:
        return self._granting.__await__()

    def send(self, value: Any) -> Any:
        """As of the coroutine within."""
        return self._granting.send(value)

    def throw(self, *exception: Any) -> Any:
        """As of the coroutine within."""
        return self._granting.throw(*exception)

    def close(self) -> None:
        """As of the coroutine within."""
        self._granting.close()

    async def __aenter__(self) -> AsyncLease:
        self._lease = await self._granting
        return self._lease

    async def __aexit__(self, *exception: object) -> None:
        if self._lease is not None:
            await self._lease.__aexit__(*exception)
