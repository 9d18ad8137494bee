"""A write that had to wait goes on only if its client still waits: for every method, and every way to give up."""

import asyncio
from collections.abc import Callable

import pytest

from harness.deadlines import until
from harness.fakes.ring import FakeRing
from quorate.api.calls.protocols import NO_METADATA
from quorate.api.calls.ring import Ring
from quorate.proto import rpc_pb2 as rpc
from quorate.proto import v3election_pb2 as election
from quorate.proto import v3lock_pb2 as lock
from quorate.wire import messages
from quorate.wire.errors import Code, EtcdError
from quorate.wire.messages import Op
from tests.api.worker import worker

PUT = rpc.PutRequest(key=b"k", value=b"v")
PLACE = election.LeaderKey(name=b"e", key=b"e/1", rev=2, lease=1)
AUTH_CHANGES = (
    *("AuthEnable", "AuthDisable", "UserAdd", "UserDelete", "UserChangePassword", "UserGrantRole", "UserRevokeRole"),
    *("RoleAdd", "RoleDelete", "RoleGrantPermission", "RoleRevokePermission"),
)
WRITES = {
    "KV/Put": PUT.SerializeToString(),
    "KV/DeleteRange": rpc.DeleteRangeRequest(key=b"k").SerializeToString(),
    "KV/Txn": rpc.TxnRequest(success=[rpc.RequestOp(request_put=PUT)]).SerializeToString(),
    "KV/Compact": rpc.CompactionRequest(revision=2, physical=True).SerializeToString(),
    "Lease/LeaseGrant": rpc.LeaseGrantRequest(TTL=5).SerializeToString(),
    "Lease/LeaseRevoke": rpc.LeaseRevokeRequest(ID=1).SerializeToString(),
    "Maintenance/Alarm": b"",
    "Lock/Unlock": lock.UnlockRequest(key=b"l/1").SerializeToString(),
    "Election/Proclaim": election.ProclaimRequest(leader=PLACE, value=b"v").SerializeToString(),
    "Election/Resign": election.ResignRequest(leader=PLACE).SerializeToString(),
    **{f"Auth/{name}": b"" for name in AUTH_CHANGES},
}
WITHOUT_A_VALUE_TO_LOSE = {
    *("Lock/Lock", "Election/Campaign"),  # a cancelled call deletes its key again
    "Auth/Authenticate",  # a token that nobody knows
    *("KV/Range", "Election/Leader", "Lease/LeaseTimeToLive", "Lease/LeaseLeases", "Health/Check", "Health/List"),
    *(f"Auth/{name}" for name in ("AuthStatus", "UserGet", "UserList", "RoleGet", "RoleList")),
    *(f"Maintenance/{name}" for name in ("Status", "Defragment", "Hash", "HashKV", "MoveLeader", "Downgrade")),
    *(f"Cluster/Member{name}" for name in ("List", "Add", "Remove", "Update", "Promote")),  # see the last test
}


def values_of(chunks: list[bytes]) -> list[bytes]:
    commands = [command for one in chunks for command in messages.commands_of(one[messages.CHUNK.size :])]
    return [rpc.PutRequest.FromString(body).value for _, _, body in commands]


async def still_wanted(fake: FakeRing, chunk: bytes) -> bytes:
    fake.wanted.clear()
    fake.ask_wanted(chunk)
    await until(lambda: bool(fake.wanted))
    return fake.wanted[0]


async def test_every_method_that_writes_can_be_given_up() -> None:
    async with worker(request_timeout_s=60.0) as w:
        fake, ring, calls = w.fake, w.ring, w.calls
        fake.is_silent = True
        methods = {method.rpartition(".")[2]: method for method in calls.routes}
        assert set(methods) == set(WRITES) | WITHOUT_A_VALUE_TO_LOSE, "say whether the new method writes"
        for name, request in WRITES.items():
            fake.proposed.clear()
            cancel = calls.unary(methods[name], request, NO_METADATA, lambda *_: None)
            assert cancel is not None, name
            await until(lambda: bool(fake.proposed))
            (chunk,) = fake.proposed
            assert await still_wanted(fake, chunk) == chunk, name
            cancel()
            await asyncio.sleep(0)  # a task learns of its cancellation in the next turn
            assert len(await still_wanted(fake, chunk)) == messages.CHUNK.size, name
        assert ring.waiting == 0


def add_puts(ring: Ring, fates: tuple[str, ...], outcomes: dict[bytes, int]) -> Callable[[], None]:
    """Add one put for each fate to one chunk. The result makes the clients give up."""
    cancels = []
    for number, fate in enumerate(fates):
        value = b"%d" % number
        body = rpc.PutRequest(key=b"k", value=value).SerializeToString()
        expires_at = {"late": ring.now() + 0.06, "patient": ring.now() + 60}.get(fate)

        def done(error: EtcdError | None, _answer: bytes, value: bytes = value) -> None:
            assert value not in outcomes
            outcomes[value] = error.code if error else Code.OK

        cancel = ring.add(ring.writes, Op.PUT, body, done, expires_at)
        if fate == "cancelled":
            cancels.append(cancel)
    return lambda: [cancel() for cancel in cancels]


FATES = {"waits": Code.OK, "patient": Code.OK, "late": Code.DEADLINE_EXCEEDED, "cancelled": Code.CANCELLED}
MIXES = [(one, other, "waits") for one in FATES for other in FATES] + [("late",), ("cancelled",), ("late", "cancelled")]


@pytest.mark.parametrize("waits_for", ["a leader", "consensus"])
@pytest.mark.parametrize("fates", MIXES, ids=" ".join)
async def test_only_the_awaited_writes_of_a_chunk_go_on(fates: tuple[str, ...], waits_for: str) -> None:
    async with worker() as w:
        outcomes: dict[bytes, int] = {}
        w.fake.is_silent = True
        if waits_for == "consensus":
            await w.stop_consensus()
        began = w.ring.now()
        give_up = add_puts(w.ring, fates, outcomes)
        await until(lambda: waits_for == "consensus" or bool(w.fake.proposed))
        give_up()
        await until(lambda: w.ring.now() > began + 0.07)
        if waits_for == "consensus":
            w.fake.start_consensus()
            awaited = sum(FATES[fate] is Code.OK for fate in fates)
            await until(lambda: w.ring.waiting == awaited == len(values_of(w.fake.proposed)))
            going_on = w.fake.proposed
        else:
            going_on = [await still_wanted(w.fake, w.fake.proposed[0])]
        assert values_of(going_on) == [b"%d" % at for at, fate in enumerate(fates) if FATES[fate] is Code.OK]
        for chunk in going_on:
            w.fake.commit(chunk)
        await until(lambda: len(outcomes) == len(fates))
        assert outcomes == {b"%d" % at: FATES[fate] for at, fate in enumerate(fates)}
        assert w.ring.waiting == 0


async def test_a_write_behind_an_expired_one_is_answered_once_consensus_is_back() -> None:
    async with worker() as w:
        first: dict[bytes, int] = {}
        second: dict[bytes, int] = {}
        await w.stop_consensus()
        add_puts(w.ring, ("late",), first)
        await until(lambda: bool(first))
        add_puts(w.ring, ("waits",), second)
        w.fake.start_consensus()
        await until(lambda: bool(second))
        assert second == {b"0": Code.OK}
        assert w.fake.chunks == [1]


async def test_a_chunk_of_an_earlier_worker_is_not_wanted() -> None:
    async with worker() as w:
        w.fake.is_silent = True
        add_puts(w.ring, ("waits",), {})
        await until(lambda: bool(w.fake.proposed))
        (chunk,) = messages.chunks_of(w.fake.proposed[0])
        earlier = chunk.origin._replace(incarnation=chunk.origin.incarnation ^ 2)
        empty = messages.pack_chunk(earlier, chunk.number, [])
        assert await still_wanted(w.fake, empty) == empty


@pytest.mark.parametrize("is_given_up", [True, False])
@pytest.mark.parametrize("change", ["Add", "Remove", "Update", "Promote"])
async def test_a_change_of_members_waits_for_a_leader_only_as_long_as_its_client(change, is_given_up):
    async with worker() as w:
        await w.say_role(leader_id=0, is_leader=False)
        cancel = w.calls.unary(f"/etcdserverpb.Cluster/Member{change}", b"", NO_METADATA, lambda *_: None)
        await until(lambda: bool(w.ring._cluster.full))
        began = w.ring.now()
        await until(lambda: w.ring.now() > began + messages.PROMPT_S)
        if is_given_up:
            cancel()
        await w.say_role()
        w.ring.call(messages.ClusterOp.VERSION, b"", lambda *_: None)
        await until(lambda: messages.ClusterOp.VERSION in w.fake.cluster_ops)
        assert len(w.fake.cluster_ops) == 2 - is_given_up
