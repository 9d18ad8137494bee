"""Replaces consensus on the node while a member with a damaged log waits for the other members.

This can take long: if two of three members are damaged, they wait for an operator. Until then status, metrics and
health report the reason, and all calls are refused at once, so that clients use another member.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.messages import (
    CHUNK,
    CLUSTER_CALL,
    CLUSTER_REPLY,
    REFUSE,
    START,
    STORAGE_HELLO,
    ClusterOp,
    Kind,
    Part,
    RoleReport,
)
from quorate.wire.sockets import Address, Channel, Endpoint, Message

METRICS = b"""\
# HELP quorate_recovering Whether this member lost its log or its database and has not got it back yet.
# TYPE quorate_recovering gauge
quorate_recovering 1.0
"""


class StandIn:
    """A member without a log and a leader, as seen by the other processes of its node."""

    def __init__(self, loop: asyncio.AbstractEventLoop, run_path: Path, api_workers: int, problem: str) -> None:
        """`problem` is the problem shown in the status."""
        self._loop = loop
        self._run_path = run_path
        self._api_workers = api_workers
        self._problem = problem
        self._endpoint: Endpoint | None = None
        self._role = RoleReport(0, 0, 0, 0, 0, is_leader=False, is_learner=False)

    def begin(self, cluster_id: int, member_id: int) -> None:
        """Connect to the neighbours. The ids are those of the damaged log, or 0 if they are lost too."""
        self._role = RoleReport(cluster_id, member_id, 0, 0, 0, is_leader=False, is_learner=False)
        self._run_path.mkdir(mode=0o700, parents=True, exist_ok=True)
        endpoint = self._endpoint = Endpoint(self._run_path, Address(Part.CONSENSUS))
        endpoint.when_opened(self._opened)
        endpoint.accept(lambda address: bytes if address.part is Part.API else None)
        for address in (Address(Part.STORAGE), Address(Part.WATCH)):
            endpoint.connect(address)
        for number in range(self._api_workers):
            endpoint.connect(Address(Part.API, number))
        self._loop.add_reader(endpoint.fileno(), self._turn)
        self._loop.call_soon(self._turn)

    def end(self) -> None:
        """Disconnect, so that the real process can take over. Does nothing before `begin`."""
        if self._endpoint is not None:
            self._loop.remove_reader(self._endpoint.fileno())
            self._endpoint.close()
            self._endpoint = None

    def _opened(self, channel: Channel, hello: bytes) -> None:
        channel.send(Kind.ROLE, self._role.pack())
        if channel.peer.part is Part.STORAGE:  # storage can then answer requests about this member alone
            durable_index = STORAGE_HELLO.unpack_from(hello)[0]
            channel.send(Kind.START, START.pack(self._role.cluster_id, self._role.member_id, durable_index + 1, 0))

    def _turn(self) -> None:
        endpoint = self._endpoint
        if endpoint is None:
            return
        while batches := endpoint.receive():
            for channel, arrived in batches:
                for message in arrived:
                    self._answer(channel, message)
        endpoint.flush()

    def _answer(self, channel: Channel, message: Message) -> None:
        kind, body = message
        match kind:
            case Kind.PROPOSE | Kind.READ:
                _, incarnation, _, _, number, _ = CHUNK.unpack_from(body)
                channel.send(Kind.REFUSE, REFUSE.pack(number, incarnation, errors.NO_LEADER.id))
            case Kind.CLUSTER_CALL:
                number, op = CLUSTER_CALL.unpack_from(body)
                if op == ClusterOp.STATUS:
                    status = rpc.StatusResponse(errors=[self._problem])
                    status.header.cluster_id, status.header.member_id = self._role.cluster_id, self._role.member_id
                    channel.send(Kind.CLUSTER_REPLY, CLUSTER_REPLY.pack(number, 0), status.SerializeToString())
                else:
                    channel.send(Kind.CLUSTER_REPLY, CLUSTER_REPLY.pack(number, errors.NO_LEADER.id))
            case Kind.METRICS_READ:
                channel.send(Kind.METRICS, body, METRICS)
            case _:
                pass  # for example storage's applied index, which is not needed without a log
