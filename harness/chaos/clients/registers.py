"""Clients that put, delete, compare-and-swap and read a few keys, singly and in transactions."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

import grpc
from google.protobuf.message import Message

from harness.chaos.calls import AsyncCaller
from harness.chaos.clients.crowd import ChaosClient, Crowd
from harness.chaos.cluster import ChaosNode
from harness.checking.abandoned import CONFIRM_S, Abandoned
from harness.checking.calls import Action, put
from harness.checking.client import FailedCall
from harness.checking.history import Fate, Kind, Operation
from quorate.proto import rpc_pb2

PREFIX: Final = b"key/"
PREFIX_END: Final = b"key0"
KEYS: Final = tuple(PREFIX + b"%d" % number for number in range(12))
VALUE_BYTES_MAX: Final = 3000
MIX: Final = (
    ("put", 30), ("get", 18), ("swap", 18), ("stale get", 10), ("delete", 6), ("several puts", 8), ("list", 4),
    ("get in the past", 6), ("transaction", 8),
)  # fmt: skip
ACTS: Final = [name for name, weight in MIX for _ in range(weight)]
PATIENCE_S: Final = (0.1, 0.3, 0.5)  # of an impatient client
IMPATIENT_PAUSE_S: Final = 0.03
STATUS_S: Final = 2.0


class Registers(ChaosClient):
    """Uses the first of its members, and the next one if that cannot be reached."""

    def __init__(
        self, crowd: Crowd, number: int, places: Sequence[tuple[ChaosNode, AsyncCaller]], timeout_s: float
    ) -> None:
        super().__init__(crowd, number, places[0][1])
        self.timeout_s = timeout_s
        self._places = places
        self._place = 0
        self._known: dict[bytes, int] = {}  # the mod_revision of each key, as last seen
        self._seen_revision = 1

    async def call(self, request: Message) -> Any:
        """Each run of each member is a connection of its own. A serializable read may go back to an older state after
        the member restarts, or on another member.
        """
        place = self._place
        member, self.caller = self._places[place]
        try:
            answer = await super().call(request)
        except FailedCall as failure:
            if not failure.was_sent:
                self._place = (place + 1) % len(self._places)
            raise
        finally:
            self.connection = (self.number * 10 + place) * 100_000 + member.lives
        self._seen_revision = max(self._seen_revision, answer.header.revision)
        return answer

    def value(self) -> bytes:
        value = super().value()
        return value.ljust(self.rng.randrange(VALUE_BYTES_MAX), b".") if self.rng.random() < 0.1 else value

    async def rest(self) -> None:
        await self.crowd.pace(self.rng)

    async def act(self) -> None:
        key = self.rng.choice(KEYS)
        match self.rng.choice(ACTS):
            case "put":
                self._learn(await self.operate(Action(Kind.PUT, key, self.value())))
            case "several puts":
                puts = [Action(Kind.PUT, key, self.value()) for key in self.rng.sample(KEYS, self.rng.randrange(2, 5))]
                request = rpc_pb2.TxnRequest(success=[put(each.key, each.value) for each in puts])
                self._learn(*await self.perform(request, *puts))
            case "delete":
                self._learn(await self.operate(Action(Kind.DELETE, key)))
            case "swap":
                self._learn(await self.operate(Action(Kind.CAS, key, self.value(), self._known.get(key, 0))))
            case "list":
                await self._list()
            case "transaction":
                await self._transaction()
            case "get in the past":
                revision = max(2, self._seen_revision - self.rng.randrange(200))
                await self.operate(Action(Kind.PAST_GET, key, expected=revision))
            case act:
                await self.operate(Action(Kind.STALE_GET if act == "stale get" else Kind.GET, key))

    def _learn(self, *writes: Operation) -> None:
        for write in writes:
            has_put = write.kind is Kind.PUT or (write.kind is Kind.CAS and write.succeeded)
            self._known[write.key] = write.revision if has_put else write.seen_mod_revision

    async def _list(self) -> None:
        """Read all keys in one range. Records one read for each key, all at one revision."""
        invoked = self.now_ns()
        answer = await self.call(rpc_pb2.RangeRequest(key=PREFIX, range_end=PREFIX_END))
        ending = (invoked, self.now_ns(), Fate.DONE, answer.header.revision, False)
        found = {kv.key: (kv.value, kv.mod_revision) for kv in answer.kvs}
        for key in KEYS:
            read = Operation(self.connection, Kind.GET, key, b"", 0, *ending, *found.get(key, (None, 0)))
            self.histories.operations.append(read)

    async def _transaction(self) -> None:
        """Compare some keys; if all are as last seen, change others; read the rest."""
        compared, changed = (self.rng.sample(KEYS, self.rng.randrange(1, 3)) for _ in range(2))
        reads = tuple(key for key in self.rng.sample(KEYS, 3) if key not in changed)
        writes = tuple((key, self.value() if n or self.rng.random() < 0.8 else None) for n, key in enumerate(changed))
        txn = await self.transact(tuple((key, self._known.get(key, 0)) for key in compared), writes, reads)
        for key, (_, modified) in zip(reads, txn.seen, strict=True):
            self._known[key] = modified
        for key, value in writes if txn.succeeded else ():
            self._known[key] = txn.revision if value is not None else 0


class ImpatientWriter(ChaosClient):
    """Puts with little patience, for `harness.checking.abandoned`. After a failure it asks the member for its term, on
    the same connection.
    """

    async def rest(self) -> None:
        await asyncio.sleep(IMPATIENT_PAUSE_S)

    async def act(self) -> None:
        value, self.timeout_s = self.value(), self.rng.choice(PATIENCE_S)
        try:
            await self.operate(Action(Kind.PUT, b"impatient", value))
        except FailedCall as failure:
            if failure.fate is Fate.REFUSED:
                raise
            with suppress(grpc.RpcError):
                await self._term()
                await asyncio.sleep(CONFIRM_S)
                self.histories.abandoned.append(Abandoned(value, await self._term()))

    async def _term(self) -> int:
        return int((await self.caller.unary(rpc_pb2.StatusRequest(), STATUS_S)).raftTerm)
