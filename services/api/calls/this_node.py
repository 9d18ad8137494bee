"""Answers questions of the node's own pages about the node, with the node's own rights."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from itertools import count
from struct import Struct
from typing import Final

from google.protobuf.wrappers_pb2 import StringValue

from quorate.api.calls.dispatch import NODE_CONTEXT, NodeCalls
from quorate.api.calls.node_view import MetricsReport
from quorate.api.calls.protocols import Done, awaited
from quorate.api.calls.ring import Ring
from quorate.node.process import scoreboard
from quorate.proto import rpc_pb2
from quorate.wire.errors import CallFailed, Code
from quorate.wire.identity import NODE
from quorate.wire.messages import ClusterOp, Kind, Op, Part
from quorate.wire.sockets import Address, Channel

STATISTICS_TIMEOUT_S: Final = 5.0  # half of the time that Prometheus waits by default
VERSION_TIMEOUT_S: Final = 1.0
HEALTH_KEY: Final = b"health"  # read, never written; the result is ignored

_REQUEST_ID: Final = Struct("<Q")
_WORKER_REQUEST: Final = Struct("<QB")  # request id, the requesting worker


class ThisNode:
    """Implements `node_view.NodeView` over the ring."""

    def __init__(self, ring: Ring, calls: NodeCalls, other_workers: OtherWorkers) -> None:
        self._ring = ring
        self._other_workers = other_workers
        self._calls = calls
        self._numbers = count(1)
        self._pending: dict[int, asyncio.Future[str]] = {}  # by request id
        for part in Part:
            ring.on_message(part, Kind.METRICS, self._on_metrics)

    def has_joined(self) -> bool:
        """Whether the member has joined its cluster since the node started."""
        return self._calls.has_joined

    def hangs(self) -> list[str]:
        """A sentence for each other process of the node that hangs."""
        return [scoreboard.hang_message(program) for program in self._ring.hung]

    async def status(self) -> rpc_pb2.StatusResponse:
        """Maintenance.Status of this member; raises CallFailed."""
        status = self._calls.routes["/etcdserverpb.Maintenance/Status"]
        body = await self._call(lambda done: self._calls.start(status, b"", NODE_CONTEXT, done, None))
        return rpc_pb2.StatusResponse.FromString(body)

    async def read(self, serializable: bool) -> None:
        """Read one key; raises CallFailed."""
        body = rpc_pb2.RangeRequest(key=HEALTH_KEY, limit=1, serializable=serializable).SerializeToString()
        ring = self._ring

        def start(done: Done) -> None:
            ring.add(ring.probes if serializable else ring.reads, Op.RANGE, body, done, identity=NODE)

        await self._call(start)

    async def cluster_version(self) -> str | None:
        """The version that the members have agreed on; None until they have."""
        expires_at = self._ring.now() + VERSION_TIMEOUT_S
        try:
            body = await self._ask_consensus(ClusterOp.VERSION, expires_at)
        except CallFailed:
            return None
        return rpc_pb2.DowngradeResponse.FromString(body).version or None

    async def members(self) -> list[rpc_pb2.Member]:
        """The members that this one knows, without asking a quorum. Raises CallFailed."""
        body = await self._ask_consensus(ClusterOp.MEMBER_LIST)
        return list(rpc_pb2.MemberListResponse.FromString(body).members)

    async def leases(self) -> rpc_pb2.LeaseLeasesResponse:
        """All leases that this member knows. Raises CallFailed."""
        ring = self._ring
        body = await self._call(lambda done: ring.add(ring.local, Op.LEASE_LEASES, b"", done, identity=NODE))
        return rpc_pb2.LeaseLeasesResponse.FromString(body)

    async def figures(self) -> str:
        """JSON about the member's traffic; see `consensus.peers.traffic`. Raises CallFailed."""
        body = await self._ask_consensus(ClusterOp.TRAFFIC)
        return str(StringValue.FromString(body).value)

    async def statistics(self) -> list[str]:
        """The texts of `reports`."""
        return [report.text for report in await self.reports()]

    async def reports(self) -> list[MetricsReport]:
        """The metrics of the other processes. One that is down, hangs, restarts, or is silent for STATISTICS_TIMEOUT_S,
        is missing.
        """
        ring = self._ring
        loop = asyncio.get_running_loop()
        starts, absent = scoreboard.starts(), {*scoreboard.down(), *ring.hung}
        texts: dict[str, asyncio.Future[str]] = {}  # by program
        numbers = []
        for channel in (ring.consensus, ring.storage, ring.watch, *self._other_workers.open):
            part, worker = channel.peer
            if channel.opened and (program := scoreboard.program_of(part.name.lower(), worker)) not in absent:
                numbers.append(number := next(self._numbers))
                texts[program] = self._pending[number] = loop.create_future()
                request = self._other_workers.request(number) if part is Part.API else _REQUEST_ID.pack(number)
                channel.send(Kind.METRICS_READ, request)
        ring.flush_soon()
        if texts:
            await asyncio.wait(texts.values(), timeout=STATISTICS_TIMEOUT_S)
        for number in numbers:
            self._pending.pop(number, None)
        now = scoreboard.starts()
        return [
            MetricsReport(text.result(), program, starts.get(program, 0))
            for program, text in texts.items()
            if text.done() and starts.get(program) == now.get(program)
        ]

    def raft_state(self) -> dict[str, object]:
        """The member's Raft state as this worker knows it."""
        role = self._ring.role
        if role is None:
            return {}
        state = "StateLeader" if role.is_leader else "StateFollower"
        return {
            "id": f"{role.member_id:x}",
            "term": role.term,
            "commit": role.commit_index,
            "lead": f"{role.leader_id:x}",
            "raftState": state,
        }

    async def _ask_consensus(self, op: ClusterOp, expires_at: float | None = None) -> bytes:
        """Fails at once while consensus hangs, so that a diagnosis arrives before the watchdog has ended the fault."""
        if "consensus" in self._ring.hung:
            raise CallFailed.of(Code.UNAVAILABLE, scoreboard.hang_message("consensus"))
        return await self._call(lambda done: self._ring.call(op, b"", done, expires_at))

    async def _call(self, start: Callable[[Done], object]) -> bytes:
        """Send one request over the ring and return the answer. Raises CallFailed."""
        answer, done = awaited()
        start(done)
        return await answer

    def _on_metrics(self, body: bytes) -> None:
        (number,) = _REQUEST_ID.unpack_from(body)
        figures = self._pending.pop(number, None)
        if figures is not None and not figures.done():
            figures.set_result(body[_REQUEST_ID.size :].decode())


class OtherWorkers:
    """Channels to the other api workers, and answers to their requests: a scrape must show the counts of all."""

    def __init__(self, ring: Ring, number: int, workers: int, text: Callable[[], str]) -> None:
        """This is worker `number` of `workers`. `text` returns its own metrics."""
        self._ring = ring
        self._number = number
        self._text = text
        others = [other for other in range(workers) if other != number]
        self._channels = {other: ring.connect(Address(Part.API, other)) for other in others}
        if others:
            ring.on_message(Part.API, Kind.METRICS_READ, self._answer)

    @property
    def open(self) -> list[Channel]:
        """The channels that are connected."""
        return [channel for channel in self._channels.values() if channel.opened]

    def request(self, request_id: int) -> bytes:
        """The body of a METRICS_READ. The METRICS that answers it begins with the request id."""
        return _WORKER_REQUEST.pack(request_id, self._number)

    def _answer(self, body: bytes) -> None:
        _, requester = _WORKER_REQUEST.unpack_from(body)
        channel = self._channels.get(requester)
        if channel is not None and channel.opened:
            channel.send(Kind.METRICS, body[: _REQUEST_ID.size], self._text().encode())
            self._ring.flush_soon()
