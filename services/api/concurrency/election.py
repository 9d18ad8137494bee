"""v3electionpb.Election: the owner of the oldest key under the name is the leader, and the key's value is its
proclamation.
"""

from __future__ import annotations

import asyncio

from google.protobuf.message import Message

from quorate.api.calls import faults
from quorate.api.calls.dispatch import Context, Responses, Route, StreamRoute
from quorate.api.calls.protocols import CallStream, StreamDone
from quorate.api.concurrency.feed import Feed, FeedCompacted
from quorate.api.concurrency.recipes import RecipeKeys, Recipes, first_created, is_created_at
from quorate.proto import kv_pb2
from quorate.proto.rpc_pb2 import DeleteRangeRequest, PutRequest, RequestOp, ResponseHeader, TxnRequest, TxnResponse
from quorate.proto.v3election_pb2 import (
    CampaignRequest,
    CampaignResponse,
    LeaderKey,
    LeaderRequest,
    LeaderResponse,
    ProclaimRequest,
    ProclaimResponse,
    ResignRequest,
    ResignResponse,
)
from quorate.wire import errors
from quorate.wire.errors import CallFailed, Code, EtcdError
from quorate.wire.ranges import prefix_end


class ElectionService:
    """The service. Its key layout is etcd's, so it works together with the elections of etcd's client libraries."""

    def __init__(self, recipes: Recipes) -> None:
        self._recipes = recipes

    def routes(self) -> dict[str, Route]:
        service = "/v3electionpb.Election"
        return {
            f"{service}/Campaign": self._recipes.route(CampaignRequest, self.campaign),
            f"{service}/Proclaim": self._recipes.route(ProclaimRequest, self.proclaim),
            f"{service}/Leader": self._recipes.route(LeaderRequest, self.leader),
            f"{service}/Resign": self._recipes.route(ResignRequest, self.resign),
        }

    def streams(self) -> dict[str, StreamRoute]:
        return {"/v3electionpb.Election/Observe": StreamRoute(self.observe, is_lasting=True, follows_events=True)}

    async def campaign(self, keys: RecipeKeys, request: CampaignRequest) -> CampaignResponse:
        """Create a candidate key and wait for leadership."""
        waiter = await self._recipes.waiter(keys, request.lease, request.name)
        taken = await self._recipes.enqueue(waiter, request.value)
        leader = LeaderKey(name=request.name, key=waiter.key, rev=waiter.revision, lease=waiter.lease_id)
        if not taken.succeeded and taken.responses[0].response_range.kvs[0].value != request.value:
            try:
                await _proclaim(keys, leader, request.value)
            except CallFailed:
                await _resign(keys, leader)
                raise
        await self._recipes.turn(waiter)
        return CampaignResponse(header=taken.header, leader=leader)

    async def proclaim(self, keys: RecipeKeys, request: ProclaimRequest) -> ProclaimResponse:
        """Change the leader's value, if the caller still leads."""
        _check_leader(request)
        return ProclaimResponse(header=(await _proclaim(keys, request.leader, request.value)).header)

    async def leader(self, keys: RecipeKeys, request: LeaderRequest) -> LeaderResponse:
        found = await keys.get(first_created(request.name + b"/"))
        if not found.kvs:
            raise CallFailed(errors.ELECTION_NO_LEADER)
        return LeaderResponse(header=found.header, kv=found.kvs[0])

    async def resign(self, keys: RecipeKeys, request: ResignRequest) -> ResignResponse:
        """Resign leadership. Does nothing if the caller does not lead."""
        _check_leader(request)
        return ResignResponse(header=(await _resign(keys, request.leader)).header)

    def observe(self, context: Context, responses: Responses, done: StreamDone) -> CallStream:
        return _Observation(self._recipes, self._recipes.keys(context), responses, done)


class _Observation:
    """One Observe call: sends the current leader, all of its proclamations, then the next leader."""

    def __init__(self, recipes: Recipes, keys: RecipeKeys, responses: Responses, done: StreamDone) -> None:
        self._recipes = recipes
        self._keys = keys
        self._responses = responses
        self._done = done
        self._task: asyncio.Task[None] | None = None
        self._has_room = asyncio.Event()
        self._has_room.set()

    def send(self, body: bytes) -> None:
        request = LeaderRequest.FromString(body)
        if self._task is None:
            self._task = self._recipes.run(self._run(request.name + b"/"))

    def half_close(self) -> None:
        """The single request was sent."""

    def cancel(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def pause(self) -> None:
        self._has_room.clear()

    def resume(self) -> None:
        self._has_room.set()

    async def _run(self, prefix: bytes) -> None:
        try:
            while True:
                await self._observe_one(prefix)
        except CallFailed as failed:
            self._done(EtcdError.of(Code.UNKNOWN, failed.error.text))
        except FeedCompacted:
            self._done(EtcdError.of(Code.UNKNOWN, errors.COMPACTED.text))
        except Exception as fault:  # tell the caller that no more responses will follow
            self._done(faults.report(fault))

    async def _observe_one(self, prefix: bytes) -> None:
        """Send the proclamations of one leader until its key is deleted."""
        found = await self._keys.get(first_created(prefix))
        if found.kvs:
            header, leader = found.header, found.kvs[0]
        else:
            header, leader = await self._first_put(prefix, found.header.revision + 1)
        await self._announce(header, leader)
        async with Feed(self._recipes.watches, leader.key, b"", 0, header.revision + 1) as feed:
            while True:
                response = await feed.next()
                for event in response.events:
                    if event.type == kv_pb2.Event.DELETE:
                        return
                    response.header.revision = event.kv.mod_revision
                    await self._announce(response.header, event.kv)

    async def _first_put(self, prefix: bytes, first_revision: int) -> tuple[ResponseHeader, kv_pb2.KeyValue]:
        async with Feed(self._recipes.watches, prefix, prefix_end(prefix), 0, first_revision) as feed:
            while True:
                response = await feed.next()
                for event in response.events:
                    if event.type == kv_pb2.Event.PUT:
                        response.header.revision = event.kv.mod_revision
                        return response.header, event.kv

    async def _announce(self, header: ResponseHeader, leader: kv_pb2.KeyValue) -> None:
        await self._has_room.wait()
        self._responses.send(LeaderResponse(header=header, kv=leader).SerializeToString())


async def _proclaim(keys: RecipeKeys, leader: LeaderKey, value: bytes) -> TxnResponse:
    put = RequestOp(request_put=PutRequest(key=leader.key, value=value, lease=leader.lease))
    done = await keys.txn(TxnRequest(compare=[is_created_at(leader.key, leader.rev)], success=[put]))
    if not done.succeeded:
        raise CallFailed(errors.ELECTION_NOT_LEADER)
    return done


async def _resign(keys: RecipeKeys, leader: LeaderKey) -> TxnResponse:
    delete = RequestOp(request_delete_range=DeleteRangeRequest(key=leader.key))
    return await keys.txn(TxnRequest(compare=[is_created_at(leader.key, leader.rev)], success=[delete]))


def _check_leader(request: Message) -> None:
    if not request.HasField("leader"):
        raise CallFailed(errors.LEADER_KEY_MISSING)
