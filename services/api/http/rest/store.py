"""Calls of the routes below /v1 to etcd's API and to the explorer, with the identity of the request's caller."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated, Final, Protocol, TypeVar

from fastapi import Depends, Request
from google.protobuf.message import Message

from quorate.api.calls.exploring import Way
from quorate.api.calls.protocols import Calls, Failed, Metadata, call
from quorate.api.http.gateway import metadata_of
from quorate.api.http.node_view import NodeView
from quorate.api.http.rest.problems import Problem
from quorate.node.settings.config import Config
from quorate.proto import explore_pb2 as explore
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import Code

A = TypeVar("A", bound=Message)
HEAVY_WAIT_S: Final = 2.0  # wait for the running request of the same kind, then answer 429
TXN_BYTES_MAX: Final = 1_000_000  # of values in one transaction: below etcd's limit of a request


class Explorer(Protocol):
    """Queries to this node's storage process that etcd's API does not have."""

    async def ask(
        self, question: explore.Question, metadata: Metadata, deadline_s: float | None, way: Way = "current"
    ) -> explore.Answer:
        """Raises Failed."""


class NoExplorer:
    """Replaces the explorer where storage cannot be queried."""

    async def ask(
        self, question: explore.Question, metadata: Metadata, deadline_s: float | None, way: Way = "current"
    ) -> explore.Answer:
        raise Failed(errors.UNKNOWN_METHOD.code, errors.UNKNOWN_METHOD.text)


@dataclass(frozen=True)
class Services:
    """The node behind the routes."""

    calls: Calls
    node: NodeView
    value_bytes_max: int
    explorer: Explorer = field(default_factory=NoExplorer)
    txn_ops_max: int = 128
    console: str = "on"  # or "read-only", or "off"
    run_path: Path | None = None  # directory with the sockets of the node's processes
    config: Config | None = None
    v2_is_open: Callable[[], Awaitable[bool]] | None = None  # whether guests may write below /v2; None without /v2
    searching: asyncio.Lock = field(default_factory=asyncio.Lock)  # held by a search through the keys, in memory
    summing: asyncio.Lock = field(default_factory=asyncio.Lock)  # held by a request that reads the whole database


class Store:
    """Calls with the metadata of one HTTP request. Each raises Failed on an error."""

    def __init__(self, services: Services, request: Request) -> None:
        self.services = services
        self.metadata, self.deadline_s = metadata_of(request.headers.raw)
        self._is_browser = "origin" in request.headers  # sent with every request that may change something

    def check_writing(self) -> None:
        """Raise Problem for a browser if --console permits only reads."""
        if self._is_browser and self.services.console != "on":
            detail = "this member lets browsers read only (--console); use quoratectl or curl to write"
            raise Problem(403, "read-only", detail, Code.PERMISSION_DENIED)

    async def call(self, method: str, request: Message, answer: type[A]) -> A:
        """One unary call, such as `KV/Put`."""
        body = request.SerializeToString()
        return answer.FromString(
            await call(self.services.calls, f"/etcdserverpb.{method}", body, self.metadata, self.deadline_s)
        )

    async def range(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        return await self.call("KV/Range", request, rpc.RangeResponse)

    async def put(self, request: rpc.PutRequest) -> rpc.PutResponse:
        return await self.call("KV/Put", request, rpc.PutResponse)

    async def delete(self, request: rpc.DeleteRangeRequest) -> rpc.DeleteRangeResponse:
        return await self.call("KV/DeleteRange", request, rpc.DeleteRangeResponse)

    async def txn(self, request: rpc.TxnRequest) -> rpc.TxnResponse:
        return await self.call("KV/Txn", request, rpc.TxnResponse)

    async def explore(self, way: Way = "current", **kind: Message) -> explore.Answer:
        """One query to the explorer, named by its kind."""
        question = explore.Question(**kind)  # type: ignore[arg-type]  # one of its fields
        try:
            answer = await self.services.explorer.ask(question, self.metadata, self.deadline_s, way)
        except Failed as failed:
            if failed.message == errors.UNKNOWN_METHOD.text:
                detail = (
                    "the storage process of this member is older than its api process and does not know this "
                    "question: restart storage, or ask another member"
                )
                raise Problem(503, "storage-too-old", detail, Code.UNAVAILABLE) from None
            if failed.message == errors.COMPACTED.text:
                raise await self.compacted() from None
            raise
        if answer.interrupted and kind.keys() & {"differences", "hot"}:  # a part of these would be misleading
            detail = "the answer needs too much time or disk space: ask for fewer revisions or a longer prefix"
            raise Problem(503, "too-much", detail, Code.UNAVAILABLE)
        return answer

    async def compacted(self) -> Problem:
        """The error for a request whose revision was compacted."""
        answer = await self.explore(rights=explore.Rights())
        oldest = max(1, answer.compact_revision)
        detail = f"history before revision {oldest} was compacted"
        return Problem(410, "compacted", detail, Code.OUT_OF_RANGE, compact_revision=oldest)

    @asynccontextmanager
    async def alone(self, turn: asyncio.Lock) -> AsyncIterator[None]:
        """Run one request of a kind at a time in each api process. Others wait briefly and then get status 429."""
        try:
            async with asyncio.timeout(HEAVY_WAIT_S):
                await turn.acquire()
        except TimeoutError:
            detail = "another question of this kind is still running here: ask again in a moment"
            raise Problem(429, "busy", detail, Code.RESOURCE_EXHAUSTED) from None
        try:
            yield
        finally:
            turn.release()


async def _store(request: Request) -> Store:
    services: Services = request.app.state.services
    return Store(services, request)


async def _writing_store(request: Request) -> Store:
    store = await _store(request)
    store.check_writing()
    return store


Reader = Annotated[Store, Depends(_store)]
Writer = Annotated[Store, Depends(_writing_store)]  # rejects browsers if the console may only read
