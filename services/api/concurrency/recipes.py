"""The common parts of Lock and Election: keys under a prefix, ordered by creation, each with a lease.

A call of these services is a sequence of key-value calls and waits, so it is written as a coroutine; `Recipes.route`
makes a unary method of it. Every failure reaches the client as UNKNOWN with the plain text, as from etcd. If the caller
disconnects or its deadline passes, the keys and leases created by the call are removed.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from typing import Any, Final, TypeVar

from google.protobuf.message import Message

from quorate.api.calls import faults
from quorate.api.calls.dispatch import Context, Route
from quorate.api.calls.identities import Callers
from quorate.api.calls.lanes import Lane
from quorate.api.calls.protocols import Cancel, Done, response_of
from quorate.api.calls.ring import Ring
from quorate.api.calls.watches import Watches
from quorate.api.concurrency.feed import Feed, FeedCompacted
from quorate.api.v3rpc.lease import LeaseService
from quorate.proto.rpc_pb2 import (
    Compare,
    DeleteRangeRequest,
    DeleteRangeResponse,
    LeaseGrantRequest,
    LeaseGrantResponse,
    LeaseRevokeRequest,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    ResponseHeader,
    TxnRequest,
    TxnResponse,
)
from quorate.wire import errors
from quorate.wire.errors import CallFailed, Code, EtcdError
from quorate.wire.messages import Op
from quorate.wire.ranges import prefix_end
from quorate.wire.watching import Form

CALLS_MAX: Final = 20_000  # waiting calls of one worker; some kilobytes each
SESSION_TTL_S: Final = 60  # of a lease granted here, as in etcd's sessions

Request = TypeVar("Request", bound=Message)
Result = TypeVar("Result")


def is_created_at(key: bytes, revision: int) -> Compare:
    """Compare: the key was created at this revision. With 0, the key does not exist."""
    return Compare(key=key, target=Compare.CREATE, result=Compare.EQUAL, create_revision=revision)


def first_created(prefix: bytes) -> RangeRequest:
    """Request the oldest key of the prefix."""
    return RangeRequest(
        key=prefix,
        range_end=prefix_end(prefix),
        limit=1,
        sort_order=RangeRequest.ASCEND,
        sort_target=RangeRequest.CREATE,
    )


class RecipeKeys:
    """Key-value calls for one caller. Writes are never repeated, as a failed write may have been applied."""

    def __init__(self, ring: Ring, lease: LeaseService, callers: Callers, context: Context) -> None:
        self._ring = ring
        self._callers = callers
        self._lease = lease
        self._context = context

    async def txn(self, request: TxnRequest) -> TxnResponse:
        return TxnResponse.FromString(await self._order(Op.TXN, request))

    async def get(self, request: RangeRequest) -> RangeResponse:
        return RangeResponse.FromString(await self._request(self._ring.reads, Op.RANGE, request))

    async def delete(self, key: bytes) -> DeleteRangeResponse:
        if not key:
            raise CallFailed(errors.EMPTY_KEY)
        request = DeleteRangeRequest(key=key)
        return DeleteRangeResponse.FromString(await self._order(Op.DELETE_RANGE, request))

    async def grant(self) -> int:
        """Grant a lease that is not renewed here. Returns its id."""
        body = LeaseGrantRequest(TTL=SESSION_TTL_S).SerializeToString()
        answer = await self._call(lambda done: self._lease.grant(body, self._context, done, None))
        return LeaseGrantResponse.FromString(answer).ID

    async def revoke(self, lease_id: int) -> None:
        body = LeaseRevokeRequest(ID=lease_id).SerializeToString()
        await self._call(lambda done: self._lease.revoke(body, self._context, done, None))

    async def _order(self, op: int, request: Message) -> bytes:
        return await self._request(self._ring.writes, op, request)

    async def _request(self, lane: Lane, op: int, request: Message) -> bytes:
        body = request.SerializeToString()
        return await self._call(lambda done: self._ring.add(lane, op, body, done, identity=self._context.identity))

    async def _call(self, start: Callable[[Done], Cancel | None]) -> bytes:
        """Identify the caller, start the call and return its answer. Raises CallFailed."""
        await response_of(lambda done: self._callers.identify(self._context, lambda error: done(error, b"")))
        return await response_of(start)


class Waiter:
    """The caller's own key under a prefix. Its order of creation is its place in the queue."""

    def __init__(self, keys: RecipeKeys, lease_id: int, is_lease_granted: bool, prefix: bytes) -> None:
        self.keys = keys
        self.lease_id = lease_id
        self.prefix = prefix
        self.key = prefix + b"%x" % lease_id
        self.revision = 0  # at which the key was created
        self._is_lease_granted = is_lease_granted  # for this call only

    async def create(self, value: bytes) -> TxnResponse:
        """Create the key unless it exists. The answer includes the oldest key of the prefix."""
        mine = RequestOp(request_range=RangeRequest(key=self.key))
        put = RequestOp(request_put=PutRequest(key=self.key, value=value, lease=self.lease_id))
        oldest = RequestOp(request_range=first_created(self.prefix))
        taken = await self.keys.txn(
            TxnRequest(compare=[is_created_at(self.key, 0)], success=[put, oldest], failure=[mine, oldest])
        )
        if taken.succeeded:
            self.revision = taken.header.revision
        else:
            self.revision = taken.responses[0].response_range.kvs[0].create_revision
        return taken

    async def wait_for_turn(self, watches: Watches) -> ResponseHeader:
        """Wait until there is no older key. Returns the header of the read that confirmed it. There is no polling: each
        wait ends when the next older key is deleted.
        """
        newest_before = RangeRequest(
            key=self.prefix,
            range_end=prefix_end(self.prefix),
            limit=1,
            sort_order=RangeRequest.DESCEND,
            sort_target=RangeRequest.CREATE,
            max_create_revision=self.revision - 1,
        )
        while True:
            found = await self.keys.get(newest_before)
            if not found.kvs:
                return found.header
            first_revision = found.header.revision + 1
            async with Feed(watches, found.kvs[0].key, b"", Form.NOPUT, first_revision) as feed:
                with contextlib.suppress(FeedCompacted):  # then the loop looks for the key again
                    await feed.next()

    async def release(self) -> None:
        """Delete the key, unless it was replaced by another one. Revoke a lease that was granted for this call."""
        if self.revision:
            delete = RequestOp(request_delete_range=DeleteRangeRequest(key=self.key))
            await self.keys.txn(TxnRequest(compare=[is_created_at(self.key, self.revision)], success=[delete]))
        if self._is_lease_granted:
            await self.keys.revoke(self.lease_id)


class Recipes:
    """Runs the calls of Lock and Election as tasks."""

    def __init__(self, ring: Ring, watches: Watches, lease: LeaseService, callers: Callers) -> None:
        self.ring = ring
        self._callers = callers
        self.watches = watches
        self._lease = lease
        self._tasks: set[asyncio.Task[Any]] = set()

    def route(self, request_type: type[Request], work: Callable[[RecipeKeys, Request], Awaitable[Message]]) -> Route:
        """Make a unary method that runs `work`."""

        def start(body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel | None:
            if len(self._tasks) >= CALLS_MAX:
                raise CallFailed(errors.TOO_MANY_REQUESTS)
            return self._start(work(self.keys(context), request_type.FromString(body)), done, expires_at)

        return Route(start)

    def keys(self, context: Context) -> RecipeKeys:
        return RecipeKeys(self.ring, self._lease, self._callers, context)

    async def waiter(self, keys: RecipeKeys, lease_id: int, name: bytes) -> Waiter:
        """Create a place under `name` for the lease. Without a lease, grant one."""
        if lease_id:
            return Waiter(keys, lease_id, False, name + b"/")
        return Waiter(keys, await keys.grant(), True, name + b"/")

    async def enqueue(self, waiter: Waiter, value: bytes) -> TxnResponse:
        """Create the place's key. If the call is cancelled meanwhile, the key is deleted again."""
        creation = self._task(waiter.create(value))
        try:
            return await asyncio.shield(creation)
        except asyncio.CancelledError:
            self.run(_undo(creation, waiter))
            raise

    async def turn(self, waiter: Waiter) -> ResponseHeader:
        """Wait for the place's turn. If the wait fails or is cancelled, the key is deleted."""
        try:
            return await waiter.wait_for_turn(self.watches)
        except (asyncio.CancelledError, Exception):
            self.run(_release_quietly(waiter))
            raise

    def run(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run `work` to its end even if the caller disconnects. No code waits for its result, so a fault is logged."""
        task = self._task(work)
        task.add_done_callback(_report_fault)
        return task

    async def close(self) -> None:
        """Cancel all running tasks."""
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _task(self, work: Coroutine[Any, Any, Result]) -> asyncio.Task[Result]:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def _start(self, work: Awaitable[Message], done: Done, expires_at: float | None) -> Cancel:
        async def answer() -> bytes:
            return (await work).SerializeToString()

        task = self._task(answer())
        is_over = False

        def finished(task: asyncio.Task[bytes]) -> None:
            nonlocal is_over
            withdraw()
            if is_over:
                return
            is_over = True
            if task.cancelled():
                done(errors.STOPPED, b"")
            elif isinstance(failure := task.exception(), CallFailed):
                done(EtcdError.of(Code.UNKNOWN, failure.error.text), b"")
            elif failure is not None:
                done(faults.report(failure), b"")
            else:
                done(None, task.result())

        def end(error: errors.EtcdError | None) -> None:
            nonlocal is_over
            if not is_over:
                is_over = True
                task.cancel()
                if error is not None:
                    done(error, b"")

        expires_at = float("inf") if expires_at is None else expires_at
        withdraw: Callable[[], None] = _nothing
        if expires_at != float("inf"):
            withdraw = self.ring.at(expires_at, end, errors.CONTEXT_DEADLINE_EXCEEDED)
        task.add_done_callback(finished)
        return partial(end, None)


async def _undo(creation: asyncio.Task[TxnResponse], waiter: Waiter) -> None:
    with contextlib.suppress(CallFailed):  # then the key ends with its lease
        await creation
    await _release_quietly(waiter)


async def _release_quietly(waiter: Waiter) -> None:
    with contextlib.suppress(CallFailed):  # then the key ends with its lease
        await waiter.release()


def _report_fault(task: asyncio.Task[None]) -> None:
    if not task.cancelled() and (failure := task.exception()) is not None:
        faults.report(failure)


def _nothing() -> None:
    pass
