"""Clients that use keys: singly, in transactions, under leases and under locks."""

from __future__ import annotations

from contextlib import suppress
from functools import partial

from harness.checking.abandoned import CONFIRM_S, Abandoned
from harness.checking.calls import Action
from harness.checking.client import FailedCall
from harness.checking.history import Fate, Kind
from harness.checking.leases import Fenced, Leasing, Renewal
from harness.simulation.whole.clients.client import SimClient
from harness.simulation.whole.cluster import SimCluster
from harness.simulation.whole.node import ApiHost
from harness.simulation.whole.plan import Visitor
from harness.simulation.whole.system.scripts import callback, sleep, start
from harness.simulation.whole.system.world import SECOND
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.messages import ClusterOp, Op

SPARSE_BYTES = 1536  # three sectors


class Keys(SimClient):
    """Single calls on a few keys."""

    KINDS: tuple[Kind, ...] = (
        *(Kind.PUT,) * 40, *(Kind.GET,) * 25, *(Kind.CAS,) * 20, *(Kind.STALE_GET,) * 10, *(Kind.DELETE,) * 5
    )  # fmt: skip

    async def act(self) -> None:
        kind, key = self.rng.choice(self.KINDS), b"key/%02d" % self.rng.randrange(self.cluster.plan.keys)
        value = self.value() if kind in (Kind.PUT, Kind.CAS) else b""
        done = await self.operate(Action(kind, key, value, self.known.get(key, 0)))
        self.known[key] = done.revision if done.succeeded or kind is Kind.PUT else done.seen_mod_revision


class Stale(Keys):
    """Serializable reads of one member in quick succession. They must never go back, even if storage restarts."""

    KINDS = (Kind.STALE_GET,) * 9 + (Kind.PUT,)

    def __init__(self, cluster: SimCluster, visitor: Visitor) -> None:
        super().__init__(cluster, visitor._replace(think=visitor.think // 4 + 1))

    def move(self) -> None:
        """Usually stay and wait until the member is back."""
        if self.node.is_gone or self.rng.random() < 0.1:
            super().move()


class Sparse(Keys):
    """Large values of zeros with a single bit set: a sector of them that was never written looks like a rotten bit."""

    KINDS = (Kind.PUT,) * 3 + (Kind.GET,)

    def value(self) -> bytes:
        content = bytearray(SPARSE_BYTES)
        content[self.rng.randrange(SPARSE_BYTES)] = 1 << self.rng.randrange(8)
        return super().value() + bytes(content)


class Impatient(Keys):
    """Puts with little patience, for `harness.checking.abandoned`. After a failure it asks the member for its term."""

    KINDS = (Kind.PUT,)
    PATIENCE = (SECOND // 20, SECOND // 5, SECOND // 2)

    async def act(self) -> None:
        api = self.node.api
        try:
            await super().act()
        except FailedCall as failure:
            if failure.fate is Fate.UNKNOWN:
                start(self._note_term(api, self.histories.operations[-1].value))

    async def _note_term(self, api: ApiHost, value: bytes) -> None:
        for is_first in (True, False):
            if not api.is_open:
                return
            error, body = await callback(partial(api.ask_consensus, ClusterOp.STATUS, b""))
            if error is not None:
                return
            if is_first:
                await self.pause(CONFIRM_S)
        self.histories.abandoned.append(Abandoned(value, rpc.StatusResponse.FromString(body).raftTerm))


class Transactions(SimClient):
    """Transactions over several keys."""

    async def act(self) -> None:
        keys = [b"key/%02d" % number for number in range(self.cluster.plan.keys)]
        chosen = self.rng.sample(keys, self.rng.randint(1, min(4, len(keys))))
        cut = self.rng.randint(0, len(chosen))
        writes = tuple((key, None if self.rng.random() < 0.2 else self.value()) for key in chosen[:cut])
        compares = tuple((key, self.known.get(key, 0)) for key in self.rng.sample(keys, self.rng.randint(0, 2)))
        txn = await self.transact(compares, writes, tuple(chosen[cut:]))
        self.known.update((key, revision) for key, (_, revision) in zip(txn.reads, txn.seen, strict=True))


class Leases(SimClient):
    """Puts a key under a lease, renews it for a while, then abandons or revokes it."""

    async def act(self) -> None:
        lease, ttl_s = self.rng.getrandbits(62) + 1, self.rng.randint(1, self.cluster.plan.lease_ttl)
        key = b"lease/%d/%d" % (self.number, self.calls)
        _, renewals = await self.grant(ttl_s, lease)
        await self.transact((), ((key, self.value()),), lease=lease)
        self.histories.leasings.append(await self._keep(Leasing(lease, renewals, [key])))

    async def _keep(self, leasing: Leasing) -> Leasing:
        for _ in range(self.rng.randint(0, 4)):
            if self.is_over:
                break
            await sleep(self.world, int(leasing.renewals[0].ttl_s * SECOND * self.rng.uniform(0.2, 0.9)))
            if not self.node.api.is_open:
                self.move()
                return leasing
            invoked = self.now_ns()
            with suppress(FailedCall):
                if (ttl_s := await self._renew(leasing.lease)) > 0:
                    leasing = leasing._replace(renewals=[*leasing.renewals, Renewal(invoked, self.now_ns(), ttl_s)])
        if self.rng.random() < 0.3 and self.node.api.is_open:
            leasing = leasing._replace(revoked=Fate.DONE, revoke_invoked_ns=self.now_ns())
            try:
                await self.call(rpc.LeaseRevokeRequest(ID=leasing.lease))
            except FailedCall as failure:
                return leasing._replace(revoked=failure.fate)
        return leasing

    async def _renew(self, lease: int) -> int:
        """The new TTL. The api process too has a shorter command for callers without a name."""
        if self.user is None:
            return int.from_bytes((await self.send(Op.LEASE_RENEW, lease.to_bytes(8, "little")))[-8:], "little")
        return int((await self.call(rpc.LeaseKeepAliveRequest(ID=lease))).TTL)


class Locks(SimClient):
    """A lock under a lease, and a resource that is written only with the lock's token."""

    async def act(self) -> None:
        lock, lease = b"lock/%d/" % self.rng.randrange(2), self.rng.getrandbits(62) + 1
        await self.grant(self.rng.randint(1, max(3, self.cluster.plan.lease_ttl // 4)), lease)
        with suppress(FailedCall):
            taken = await self.transact(((lock + b"held", 0),), ((lock + b"held", self.value()),), lease=lease)
            if taken.succeeded:
                await self._use(lock, taken.revision)
        if self.node.api.is_open:
            await self.call(rpc.LeaseRevokeRequest(ID=lease))
        else:
            self.move()

    async def _use(self, lock: bytes, token: int) -> None:
        for _ in range(self.rng.randint(1, 5)):
            if self.is_over or not self.node.api.is_open:
                return
            with suppress(FailedCall):
                written = await self.transact(((lock + b"held", token),), ((b"resource/" + lock, self.value()),))
                if not written.succeeded:
                    return  # the lock was lost
                self.histories.fences.append(Fenced(lock, lock + b"held", token, written.revision))
            await sleep(self.world, self.think)
