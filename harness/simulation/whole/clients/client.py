"""The connection of a client to a simulated cluster.

A client uses one node until a call fails, then moves to another. A call whose connection ends, or whose client gives
up, has an unknown fate. Times come from the world; no clock of the cluster shows them.
"""

from __future__ import annotations

import random
import re
from contextlib import suppress
from functools import cache, partial
from typing import Any

from google.protobuf.descriptor import Descriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from harness.callers.rpc import method_for
from harness.checking.client import UNAUTHORIZED, Client, FailedCall
from harness.checking.history import Fate
from harness.checking.permissions import WORKER
from harness.simulation.whole.clients.users import SimUser
from harness.simulation.whole.cluster import SimCluster
from harness.simulation.whole.plan import Visitor
from harness.simulation.whole.system.scripts import Resume, callback, sleep, start
from harness.simulation.whole.system.world import MS, SECOND
from quorate.api.calls.protocols import Cancel
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.messages import Op

GAVE_UP = EtcdError.of(errors.Code.CANCELLED, "gave up")
LOST = EtcdError.of(errors.Code.UNAVAILABLE, "connection lost")
NOT_ADMITTED = (*UNAUTHORIZED, errors.AUTH_FAILED.text)
WITHOUT_EFFECT = (*NOT_ADMITTED, errors.TOO_MANY_REQUESTS.text)


class SimClient(Client):
    """Thinks and acts in turn until `is_over`."""

    PATIENCE: tuple[int, ...] = (SECOND // 5, SECOND, 12 * SECOND)

    def __init__(self, cluster: SimCluster, visitor: Visitor) -> None:
        super().__init__(cluster.histories, visitor.number, random.Random(visitor.seed))
        self.cluster = cluster
        self.world = cluster.world
        self.think = visitor.think
        self.node = self.rng.choice(cluster.nodes)
        self.calls = 0
        self.is_over = False
        self.user = SimUser(WORKER, self.rng) if cluster.plan.users else None
        self.known: dict[bytes, int] = {}  # the mod_revision of each key, as last seen

    def begin(self) -> None:
        start(self._run())

    async def act(self) -> None:
        """Make some calls. A failed call may end the act."""
        raise NotImplementedError

    async def _run(self) -> None:
        while not self.is_over:
            await sleep(self.world, 1 + int(self.rng.expovariate(1.0) * self.think))
            await self.connect()
            if not self.is_over:
                with suppress(FailedCall):
                    await self.act()

    async def connect(self) -> None:
        """Move on until a node accepts the connection, or the client is over."""
        while not self.is_over and not self.node.api.is_open:
            self.move()
            await sleep(self.world, 20 * MS)

    def move(self) -> None:
        """Move to another node."""
        self.node = self.rng.choice(self.cluster.members())

    def present_connection(self) -> int:
        """Identifies this client on its node until the api process ends."""
        return (self.number * 1000 + self.node.number) * 1000 + self.node.api.process.life % 1000

    def now_ns(self) -> int:
        return self.world.now * 1000

    async def pause(self, seconds: float) -> None:
        await sleep(self.world, round(seconds * SECOND))

    async def back_off(self, failure: FailedCall) -> None:
        await sleep(self.world, 50 * MS)

    async def call(self, request: Message) -> Any:
        op, answer_type = _described(request.DESCRIPTOR)
        return answer_type.FromString(await self.send(op, request.SerializeToString(), _lane_of(request)))

    async def send(self, op: Op, request: bytes, lane: str = "writes") -> bytes:
        """The body of the answer to a command."""
        self.connection = self.present_connection()
        error, body = await callback(partial(self._send, op, request, lane))
        if error is not None:
            fate = Fate.REFUSED if error.text in WITHOUT_EFFECT else Fate.UNKNOWN
            raise FailedCall(fate, error.code.name, error.text)
        return bytes(body)

    def _send(self, op: Op, request: bytes, lane: str, answered: Resume) -> None:
        """`answered(error, body)` runs once, with GAVE_UP or LOST if no answer came.

        Every other call has a deadline; the rest are cancelled when the client's patience ends.
        """
        api = self.node.api
        self.calls += 1
        self.cluster.open_calls += 1
        is_done = False
        has_deadline = self.calls % 2 == 0
        cancels: list[Cancel | None] = []

        def done(error: EtcdError | None, body: bytes) -> None:
            nonlocal is_done
            if not is_done:
                is_done = True
                self.cluster.open_calls -= 1
                api.on_end.pop(self.number, None)
                if error is None:
                    self.cluster.answered += 1
                else:
                    if self.user is not None:
                        self.user.refused(error)
                    if self.rng.random() < 0.5:
                        self.move()
                self.world.process, before = None, self.world.process
                answered(error, body)
                self.world.process = before

        def ask() -> None:
            ring = api.ring
            assert ring is not None
            expires_at = ring.now() + patience / SECOND if has_deadline else None

            def send(error: EtcdError | None, identity: bytes) -> None:
                if error or is_done:
                    done(error, b"")
                    return
                try:
                    cancels.append(ring.add(getattr(ring, lane), op, request, done, expires_at, identity))
                except CallFailed as failure:
                    done(failure.error, b"")

            if self.user is None:
                send(None, b"")
            else:
                self.user.enter(api, send)

        def cancel() -> None:
            for each in filter(None, cancels):
                each()

        def give_up() -> None:
            if not is_done:
                api.process.at(self.world.now, cancel)
                done(GAVE_UP, b"")

        patience = self.rng.choice(self.PATIENCE)
        api.on_end[self.number] = lambda: done(LOST, b"")
        api.process.at(self.world.now, ask)
        self.world.after(patience + 5 * SECOND * has_deadline, give_up)


@cache
def _described(request_type: Descriptor) -> tuple[Op, type[Message]]:
    """The operation for a request, and the type of its answer."""
    method = method_for(request_type)
    return Op[re.sub(r"\B([A-Z])", r"_\1", method.name).upper()], GetMessageClass(method.output_type)


def _lane_of(request: Message) -> str:
    if isinstance(request, rpc.RangeRequest):
        return "local" if request.serializable else "reads"
    is_read = isinstance(request, rpc.TxnRequest) and all(op.HasField("request_range") for op in request.success)
    return "reads" if is_read else "writes"
