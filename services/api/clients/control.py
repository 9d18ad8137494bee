"""Carries out an operator's requests about clients on all members: list, disconnect, limit. It also fetches a member's
report for the doctor.

A question goes through consensus to every api worker of every member, this one included (`consensus.cluster.workers`).
Each worker answers for itself and says how many workers its member has. The caller's permission is checked before, on
the member that asks; members trust each other.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import astuple, dataclass, field
from itertools import count
from struct import Struct
from struct import error as StructError  # noqa: N812 - it is one
from typing import Any, Final, NamedTuple

from quorate.api.calls.dispatch import DeferredCall, NodeCalls
from quorate.api.calls.gate import Gate
from quorate.api.calls.protocols import Cancel, Done, response_of
from quorate.api.calls.ring import Ring
from quorate.api.calls.this_node import ThisNode
from quorate.api.clients.connections import Clients
from quorate.api.clients.reports import Row, rows_of, summed
from quorate.api.clients.usage import ClientIdentity
from quorate.node import logs
from quorate.wire import errors, limits, system
from quorate.wire.errors import CallFailed, Code
from quorate.wire.levels import LIMITS, SINCE
from quorate.wire.limits import Limit, Limits
from quorate.wire.messages import CLIENTS, ClusterOp, Kind, Part

log = logs.named("api")

ANSWER_S: Final = 2.0
EXAMINED_S: Final = 10.0  # a member waits five seconds for the metrics of a silent process
EXAMINERS: Final = 2  # the first workers answer for the member, so that one may be down
EXAMINATIONS_MAX: Final = 16  # at a time; each worker of another member asks for one
ROWS_MAX: Final = 1_000  # of one worker's answer, with about 150 bytes each
_HEAD: Final = Struct("<Q?")  # number of the question, whether this is an answer; then JSON

Fields = dict[str, Any]


Examine = Callable[[bool | None], Awaitable[tuple[Fields, list[Fields]]]]  # by whether the caller may manage


class Examined(NamedTuple):
    """The answers of /v1/status and /v1/members at another member."""

    status: Fields
    members: list[Fields]
    clock_s: tuple[float, float]  # bounds of its clock minus ours


class ClientFilter(NamedTuple):
    """The clients to disconnect. None matches all."""

    address: str
    user: str | None = None
    api: str | None = None

    def matches(self, client: ClientIdentity) -> bool:
        return all(wanted in (None, found) for wanted, found in zip(self, client, strict=True))


@dataclass(slots=True)
class WorkerAnswers:
    """The answers of one member's workers."""

    member: str  # its name
    absence: str = ""  # why the member was not asked
    workers: int = 1
    rows: dict[int, list[Row]] = field(default_factory=dict)  # by worker
    closed: int = 0  # connections

    @property
    def clients(self) -> list[Row]:
        return summed(row for rows in self.rows.values() for row in rows)

    @property
    def is_awaited(self) -> bool:
        return not self.absence and len(self.rows) < self.workers

    @property
    def fault(self) -> str:
        """Why the answers are incomplete, to follow the member's name; empty if they are complete."""
        if not self.is_awaited:
            return self.absence
        return f"answered for only {len(self.rows)} of {self.workers} api workers" if self.rows else "did not answer"


class ClientControl:
    """This is api worker `worker` of `workers`."""

    def __init__(
        self,
        ring: Ring,
        calls: NodeCalls,
        node: ThisNode,
        clients: Clients,
        worker: int,
        workers: int,
        examine: Examine,
    ) -> None:
        self._examine = examine
        self._examinations: set[asyncio.Task[None]] = set()
        self._ring = ring
        self._calls = calls
        self._node = node
        self._clients = clients
        self._place = {"worker": worker, "workers": workers}
        self._numbers = count(system.clock.time_ns())  # all workers see each answer, and this keeps theirs apart
        self._pending: dict[int, Callable[[int, Fields], None]] = {}
        ring.on_message(Part.CONSENSUS, Kind.CLIENTS, self._on_message)
        ring.on_message(Part.CONSENSUS, Kind.LIMITS, lambda body: calls.set_limits(limits.unpack(body)))

    @property
    def limits(self) -> Limits:
        """The limits that this member enforces."""
        return self._calls.limiter.limits

    async def change_limit(self, user: str, limit: Limit) -> None:
        """Set a limit, or remove it by NO_LIMIT. Returns when this member has the change. Raises CallFailed."""
        ring, gate, body = self._ring, Gate(self._ring), limits.pack({user: limit})
        if limit == limits.NO_LIMIT and not gate.allows(LIMITS):
            raise CallFailed(errors.LIMIT_NOT_FOUND)

        def start(done: Done) -> Cancel:
            call = DeferredCall()
            gate.require(LIMITS, done, None, lambda: call.start(lambda: ring.call(ClusterOp.LIMIT, body, done)))
            return call.cancel

        await response_of(start)

    async def survey(self) -> list[WorkerAnswers]:
        """The clients of each member. Raises CallFailed."""
        return await self._ask({})

    async def disconnect(self, target: ClientFilter, by: str) -> list[WorkerAnswers]:
        """Close the connections of some clients on each member. `by` is for the log. Raises CallFailed."""
        return await self._ask({"close": target, "by": by})

    async def examine(self, member_id: int, may_manage: bool | None) -> Examined | None:
        """The state of a member for an identified caller. None if the member is silent or too old."""
        answer: asyncio.Future[Examined | None] = asyncio.get_running_loop().create_future()
        number, asked_at = next(self._numbers), system.clock.time()

        def receive(sender: int, fields: Fields) -> None:
            if sender != member_id or answer.done():
                return
            if "status" not in fields:
                answer.set_result(None)
                return
            clock_s = fields["ended_at"] - system.clock.time(), fields["began_at"] - asked_at
            answer.set_result(Examined(fields["status"], fields["members"], clock_s))

        self._pending[number] = receive
        try:
            self._send(member_id, _HEAD.pack(number, False), {"examine": may_manage})
            return await asyncio.wait_for(answer, EXAMINED_S)
        except TimeoutError:
            return None
        finally:
            del self._pending[number]

    async def _report(self, member_id: int, number: int, may_manage: bool | None) -> None:
        fields: Fields = {"began_at": system.clock.time()}
        with suppress(CallFailed):
            fields["status"], fields["members"] = await self._examine(may_manage)
        self._send(member_id, _HEAD.pack(number, True), fields | {"ended_at": system.clock.time()})

    def _on_question(self, member_id: int, number: int, question: Fields) -> None:
        if "examine" not in question:
            self._send(member_id, _HEAD.pack(number, True), self._answer(question))
        elif self._place["worker"] < EXAMINERS and len(self._examinations) < EXAMINATIONS_MAX:
            task = asyncio.ensure_future(self._report(member_id, number, question["examine"]))
            self._examinations.add(task)
            task.add_done_callback(self._examinations.discard)

    async def _ask(self, question: Fields) -> list[WorkerAnswers]:
        members = await self._members()
        complete = asyncio.Event()

        def receive(member_id: int, fields: Fields) -> None:
            answers = members[member_id]
            answers.rows[int(fields["worker"])] = [
                Row(ClientIdentity(*client), *rest) for client, *rest in fields["rows"]
            ]
            answers.workers = int(fields["workers"])
            answers.closed += int(fields["closed"])
            if not any(each.is_awaited for each in members.values()):
                complete.set()

        number = next(self._numbers)
        self._pending[number] = receive
        try:
            for member_id, answers in members.items():
                if answers.is_awaited:
                    self._send(member_id, _HEAD.pack(number, False), question)
            with suppress(TimeoutError):
                await asyncio.wait_for(complete.wait(), ANSWER_S)
        finally:
            del self._pending[number]
        return sorted(members.values(), key=lambda answers: answers.member)

    async def _members(self) -> dict[int, WorkerAnswers]:
        known: dict[str, int | None] | None = json.loads(await self._node.figures()).get("levels")
        if known is None:
            raise CallFailed.of(Code.UNAVAILABLE, "the consensus process of this member is too old: restart the member")
        members = {}
        for member in await self._node.members():
            answers = members[member.ID] = WorkerAnswers(member.name or f"{member.ID:x}")
            level = known.get(f"{member.ID:x}", LIMITS.level)  # this member is not among its peers
            if level is None:
                answers.absence = "is not connected"
            elif level < LIMITS.level:
                answers.absence = f"is older than {SINCE[LIMITS.level]}"
        return members

    def _send(self, member_id: int, head: bytes, fields: Fields) -> None:
        self._ring.consensus.send(Kind.CLIENTS, CLIENTS.pack(member_id), head, json.dumps(fields).encode())
        self._ring.flush_soon()

    def _on_message(self, body: bytes) -> None:
        (member_id,), text = CLIENTS.unpack_from(body), body[CLIENTS.size + _HEAD.size :]
        try:
            number, is_answer = _HEAD.unpack_from(body, CLIENTS.size)
            if not is_answer:
                self._on_question(member_id, number, json.loads(text))
            elif number in self._pending:
                self._pending[number](member_id, json.loads(text))
        except (StructError, ValueError, TypeError, LookupError, ArithmeticError, RecursionError) as error:
            log.warn("dropped a message about clients", sender=f"{member_id:x}", reason=str(error))

    def _answer(self, question: Fields) -> Fields:
        if "close" in question:
            return {
                **self._place,
                "rows": [],
                "closed": self._close(ClientFilter(*question["close"]), str(question["by"])),
            }
        rows = rows_of(self._clients, self._ring.now())[:ROWS_MAX]
        return {**self._place, "rows": [astuple(row) for row in rows], "closed": 0}

    def _close(self, target: ClientFilter, by: str) -> int:
        closed: dict[ClientIdentity, int] = {}
        for client, connection in self._clients.open_connections(self._ring.now()):
            if target.matches(client) and not connection.is_spared and connection.transport is not None:
                connection.transport.abort()
                closed[client] = closed.get(client, 0) + 1
        for (address, user, api), connections in closed.items():
            log.warn("disconnected a client", address=address, user_name=user, api=api, connections=connections, by=by)
        self._clients.disconnected += sum(closed.values())
        return sum(closed.values())
