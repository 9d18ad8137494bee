"""Calls of the routes below /v1 to etcd's API and to the explorer, with the identity of the request's caller."""

import asyncio
import time
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated, Any, Final, Protocol, TypeVar

from fastapi import Depends, Request
from google.protobuf.message import Message

from quorate.api.calls.node_view import NodeView
from quorate.api.calls.protocols import SMALL_PARTS, Calls, Certified, Metadata, call
from quorate.api.clients.control import ClientControl
from quorate.api.http.gateway.application import metadata_of
from quorate.api.http.origins import certified_name
from quorate.api.http.rest.budget import PAGE_BYTES, REST_S_MAX, Budget, acquire, json_bytes, too_much
from quorate.api.http.rest.explorer import Way
from quorate.api.http.rest.models import moment
from quorate.api.http.rest.problems import RestError
from quorate.node.settings.config import Config
from quorate.proto import explore_pb2 as explore
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import CallFailed, Code, EtcdError
from quorate.wire.ranges import OPEN_END

A = TypeVar("A", bound=Message)
MOMENTS_AT_ONCE: Final = 100  # changes in one question to storage, which looks up each within microseconds
PAIR_BYTES: Final = 128  # of a pair in JSON, without its key and value
# The turn of each kind of question. A worker has one question of each turn in storage at a time. Kinds that are not
# listed run on storage's main thread, and share the turn LOOP.
TURNS: Final = {
    "history": "history",
    "differences": "changes",
    "revision_at": "changes",
    "find_values": "scan",
    "usage": "scan",
    "hot": "scan",
}
LOOP: Final = "loop"
RESUMABLE: Final = frozenset({"past_tree", "usage"})  # their routes handle an interrupted answer
TXN_BYTES_MAX: Final = 1_000_000  # of values in one transaction: below etcd's limit of a request


class StorageQueries(Protocol):
    """Queries to this node's storage process that etcd's API does not have."""

    async def query(
        self, question: explore.Question, metadata: Metadata, deadline_s: float | None, way: Way = "current"
    ) -> explore.Answer:
        """Raises CallFailed."""


class NoExplorer:
    """Replaces the explorer where storage cannot be queried."""

    async def query(
        self, question: explore.Question, metadata: Metadata, deadline_s: float | None, way: Way = "current"
    ) -> explore.Answer:
        raise CallFailed(errors.UNKNOWN_METHOD)


@dataclass(frozen=True)
class Services:
    """The node behind the routes."""

    calls: Calls
    node: NodeView
    value_bytes_max: int
    explorer: StorageQueries = field(default_factory=NoExplorer)
    txn_ops_max: int = 128
    console: str = "on"  # or "read-only", or "off"
    run_path: Path | None = None  # directory with the sockets of the node's processes
    config: Config | None = None
    v2_is_open: Callable[[], Awaitable[bool]] | None = None  # whether guests may write below /v2; None without /v2
    control: ClientControl | None = None  # for requests about clients
    searching: asyncio.Lock = field(default_factory=asyncio.Lock)  # held by a search through the keys, in memory
    summing: asyncio.Lock = field(default_factory=asyncio.Lock)  # held by a request that reads the whole database
    importing: asyncio.Lock = field(default_factory=asyncio.Lock)  # held by an import of a file
    examining: asyncio.Lock = field(default_factory=asyncio.Lock)  # held by a request that asks all members
    turns: defaultdict[str, asyncio.Lock] = field(default_factory=lambda: defaultdict(asyncio.Lock))


class RestStore:
    """Calls with the identity and the budget of one HTTP request. Each raises CallFailed on an error."""

    def __init__(self, services: Services, request: Request) -> None:
        self.services = services
        self.metadata, self.deadline_s = metadata_of(request.headers.raw)
        self._certified = certified_name(request.scope)
        if self._certified:
            self.metadata = Certified(self.metadata, self._certified)
        self.budget: Budget = request.state.budget
        self.understood: list[str] = []  # a sentence for each time that was given in place of a revision
        self._is_reading = request.method == "GET"
        self._is_browser = "origin" in request.headers  # sent with every request that may change something

    def check_writing(self) -> None:
        """Raise RestError for a browser if --console permits only reads."""
        if self._is_browser and self.services.console != "on":
            detail = "this member lets browsers read only (--console); use quoratectl or curl to write"
            raise RestError(403, "read-only", detail, Code.PERMISSION_DENIED)

    async def check_login(self) -> None:
        """Raise CallFailed for a caller who is not signed in, before expensive work. Each call is checked too."""
        question = explore.Question(rights=explore.Rights())
        try:
            grants = (await self.services.explorer.query(question, self.metadata, self.deadline_s)).grants
        except CallFailed as failed:
            if failed.error.text == errors.UNKNOWN_METHOD.text:  # an older storage process
                return
            raise
        if grants.enabled and not grants.user:
            raise CallFailed(errors.USER_EMPTY)

    async def call(self, method: str, request: Message, answer: type[A]) -> A:
        """One unary call, such as `KV/Put`. The budget never rejects the answer to a write, which is made by then."""
        body = request.SerializeToString()
        found = await call(self.services.calls, f"/etcdserverpb.{method}", body, self.metadata, self.deadline_s)
        self.budget.note_wait()
        if self._is_reading:
            self.budget.charge(json_bytes(found))
        return answer.FromString(found)

    async def parts(self, request: rpc.RangeRequest) -> AsyncGenerator[rpc.RangeResponse]:
        """The parts of a range. The next one is read when the caller asks for it; the last one has the count."""
        waiting: asyncio.Queue[bytes | CallFailed | None] = asyncio.Queue()

        def respond(response: bytes) -> None:
            stream.pause()
            waiting.put_nowait(response)

        def done(error: EtcdError | None) -> None:
            waiting.put_nowait(CallFailed(error) if error else None)

        method = "/etcdserverpb.KV/RangeStream"
        metadata = Certified({**self.metadata, SMALL_PARTS: "true"}, self._certified)
        stream = self.services.calls.stream(method, metadata, respond, done, self.deadline_s)
        try:
            stream.send(request.SerializeToString())
            while isinstance(part := await waiting.get(), bytes):
                self.budget.note_wait()
                self.budget.charge(len(part))
                yield rpc.RangeStreamResponse.FromString(part).range_response
                self.budget.hold(self.budget.held_bytes - len(part))
                stream.resume()
        finally:
            stream.cancel()
        if part is not None:
            raise part

    async def page(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        """A range that ends at its limit or after PAGE_BYTES. Use it if the keys may be many."""
        try:
            return await self._page(request)
        except CallFailed as failed:
            if request.revision or failed.error.text != errors.COMPACTED.text:
                raise
        return await self._page(request)  # a compaction came between two parts

    async def _page(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        counting = rpc.RangeRequest()
        counting.CopyFrom(request)
        counting.count_only = True
        page = await self.range(counting)
        wanted = rpc.RangeRequest()
        wanted.CopyFrom(request)
        wanted.revision, wanted.serializable = request.revision or page.header.revision, True
        room = PAGE_BYTES
        async with aclosing(self.parts(wanted)) as parts:
            async for part in parts:
                async for pair in self.budget.paced(part.kvs):
                    size = PAIR_BYTES + json_bytes(pair.key) + json_bytes(pair.value)
                    self.budget.charge(size)
                    page.kvs.append(pair)
                    if (room := room - size) <= 0:
                        break
                if room <= 0:
                    break
        page.more = len(page.kvs) < page.count
        return page

    async def range(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        return await self.call("KV/Range", request, rpc.RangeResponse)

    async def put(self, request: rpc.PutRequest) -> rpc.PutResponse:
        return await self.call("KV/Put", request, rpc.PutResponse)

    async def delete(self, request: rpc.DeleteRangeRequest) -> rpc.DeleteRangeResponse:
        return await self.call("KV/DeleteRange", request, rpc.DeleteRangeResponse)

    async def txn(self, request: rpc.TxnRequest) -> rpc.TxnResponse:
        return await self.call("KV/Txn", request, rpc.TxnResponse)

    async def _explore_in_turn(self, question: explore.Question, name: str, way: Way) -> explore.Answer:
        """The turn lasts until storage has answered, even if the client leaves. Storage's main thread then gets as much
        time for other work as the question took.
        """
        explorer, turn = self.services.explorer, self.services.turns[name]
        if way == "current":  # waits for the quorum before it occupies the turn
            await explorer.query(explore.Question(rights=explore.Rights()), self.metadata, self.deadline_s)
        await acquire(turn)
        began = time.monotonic()

        def release(asked: asyncio.Future[explore.Answer]) -> None:
            if not asked.cancelled():
                asked.exception()  # nobody else retrieves it if the client has left
            rest_s = min(time.monotonic() - began, REST_S_MAX) if name == LOOP else 0
            asked.get_loop().call_later(rest_s, turn.release)

        asked = asyncio.ensure_future(
            explorer.query(question, self.metadata, None, "local" if way == "current" else way)
        )
        asked.add_done_callback(release)
        try:
            return await asyncio.wait_for(asyncio.shield(asked), self.deadline_s)
        except TimeoutError:
            raise CallFailed(errors.CONTEXT_DEADLINE_EXCEEDED) from None

    async def explore(self, way: Way = "current", **kind: Message) -> explore.Answer:
        """One query to the explorer, named by its kind."""
        question = explore.Question(**kind)  # type: ignore[arg-type]  # one of its fields
        (name,) = kind
        try:
            if name in ("rights", "moments"):
                answer = await self.services.explorer.query(question, self.metadata, self.deadline_s, way)
            else:
                answer = await self._explore_in_turn(question, TURNS.get(name, LOOP), way)
        except CallFailed as failed:
            if failed.error.text == errors.UNKNOWN_METHOD.text:
                detail = (
                    "the storage process of this member is older than its api process and does not know this "
                    "question: restart storage, or ask another member"
                )
                raise RestError(503, "storage-too-old", detail, Code.UNAVAILABLE) from None
            if failed.error.text == errors.COMPACTED.text:
                raise await self.compacted() from None
            raise
        if answer.interrupted and (answer.failed or name not in RESUMABLE):
            raise too_much("the time or the disk space that storage has for one question")
        self.budget.note_wait()
        self.budget.charge(json_bytes(answer.SerializeToString()))
        return answer

    async def moments(self, changed: Mapping[int, bytes]) -> dict[int, dict[str, Any]]:
        """The fields `time`, `user` and `cause` by revision. `changed` has a key that each revision changed."""
        changes = [explore.Change(key=key, revision=revision) for revision, key in changed.items()]
        found: dict[int, dict[str, Any]] = {}
        for start in range(0, len(changes), MOMENTS_AT_ONCE):
            question = explore.Moments(changes=changes[start : start + MOMENTS_AT_ONCE])
            try:
                answer = await self.explore("local", moments=question)
            except CallFailed:  # an older storage process, or a token that has expired since a watch began
                return found
            found |= {version.revision: moment(version) for version in answer.versions}
        return found

    async def compacted(self) -> RestError:
        """The error for a request whose revision was compacted."""
        answer = await self.explore(rights=explore.Rights())
        oldest = max(1, answer.compact_revision)
        detail = f"history before revision {oldest} was compacted"
        return RestError(410, "compacted", detail, Code.OUT_OF_RANGE, compact_revision=oldest)

    @asynccontextmanager
    async def alone(self, turn: asyncio.Lock) -> AsyncIterator[None]:
        """Run one request of a kind at a time in each api process. Others wait briefly and then get status 429."""
        await acquire(turn)
        try:
            yield
        finally:
            turn.release()


def readable_parts(grants: explore.Grants, whole: tuple[bytes, bytes]) -> list[tuple[bytes, bytes]]:
    """The parts of an interval that the holder of these grants may read, in order."""
    if not grants.enabled or grants.root:
        return [whole]
    return [part for each in grants.readable if (part := common(whole, (each.key, each.range_end)))]


def common(one: tuple[bytes, bytes], other: tuple[bytes, bytes]) -> tuple[bytes, bytes] | None:
    """The keys in both intervals, None if there are none."""
    first = max(one[0], other[0])
    end = min((end for end in (one[1], other[1]) if end != OPEN_END), default=OPEN_END)
    return (first, end) if end == OPEN_END or first < end else None


async def _store(request: Request) -> RestStore:
    services: Services = request.app.state.services
    return RestStore(services, request)


async def _writing_store(request: Request) -> RestStore:
    store = await _store(request)
    store.check_writing()
    return store


Reader = Annotated[RestStore, Depends(_store)]
Writer = Annotated[RestStore, Depends(_writing_store)]  # rejects browsers if the console may only read
