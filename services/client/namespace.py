"""Restrict a client to the keys below a prefix: its key `k` is `prefix + k` in the cluster.

The client library and the gRPC proxy use this rule. A client cannot name any key outside the prefix. The rules are
those of etcd's client namespaces, and also apply to locks and elections. An empty key stays empty, so that the server
rejects it, except in a watch, where it means the first key.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable
from dataclasses import dataclass
from typing import Final

from google.protobuf.message import Message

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
    """Adds one prefix to the keys of requests, and removes it from answers. Other messages stay as they are."""

    prefix: bytes

    def add(self, request: Message) -> None:
        """Add the prefix to every key of a request."""
        match request:
            case rpc.PutRequest() | lock.UnlockRequest() if request.key:
                request.key = self.prefix + request.key
            case rpc.RangeRequest() | rpc.DeleteRangeRequest() | rpc.Compare() | rpc.WatchCreateRequest() if (
                request.key
            ):
                request.key = self.prefix + request.key
                if request.range_end == FROM_KEY:
                    request.range_end = prefix_end(self.prefix)
                elif request.range_end:
                    request.range_end = self.prefix + request.range_end
            case rpc.TxnRequest():
                for part in (*request.compare, *request.success, *request.failure):
                    self.add(part)
            case rpc.RequestOp() if kind := request.WhichOneof("request"):
                self.add(getattr(request, kind))
            case rpc.WatchRequest() if request.HasField("create_request"):
                request.create_request.key = request.create_request.key or FIRST_KEY
                self.add(request.create_request)
            case lock.LockRequest() | election.CampaignRequest() | election.LeaderRequest():
                request.name = self.prefix + request.name
            case election.ProclaimRequest() | election.ResignRequest():
                request.leader.name = self.prefix + request.leader.name
                request.leader.key = self.prefix + request.leader.key

    def strip(self, answer: Message) -> None:
        """Remove the prefix from every key of an answer. A lease lists only its keys within the namespace."""
        match answer:
            case rpc.RangeResponse():
                self._strip_keys(answer.kvs)
            case rpc.WatchResponse():
                self._strip_keys(event.kv for event in answer.events)
                self._strip_keys(event.prev_kv for event in answer.events)
            case rpc.PutResponse():
                self._strip_keys([answer.prev_kv])
            case rpc.DeleteRangeResponse():
                self._strip_keys(answer.prev_kvs)
            case rpc.TxnResponse():
                for response in answer.responses:
                    if kind := response.WhichOneof("response"):
                        self.strip(getattr(response, kind))
            case rpc.RangeStreamResponse():
                self.strip(answer.range_response)
            case rpc.LeaseTimeToLiveResponse():
                answer.keys[:] = [key.removeprefix(self.prefix) for key in answer.keys if key.startswith(self.prefix)]
            case lock.LockResponse():
                self._strip_keys([answer])
            case election.CampaignResponse():
                answer.leader.name = answer.leader.name.removeprefix(self.prefix)
                self._strip_keys([answer.leader])
            case election.LeaderResponse():
                self._strip_keys([answer.kv])

    def _strip_keys(self, holders: Iterable[KeyValue | lock.LockResponse | election.LeaderKey]) -> None:
        for holder in holders:
            if key := holder.key:  # an assignment would create an absent pair
                holder.key = key.removeprefix(self.prefix)


class NamespacedConnection(Connection):
    """The connection of another client, restricted to the keys below a prefix. It closes with that client."""

    def __init__(self, outer: Connection, prefix: bytes) -> None:
        self._outer = outer
        self._space = Namespace(prefix)

    @property
    def endpoints(self) -> list[str]:
        return self._outer.endpoints

    def deadline(self, timeout_s: float | None) -> float:
        return self._outer.deadline(timeout_s)

    async def call(self, method: Method[Q, A], request: Q, timeout_s: float | None = None) -> A:
        answer = await self._outer.call(method, self._prefixed(request), timeout_s)
        self._space.strip(answer)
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

    def encode_watch(self, request: rpc.WatchRequest) -> bytes:
        return self._outer.encode_watch(self._prefixed(request))

    def decode_watch(self, message: bytes) -> rpc.WatchResponse:
        answer = self._outer.decode_watch(message)
        self._space.strip(answer)
        return answer

    def forget_token(self, error: EtcdError) -> bool:
        return self._outer.forget_token(error)

    async def close(self) -> None:
        """Do nothing, because the connections belong to the other client."""

    def _prefixed(self, request: Q) -> Q:
        copy = type(request)()
        copy.CopyFrom(request)
        self._space.add(copy)
        return copy
