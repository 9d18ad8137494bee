"""Restrict a client to the keys below a prefix: its key `k` is `prefix + k` in the cluster.

A client cannot name any key outside the prefix. The rules are those of etcd's client namespaces, and also apply to
locks and elections. An empty key stays empty, so that the server rejects it, except in a watch, where it means the
first key.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable
from dataclasses import dataclass
from typing import Any, Final

from quorate.client import methods
from quorate.client.connection import Connection, T
from quorate.client.errors import EtcdError
from quorate.client.methods import A, Method, Q
from quorate.client.ranges import FROM_KEY, prefix_end
from quorate.client.transport.channel import Call
from quorate.proto import rpc_pb2 as rpc
from quorate.proto import v3election_pb2 as election
from quorate.proto import v3lock_pb2 as lock
from quorate.proto.kv_pb2 import KeyValue

FIRST_KEY: Final = b"\0"


@dataclass(frozen=True, slots=True)
class Namespace:
    """Adds one prefix to keys, and removes it from answers."""

    prefix: bytes

    def key(self, request: rpc.PutRequest | lock.UnlockRequest) -> None:
        """One key."""
        if request.key:
            request.key = self.prefix + request.key

    def interval(
        self, request: rpc.RangeRequest | rpc.DeleteRangeRequest | rpc.Compare | rpc.WatchCreateRequest
    ) -> None:
        """A key and a range_end. "From this key on" ends at the end of the prefix."""
        if not request.key:
            return
        request.key = self.prefix + request.key
        if request.range_end == FROM_KEY:
            request.range_end = prefix_end(self.prefix)
        elif request.range_end:
            request.range_end = self.prefix + request.range_end

    def txn(self, request: rpc.TxnRequest) -> None:
        """Comparisons and operations, nested ones included."""
        for comparison in request.compare:
            self.interval(comparison)
        for operation in (*request.success, *request.failure):
            match operation.WhichOneof("request"):
                case "request_range":
                    self.interval(operation.request_range)
                case "request_put":
                    self.key(operation.request_put)
                case "request_delete_range":
                    self.interval(operation.request_delete_range)
                case "request_txn":
                    self.txn(operation.request_txn)

    def watch(self, request: rpc.WatchRequest) -> None:
        """Convert the request for a new watcher. Cancel and progress requests have no keys."""
        if request.WhichOneof("request_union") == "create_request":
            create = request.create_request
            create.key = create.key or FIRST_KEY
            self.interval(create)

    def name(self, request: lock.LockRequest | election.CampaignRequest | election.LeaderRequest) -> None:
        """Convert the name of a lock or an election, which is a prefix of its keys."""
        request.name = self.prefix + request.name

    def leader_key(self, request: election.ProclaimRequest | election.ResignRequest) -> None:
        """Convert the key that proves a candidate's leadership."""
        request.leader.name = self.prefix + request.leader.name
        request.leader.key = self.prefix + request.leader.key

    def own(self, key: bytes) -> bytes:
        """Remove the prefix from a key."""
        return key.removeprefix(self.prefix)

    def range_answer(self, answer: rpc.RangeResponse) -> None:
        self._kvs(answer.kvs)

    def put_answer(self, answer: rpc.PutResponse) -> None:
        if answer.HasField("prev_kv"):
            self._kvs([answer.prev_kv])

    def delete_answer(self, answer: rpc.DeleteRangeResponse) -> None:
        self._kvs(answer.prev_kvs)

    def txn_answer(self, answer: rpc.TxnResponse) -> None:
        for response in answer.responses:
            match response.WhichOneof("response"):
                case "response_range":
                    self.range_answer(response.response_range)
                case "response_put":
                    self.put_answer(response.response_put)
                case "response_delete_range":
                    self.delete_answer(response.response_delete_range)
                case "response_txn":
                    self.txn_answer(response.response_txn)

    def watch_answer(self, answer: rpc.WatchResponse) -> None:
        for event in answer.events:
            self._kvs([event.kv])
            if event.HasField("prev_kv"):
                self._kvs([event.prev_kv])

    def lease_answer(self, answer: rpc.LeaseTimeToLiveResponse) -> None:
        """Remove keys of other namespaces from the answer about a lease."""
        kept = [self.own(key) for key in answer.keys if key.startswith(self.prefix)]
        del answer.keys[:]
        answer.keys.extend(kept)

    def lock_answer(self, answer: lock.LockResponse) -> None:
        answer.key = self.own(answer.key)

    def campaign_answer(self, answer: election.CampaignResponse) -> None:
        answer.leader.name = self.own(answer.leader.name)
        answer.leader.key = self.own(answer.leader.key)

    def leader_answer(self, answer: election.LeaderResponse) -> None:
        if answer.HasField("kv"):
            self._kvs([answer.kv])

    def _kvs(self, kvs: Iterable[KeyValue]) -> None:
        for kv in kvs:
            kv.key = self.own(kv.key)


class NamespacedConnection(Connection):
    """The connection of another client, restricted to the keys below a prefix. It closes with that client."""

    def __init__(self, outer: Connection, prefix: bytes) -> None:
        self._outer = outer
        self._space = Namespace(prefix)
        inward: dict[str, Callable[[Any], None]] = {
            methods.RANGE.path: self._space.interval,
            methods.PUT.path: self._space.key,
            methods.DELETE_RANGE.path: self._space.interval,
            methods.TXN.path: self._space.txn,
        }
        outward: dict[str, Callable[[Any], None]] = {
            methods.RANGE.path: self._space.range_answer,
            methods.PUT.path: self._space.put_answer,
            methods.DELETE_RANGE.path: self._space.delete_answer,
            methods.TXN.path: self._space.txn_answer,
            methods.LEASE_TIME_TO_LIVE.path: self._space.lease_answer,
        }
        self._inward, self._outward = inward, outward

    @property
    def endpoints(self) -> list[str]:
        return self._outer.endpoints

    def deadline(self, timeout_s: float | None) -> float:
        return self._outer.deadline(timeout_s)

    async def call(self, method: Method[Q, A], request: Q, timeout_s: float | None = None) -> A:
        if (rewrite := self._inward.get(method.path)) is not None:
            rewritten = type(request)()
            rewritten.CopyFrom(request)
            rewrite(rewritten)
            request = rewritten
        answer = await self._outer.call(method, request, timeout_s)
        if (rewrite := self._outward.get(method.path)) is not None:
            rewrite(answer)
        return answer

    async def sign_in(self, deadline: float | None = None) -> str | None:
        return await self._outer.sign_in(deadline)

    async def connect(self, deadline: float) -> None:
        await self._outer.connect(deadline)

    async def stream(self, path: str, hasleader: bool = False, timeout_s: float | None = None) -> Call:
        return await self._outer.stream(path, hasleader, timeout_s)

    async def download(
        self, path: str, request: bytes, decode: Callable[[bytes], T], timeout_s: float | None = None
    ) -> AsyncIterator[T]:
        return await self._outer.download(path, request, decode, timeout_s)

    def watching(self, request: rpc.WatchRequest) -> bytes:
        rewritten = rpc.WatchRequest()
        rewritten.CopyFrom(request)
        self._space.watch(rewritten)
        return self._outer.watching(rewritten)

    def watched(self, message: bytes) -> rpc.WatchResponse:
        answer = self._outer.watched(message)
        self._space.watch_answer(answer)
        return answer

    def forget_token(self, error: EtcdError) -> bool:
        return self._outer.forget_token(error)

    async def close(self) -> None:
        """Do nothing, because the connections belong to the other client."""
