"""v3lockpb.Lock: the owner of the oldest key under the name holds the lock, as long as the key's lease lives."""

from __future__ import annotations

from quorate.api.calls.dispatch import Route
from quorate.api.concurrency.recipes import RecipeKeys, Recipes
from quorate.proto.rpc_pb2 import RangeRequest
from quorate.proto.v3lock_pb2 import LockRequest, LockResponse, UnlockRequest, UnlockResponse
from quorate.wire import errors
from quorate.wire.errors import CallFailed


class LockService:
    """The service. Its key layout is etcd's, so it works together with the locks of etcd's client libraries."""

    def __init__(self, recipes: Recipes) -> None:
        self._recipes = recipes

    def routes(self) -> dict[str, Route]:
        return {
            "/v3lockpb.Lock/Lock": self._recipes.route(LockRequest, self.lock),
            "/v3lockpb.Lock/Unlock": self._recipes.route(UnlockRequest, self.unlock),
        }

    async def lock(self, keys: RecipeKeys, request: LockRequest) -> LockResponse:
        """Create a key and wait until it is the oldest. The same lease under the same name is the same holder."""
        waiter = await self._recipes.waiter(keys, request.lease, request.name)
        taken = await self._recipes.enqueue(waiter, b"")
        oldest = taken.responses[1].response_range.kvs
        if not oldest or oldest[0].create_revision == waiter.revision:
            return LockResponse(header=taken.header, key=waiter.key)
        await self._recipes.turn(waiter)
        mine = await keys.get(RangeRequest(key=waiter.key))
        if not mine.kvs:
            raise CallFailed(errors.SESSION_EXPIRED)
        return LockResponse(header=mine.header, key=waiter.key)

    async def unlock(self, keys: RecipeKeys, request: UnlockRequest) -> UnlockResponse:
        """Delete the key, whether it exists or not. Any caller may do so."""
        return UnlockResponse(header=(await keys.delete(request.key)).header)
