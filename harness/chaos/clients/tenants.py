"""Clients with leases: keys that live while their lease is renewed, and locks whose holders write under a fencing
token.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Any, Final

import grpc
from google.protobuf.message import Message

from harness.chaos.clients.crowd import CALL_S, ChaosClient, failure_of
from harness.checking.calls import Action, put
from harness.checking.client import FailedCall
from harness.checking.history import Fate, Kind
from harness.checking.leases import Fenced, Holding, Leasing, Renewal
from quorate.proto import rpc_pb2, v3lock_pb2

TTL_S: Final = (2, 3, 5)
LEASED: Final = b"leased/"
LOCKS: Final = (b"lock/a", b"lock/b")
LOCK_TTL_S: Final = 3
LOCK_S_MAX: Final = 6.0


class Tenant(ChaosClient):
    """A client with leases, at one member."""

    async def renew(self, lease: int) -> Renewal | None:
        """Renew the lease; None if it has ended."""
        try:
            async with self.caller.stream(rpc_pb2.LeaseKeepAliveRequest(ID=lease), CALL_S) as call:
                invoked, answer = self.now_ns(), await call.read()
        except grpc.RpcError as error:
            raise failure_of(error) from error
        if answer is grpc.aio.EOF:
            raise FailedCall(Fate.UNKNOWN, "DEADLINE_EXCEEDED", "no answer to a renewal")
        self.crowd.done += 1
        return Renewal(invoked, self.now_ns(), answer.TTL) if answer.TTL > 0 else None


class LeaseHolder(Tenant):
    """Puts some keys under a lease, renews it for a while, then abandons or revokes it."""

    async def act(self) -> None:
        ttl_s = self.rng.choice(TTL_S)
        lease, renewals = await self.grant(ttl_s)
        keys: list[bytes] = []
        revoked: Fate | None = None
        revoke_invoked = 0
        try:
            for _ in range(self.rng.randrange(1, 4)):
                keys.append(LEASED + self.value())
                await self._attach(keys[-1], lease)
            for _ in range(self.rng.randrange(6)):
                await asyncio.sleep(self.rng.random() * ttl_s * 0.5)
                renewal = await self.renew(lease)
                if renewal is None:
                    return
                renewals.append(renewal)
            if self.rng.random() < 0.5:
                revoked, revoke_invoked = Fate.UNKNOWN, self.now_ns()
                await self.call(rpc_pb2.LeaseRevokeRequest(ID=lease))
                revoked = Fate.DONE
        finally:
            self.histories.leasings.append(Leasing(lease, renewals, keys, revoked, revoke_invoked))

    async def _attach(self, key: bytes, lease: int) -> None:
        """Put a key under the lease. A rejection does not end the act."""
        self.histories.leased.add(key)
        try:
            await self.perform(rpc_pb2.PutRequest(key=key, value=key, lease=lease), Action(Kind.PUT, key, key))
        except FailedCall as failure:
            if failure.fate is not Fate.REFUSED or not failure.was_sent:
                raise


class Locker(Tenant):
    """Acquires a lock, writes under its token, then unlocks or abandons it."""

    async def act(self) -> None:
        lease, renewals = await self.grant(LOCK_TTL_S)
        name = self.rng.choice(LOCKS)
        revoked: Fate | None = None
        keys: list[bytes] = []
        renewing = asyncio.create_task(self._keep(lease, renewals))
        try:
            answer = await self.call(v3lock_pb2.LockRequest(name=name, lease=lease))
            keys.append(answer.key)
            self.histories.holdings.append(Holding(name + b"/", answer.key, answer.header.revision))
            for _ in range(self.rng.randrange(1, 5)):
                if not await self._write(name, answer.key):
                    return
                await asyncio.sleep(self.rng.random() * 0.1)
            if self.rng.random() < 0.8:
                await self.call(v3lock_pb2.UnlockRequest(key=answer.key))
                revoked = Fate.UNKNOWN  # Unlock deletes the key as well
        except FailedCall:
            revoked = Fate.UNKNOWN  # a Lock call that gives up deletes its key
            raise
        finally:
            renewing.cancel()
            self.histories.leasings.append(Leasing(lease, list(renewals), keys, revoked))

    async def call(self, request: Message) -> Any:
        self.timeout_s = LOCK_S_MAX if isinstance(request, v3lock_pb2.LockRequest) else CALL_S
        return await super().call(request)

    async def _keep(self, lease: int, renewals: list[Renewal]) -> None:
        """Renew at intervals that are sometimes too long."""
        while True:
            await asyncio.sleep(self.rng.choice((0.5, 1.0, 4.0)))
            with suppress(FailedCall):
                if (renewal := await self.renew(lease)) is None:
                    return
                renewals.append(renewal)

    async def _write(self, name: bytes, key: bytes) -> bool:
        """Write on condition that the lock's key exists. Returns whether it did."""
        created = (await self.call(rpc_pb2.RangeRequest(key=key))).kvs
        if not created:
            return False
        token = created[0].create_revision
        compare = rpc_pb2.Compare(key=key, target=rpc_pb2.Compare.CREATE, create_revision=token)
        answer = await self.call(rpc_pb2.TxnRequest(compare=[compare], success=[put(b"fence/" + name, b"%d" % token)]))
        if answer.succeeded:
            self.histories.fences.append(Fenced(name + b"/", key, token, answer.header.revision))
        return bool(answer.succeeded)
