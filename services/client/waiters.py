"""The queue behind locks and elections: one key for each waiter under a common prefix, served by creation.

Layout and order are those of etcd's own recipes, so waiters of any client share one queue. A waiter's key is
`name/<lease id in hex>` and is attached to its lease. The waiter with the oldest key is the holder. Every other one
watches only the key created just before its own, so a release wakes one waiter.

The pair (key, create revision) is the fencing token. A transaction with `Hold.guard` as its condition writes only while
the place is still held, even if the writer has not noticed a loss.
"""

import asyncio
from collections.abc import Awaitable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Final

from quorate.client import errors, methods, txn
from quorate.client.connection import Connection
from quorate.client.errors import CompactedError, EtcdError, LateError, LeaseExpiredError, OutcomeUnknownError
from quorate.client.lease import AsyncLease
from quorate.client.methods import A, Method, Q
from quorate.client.ranges import Key, as_bytes, as_text, prefix_end
from quorate.client.watching import AsyncWatch
from quorate.proto import rpc_pb2 as rpc
from quorate.proto.kv_pb2 import Event, KeyValue
from quorate.proto.rpc_pb2 import Compare, RangeRequest

EXPIRED_TEXT: Final = "mutex: session is expired"
LEAVING_S: Final = 1.0  # a failed attempt waits so long for the deletion of its place, which then goes on alone


@dataclass(frozen=True, slots=True)
class Hold:
    """A place at the head of a queue, held on a lease.

    `create_revision` is the fencing token. `header` is that of the answer that granted the place.
    """

    key: bytes
    create_revision: int  # grows from holder to holder
    lease_id: int
    header: rpc.ResponseHeader
    lease: AsyncLease | None = field(default=None, compare=False, repr=False)

    def check(self) -> None:
        """Return while the place is certainly held; LeaseExpiredError as soon as another client may hold it."""
        if self.lease is not None:
            self.lease.check()

    def guard(self) -> Compare:
        """A condition that is true exactly as long as the place is held."""
        return txn.create_revision(self.key).equals(self.create_revision)


class Queue:
    """One waiter's view of a queue."""

    def __init__(self, connection: Connection, name: Key, lease: AsyncLease) -> None:
        self._connection = connection
        self._lease = lease
        self.prefix = as_bytes(name) + b"/"
        self.key = self.prefix + f"{lease.lease_id:x}".encode()

    async def enter(self, value: bytes = b"", timeout_s: float | None = None) -> Hold:
        """Join the queue with this value and wait for the head.

        LeaseExpiredError if the lease is lost meanwhile, LateError after `timeout_s`. If the wait fails or is
        cancelled, the place is given up.
        """
        try:
            async with asyncio.timeout(timeout_s):
                return await self._enter(value)
        except TimeoutError as late:
            if isinstance(late, EtcdError):
                raise
            raise LateError([f"{as_text(self.prefix[:-1])} is held by somebody else"]) from None

    async def _enter(self, value: bytes) -> Hold:
        lease = self._lease
        while (leaving := lease.leaving.get(self.key)) is not None:  # it would delete the key of this attempt
            await asyncio.wait((leaving,))
        enqueued = asyncio.create_task(self._enqueue(value))
        try:
            hold, is_first, kept = await asyncio.shield(enqueued)
            if kept is not None and kept != value:
                await self.update(hold, value)
            if not is_first:
                hold = await self._wait(hold)
        except (Exception, asyncio.CancelledError):  # whatever the reason, an abandoned place would block all others
            leaving = lease.leaving[self.key] = asyncio.create_task(
                self._give_up(enqueued, lease.leaving.get(self.key))
            )
            await asyncio.wait((leaving,), timeout=LEAVING_S)
            raise
        if self.key in lease.leaving:  # a concurrent attempt on this lease has failed meanwhile
            return await self._enter(value)
        lease.held[self.key] = hold.create_revision
        return hold

    async def _give_up(
        self, enqueued: Awaitable[tuple[Hold, bool, bytes | None]], earlier: Awaitable[None] | None
    ) -> None:
        """Delete the place of a failed attempt, unless another attempt holds it. Retries while the lease is alive."""
        try:
            if earlier is not None:
                await earlier
            with suppress(EtcdError):
                hold, _, _ = await enqueued
                if self._lease.held.get(self.key) != hold.create_revision:
                    await self._retry(methods.TXN, _deleting(hold))
        finally:
            if self._lease.leaving.get(self.key) is asyncio.current_task():
                del self._lease.leaving[self.key]

    async def update(self, hold: Hold, value: bytes) -> rpc.TxnResponse:
        """Change the value of a place; `succeeded` in the answer says whether it was still held."""
        request = txn.Txn().when(hold.guard()).then(txn.put(hold.key, value, hold.lease_id))
        return await self._connection.call(methods.TXN, request.request)

    async def leave(self, hold: Hold) -> rpc.TxnResponse:
        """Leave the queue. Does nothing if the place is lost already."""
        self._lease.held.pop(hold.key, None)
        return await self._connection.call(methods.TXN, _deleting(hold))

    async def head(self) -> rpc.RangeResponse:
        """The holder's key, if there is one."""
        return await self._connection.call(methods.RANGE, self._oldest())

    async def _enqueue(self, value: bytes) -> tuple[Hold, bool, bytes | None]:
        request = (
            txn.Txn()
            .when(txn.create_revision(self.key).equals(0))
            .then(txn.put(self.key, value, self._lease.lease_id), txn.reading(self._oldest()))
            .otherwise(txn.get(self.key), txn.reading(self._oldest()))
        )
        answer = await self._retry(methods.TXN, request.request)  # the condition makes a retry harmless
        created, kept = answer.header.revision, None
        if not answer.succeeded:
            own = answer.responses[0].response_range.kvs[0]
            created, kept = own.create_revision, own.value
        oldest: Sequence[KeyValue] = answer.responses[1].response_range.kvs
        hold = Hold(self.key, created, self._lease.lease_id, answer.header, self._lease)
        return hold, not oldest or oldest[0].create_revision == created, kept

    async def _wait(self, hold: Hold) -> Hold:
        waiting = asyncio.create_task(self._wait_for_older(hold.create_revision))
        losing = asyncio.create_task(self._lease.lost.wait())
        try:
            await asyncio.wait((waiting, losing), return_when=asyncio.FIRST_COMPLETED)
            if not waiting.done():
                raise LeaseExpiredError(EXPIRED_TEXT)
            waiting.result()
        finally:
            for task in (waiting, losing):
                task.cancel()
            await asyncio.gather(waiting, losing, return_exceptions=True)
        own = await self._retry(methods.RANGE, RangeRequest(key=self.key))
        if not own.kvs or own.kvs[0].create_revision != hold.create_revision:
            raise LeaseExpiredError(EXPIRED_TEXT)
        return replace(hold, header=own.header)

    async def _wait_for_older(self, created: int) -> None:
        request = RangeRequest(
            key=self.prefix,
            range_end=prefix_end(self.prefix),
            limit=1,
            sort_order=RangeRequest.DESCEND,
            sort_target=RangeRequest.CREATE,
            max_create_revision=created - 1,
        )  # with the value: etcd 3.7 omits the lease if only keys are read
        while (found := await self._retry(methods.RANGE, request)).kvs:
            if not found.kvs[0].lease:
                key, name = as_text(found.kvs[0].key), as_text(self.prefix[:-1])
                text = (
                    f"{key} is no waiter but counts as one and never ends; store nothing below {name}/, a lock's name"
                )
                raise EtcdError(errors.FAILED_PRECONDITION, text)
            with suppress(CompactedError):  # read again
                await wait_deleted(self._connection, found.kvs[0].key, found.header.revision + 1)

    async def _retry(self, method: Method[Q, A], request: Q) -> A:
        """Retry a call until it is answered, as long as the lease is alive."""
        while True:
            self._lease.check()
            with suppress(OutcomeUnknownError, LateError):
                return await self._connection.call(method, request)

    def _oldest(self) -> RangeRequest:
        return oldest(self.prefix)


def _deleting(hold: Hold) -> rpc.TxnRequest:
    return txn.Txn().when(hold.guard()).then(txn.delete(hold.key)).request


def oldest(prefix: bytes) -> RangeRequest:
    """A request for the oldest key of a prefix."""
    return RangeRequest(
        key=prefix,
        range_end=prefix_end(prefix),
        limit=1,
        sort_order=RangeRequest.ASCEND,
        sort_target=RangeRequest.CREATE,
    )


async def wait_deleted(connection: Connection, key: bytes, start_revision: int) -> None:
    """Return when the key is deleted at that revision or later."""
    create = rpc.WatchCreateRequest(key=key, start_revision=start_revision, filters=[rpc.WatchCreateRequest.NOPUT])
    async with AsyncWatch(connection, create, hasleader=True) as watch:
        async for response in watch:
            if any(event.type == Event.DELETE for event in response.events):
                return
