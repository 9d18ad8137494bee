"""A watcher that survives its stream: after a loss it resumes at the revision after the last one it has seen."""

from __future__ import annotations

import asyncio
from typing import Final, Self

from quorate.client import errors, methods
from quorate.client.connection import Connection
from quorate.client.errors import ClosedError, CompactedError, EtcdError, LateError, RestoredError
from quorate.client.transport.channel import Call, is_transient
from quorate.proto.rpc_pb2 import (
    RangeRequest,
    ResponseHeader,
    WatchCreateRequest,
    WatchProgressRequest,
    WatchRequest,
    WatchResponse,
)

REOPEN_S: Final = 0.1
COMPACTED_S: Final = 2.0  # to learn the compact revision
CHECK_S: Final = 5.0  # to learn the revision of the cluster
GO_ERROR: Final = "rpc error: code = "


class AsyncWatch:
    """Responses of one watcher, in the order of their revisions, each exactly once.

    Iterate over it. Each response has at least one event, except for progress notifications: these have none, and their
    header's revision says that all changes up to it were reported. Iteration ends with CompactedError if unreported
    history was compacted, with RestoredError if the cluster has another history now, with EtcdError if the server
    rejects the watcher, and with LateError if nothing arrived for `timeout_s`; after that it can be iterated again.
    After a lost connection the watcher resumes through another endpoint. The server removes the watcher when it is
    closed or garbage-collected.
    """

    def __init__(
        self,
        connection: Connection,
        create: WatchCreateRequest,
        hasleader: bool = True,
        timeout_s: float | None = None,
        after: ResponseHeader | None = None,
    ) -> None:
        """`after` is the header of a read that the watcher continues."""
        self._cluster_id = after.cluster_id if after else 0
        self._reached = after.revision if after else 0  # the highest revision that the cluster has reported
        self._connection = connection
        self._create = create
        self._hasleader = hasleader
        self._timeout_s = timeout_s
        self._call: Call | None = None
        self._closed = False
        self._reports_progress = create.progress_notify
        # The server reports progress at intervals, so that a quiet watcher does not fall behind a compaction.
        self._create.progress_notify = True

    def __del__(self) -> None:
        if (call := getattr(self, "_call", None)) is not None:
            call.abandon()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> WatchResponse:
        try:
            async with asyncio.timeout(self._timeout_s):
                response = await self._next()
        except TimeoutError as late:
            if isinstance(late, EtcdError):  # the server's, not ours
                raise
            raise LateError([f"no change within {self._timeout_s:g} s"]) from None
        if response is None:
            raise StopAsyncIteration
        return response

    async def request_progress(self) -> None:
        """Request a response with this watcher's progress. It arrives only when the watcher is not behind."""
        if self._call is not None:
            self._call.send(WatchRequest(progress_request=WatchProgressRequest()).SerializeToString())

    async def close(self) -> None:
        """Stop watching; a waiting reader gets the end of the iteration."""
        self._closed = True
        self._drop()

    async def _next(self) -> WatchResponse | None:
        while not self._closed:
            try:
                message = await (self._call or await self._open()).receive()
            except ClosedError:
                return None
            except EtcdError as lost:
                await self._lost(lost)
                continue
            if message is None:
                await self._lost(EtcdError(errors.UNAVAILABLE, "the stream has ended"))
            elif (response := await self._accept(self._connection.decode_watch(message))) is not None:
                return response
        return None

    async def _accept(self, response: WatchResponse) -> WatchResponse | None:
        """The response, if it is meant for the reader."""
        if response.canceled:
            await self._canceled(response)
            return None
        if response.created and not await self._has_same_history(response.header):
            return None
        self._reached = max(self._reached, response.header.revision)
        if response.created:
            if not self._create.start_revision:
                self._create.start_revision = response.header.revision + 1
            return None
        if response.events:
            self._create.start_revision = response.events[-1].kv.mod_revision + 1
            return response
        if response.watch_id < 0:
            # An answer to request_progress. etcd before 3.4.25 and 3.5.8 may send it ahead of events (etcd #15220).
            return response
        self._create.start_revision = max(self._create.start_revision, response.header.revision + 1)
        return response if self._reports_progress else None

    async def _has_same_history(self, header: ResponseHeader) -> bool:
        """Check the member of a new stream. False, without a stream, if the cluster cannot answer now."""
        call, self._call = self._call, None  # unchecked streams are never read, even if the check is cancelled
        try:
            if header.revision < self._reached:  # the member may merely lag; a linearizable read does not
                read = RangeRequest(key=self._create.key or b"\0", count_only=True)
                header = (await self._connection.call(methods.RANGE, read, CHECK_S)).header
            is_another = header.cluster_id and self._cluster_id not in (0, header.cluster_id)
            if is_another or header.revision < self._reached:
                raise RestoredError
            self._cluster_id = header.cluster_id or self._cluster_id
            if not self._closed:
                self._call, call = call, None
        except RestoredError:
            raise
        except EtcdError as error:
            await self._lost(error)
        finally:
            if call is not None:
                call.cancel()
        return self._call is not None

    async def _open(self) -> Call:
        call = await self._connection.stream(methods.WATCH_PATH, hasleader=self._hasleader)
        if self._closed:
            call.cancel()
            raise ClosedError
        self._call = call
        call.send(self._connection.encode_watch(WatchRequest(create_request=self._create)))
        return call

    async def _canceled(self, response: WatchResponse) -> None:
        self._drop()
        if response.compact_revision:
            raise CompactedError(response.compact_revision)
        reason = response.cancel_reason
        error = EtcdError(errors.CANCELLED, reason or "etcdserver: mvcc: required revision is a future revision")
        if reason.startswith(GO_ERROR):
            error = EtcdError(errors.CANCELLED, reason.partition(" desc = ")[2])
        if error.text == errors.COMPACTED_TEXT:
            raise CompactedError
        if error.text != errors.NO_LEADER_TEXT and not self._connection.forget_token(error):
            raise error
        await asyncio.sleep(REOPEN_S)

    async def _lost(self, error: EtcdError) -> None:
        self._drop()
        if self._closed:
            return
        if error.text == errors.LEARNER_TEXT:
            resumes = len(self._connection.endpoints) > 1
        else:
            resumes = is_transient(error) or error.code == errors.INTERNAL or isinstance(error, LateError)
        if not resumes and not self._connection.forget_token(error):
            raise error
        await asyncio.sleep(REOPEN_S)

    def _drop(self) -> None:
        if self._call is not None:
            self._call.cancel()
            self._call = None


async def compact_revision(connection: Connection, read: RangeRequest) -> int:
    """The oldest available revision, 0 if unknown. Only watchers report it; reads of compacted revisions do not."""
    create = WatchCreateRequest(key=read.key, range_end=read.range_end, start_revision=1)
    try:
        async with AsyncWatch(connection, create, timeout_s=COMPACTED_S) as watch:
            await anext(watch)
    except CompactedError as gone:
        return gone.compact_revision
    except EtcdError:
        return 0
    return 0
