"""A client that records its calls, for real and for simulated clusters.

Its coroutines await only `call`, `pause` and `back_off`. Chaos implements these with asyncio and gRPC, the simulator
with its heap of events.
"""

from __future__ import annotations

import random
from abc import ABC, abstractmethod
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Final

from google.protobuf.message import Message

from harness.checking.abandoned import Abandoned, Acknowledged, check_order, check_terms
from harness.checking.calls import Action, txn_request, with_result
from harness.checking.checker import check
from harness.checking.history import Change, Fate, Operation, Txn
from harness.checking.leases import MARGIN_NS, Fenced, Holding, Leasing, Renewal, check_leases, check_locks
from harness.checking.rights import Grant, Visit, check_rights
from harness.checking.watches import Log, Watching, check_watch
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors

# The token is missing, expired, or older than a change of users. The request had no effect; the client logs in again.
TOKEN_TROUBLE: Final = (errors.USER_EMPTY.text, errors.INVALID_AUTH_TOKEN.text, errors.AUTH_OLD_REVISION.text)
# Rejected because of the caller, before the request itself was checked.
UNAUTHORIZED: Final = (*TOKEN_TROUBLE, errors.PERMISSION_DENIED.text)


@dataclass(slots=True)
class Histories:
    """The input of all rules: the records of all clients, and the committed log."""

    operations: list[Operation] = field(default_factory=list)
    txns: list[Txn] = field(default_factory=list)
    abandoned: list[Abandoned] = field(default_factory=list)
    acknowledged: list[Acknowledged] = field(default_factory=list)
    leasings: list[Leasing] = field(default_factory=list)
    leased: set[bytes] = field(default_factory=set)  # keys that may disappear without a delete by a client
    holdings: list[Holding] = field(default_factory=list)
    fences: list[Fenced] = field(default_factory=list)
    grants: list[Grant] = field(default_factory=list)
    visits: list[Visit] = field(default_factory=list)
    watchings: list[Watching] = field(default_factory=list)
    is_auth_enabled: bool = False
    is_of_one_version: bool = True  # versions up to 0.2.0 break the rules for abandoned writes
    log: list[Change] = field(default_factory=list)
    seen_ns: dict[int, int] = field(default_factory=dict)  # an upper bound for the time of each revision
    compacted: int = 0  # highest revision that may have been compacted

    @property
    def events(self) -> int:
        """The number of events that watchers received."""
        return sum(len(told.events) for watching in self.watchings for told in watching.told)

    def violations(self, margin_ns: int = MARGIN_NS) -> Iterator[str]:
        """The violations of all rules. `margin_ns` is the possible difference between clocks."""
        yield from check(self.operations, self.log, self.leased, self.txns)
        if self.is_of_one_version:
            yield from check_order(self.operations, self.log)
            yield from check_terms(self.abandoned, self.acknowledged, self.log)
        log = Log(self.log)
        for watching in self.watchings:
            yield from check_watch(watching, log, self.compacted)
        yield from check_rights(self.grants, self.visits)
        yield from check_locks(self.holdings, self.fences, self.log)
        yield from check_leases(self.leasings, self.log, self.seen_ns, margin_ns)


@dataclass
class FailedCall(Exception):
    """A call ended with an error, or without an answer."""

    fate: Fate
    code: str
    text: str
    was_sent: bool = True  # else it is no operation: the log cannot contain it


class Client(ABC):
    """One client with one call at a time. All methods that make a call raise `FailedCall`."""

    def __init__(self, histories: Histories, number: int, rng: random.Random) -> None:
        self.histories = histories
        self.number = number
        self.rng = rng
        self.connection = number  # of the latest call; a serializable read never goes back on one connection
        self._values = 0

    @abstractmethod
    def now_ns(self) -> int:
        """The time on the one clock of the history."""

    @abstractmethod
    async def call(self, request: Message) -> Any:
        """The answer to a request of etcd's API."""

    @abstractmethod
    async def pause(self, seconds: float) -> None:
        """Let time pass."""

    @abstractmethod
    async def back_off(self, failure: FailedCall) -> None:
        """Wait before a failed call is repeated."""

    def value(self) -> bytes:
        """A value that no client has written before."""
        self._values += 1
        return b"%d/%d" % (self.number, self._values)

    async def operate(self, action: Action) -> Operation:
        """Make the usual request for an action, and record it."""
        return (await self.perform(action.request(), action))[0]

    async def perform(self, request: Message, *actions: Action) -> list[Operation]:
        """Make one request, and record an operation for each of its actions. A failed read is not recorded."""
        invoked = self.now_ns()
        try:
            answer = await self.call(request)
        except FailedCall as failure:
            returned, fate = self.now_ns(), failure.fate
            writes = [one for one in actions if one.is_write and failure.was_sent]
            self.histories.operations += [Operation(self.connection, *one, invoked, returned, fate) for one in writes]
            raise
        returned = self.now_ns()
        done = [Operation(self.connection, *one, invoked, returned, Fate.DONE, *one.result(answer)) for one in actions]
        self.histories.operations += done
        return done

    async def transact(
        self,
        compares: tuple[tuple[bytes, int], ...],
        writes: tuple[tuple[bytes, bytes | None], ...],
        reads: tuple[bytes, ...] = (),
        lease: int = 0,
    ) -> Txn:
        """Run and record a transaction."""
        txn = Txn(0, compares, writes, reads, self.now_ns(), 0, Fate.DONE)
        if lease:
            self.histories.leased.update(key for key, _ in writes)
        try:
            answer = await self.call(txn_request(txn, lease))
        except FailedCall as failure:
            if failure.was_sent:
                txn = txn._replace(client=self.connection, returned_ns=self.now_ns(), fate=failure.fate)
                self.histories.txns.append(txn)
            raise
        txn = with_result(txn._replace(client=self.connection, returned_ns=self.now_ns()), answer)
        self.histories.txns.append(txn)
        return txn

    async def grant(self, ttl_s: int, lease: int = 0) -> tuple[int, list[Renewal]]:
        """Grant a lease. Returns its id, which the server chooses for 0, and the grant as its first renewal."""
        invoked = self.now_ns()
        answer = await self.call(rpc.LeaseGrantRequest(ID=lease, TTL=ttl_s))
        return lease or answer.ID, [Renewal(invoked, self.now_ns(), answer.TTL)]
