"""Serves the api workers in matters of their clients: reports the limits of users, and relays the workers' messages to
the workers of other members.

The relay keeps no state and does not read the messages. It uses the streams between the members, so it needs neither a
leader nor a login.
"""

from __future__ import annotations

from quorate.consensus.loop.replica import Replica
from quorate.consensus.peers.frames import ForwardedCall
from quorate.node import logs
from quorate.wire import limits
from quorate.wire.levels import LIMITS
from quorate.wire.limits import NO_LIMIT, Limits
from quorate.wire.messages import CLIENTS, ClusterOp, Kind, Part
from quorate.wire.sockets import Address, Channel, Endpoint

log = logs.named("cluster")


class Workers:
    """The api workers of this member."""

    def __init__(self, replica: Replica, endpoint: Endpoint) -> None:
        self._replica = replica
        self._endpoint = endpoint
        self._limits: Limits = {}
        self._reported: dict[Address, int] = {}  # the incarnation of each worker that has `_limits`

    def report_limits(self) -> None:
        """Send the limits to each worker that lacks them. Call it at each tick and at each change of the membership."""
        membership = self._replica.membership
        if membership.level.number < LIMITS.level:
            return
        if membership.limits is not self._limits:
            _log_changes(self._limits, membership.limits)
            self._limits, self._reported = membership.limits, {}
        for channel in self._open():
            if self._reported.get(channel.peer) != channel.peer_incarnation:
                self._reported[channel.peer] = channel.peer_incarnation
                channel.send(Kind.LIMITS, limits.pack(self._limits))
                self._replica.schedule()

    def relay(self, body: bytes) -> None:
        """Pass a worker's CLIENTS on to the member that it names, unless that member is absent or too old."""
        replica = self._replica
        (member_id,), message = CLIENTS.unpack_from(body), body[CLIENTS.size :]
        if member_id == replica.id:
            self.deliver(member_id, message)
        elif (replica.network.level_of(member_id) or 0) >= LIMITS.level:
            replica.network.send(ForwardedCall(replica.id, member_id, replica.core.term, 0, ClusterOp.CLIENTS, message))
            replica.schedule()

    def deliver(self, from_id: int, message: bytes) -> None:
        """Pass a member's message to all workers."""
        for channel in self._open():
            if not channel.full:
                channel.send(Kind.CLIENTS, CLIENTS.pack(from_id), message)
        self._replica.schedule()

    def _open(self) -> list[Channel]:
        return [each for each in self._endpoint.channels.values() if each.peer.part is Part.API and each.opened]


def _log_changes(before: Limits, after: Limits) -> None:
    for user in sorted(before.keys() | after.keys()):
        limit = after.get(user, NO_LIMIT)
        if limit == NO_LIMIT:
            log.info("removed the limit of a user", user_name=user)
        elif limit != before.get(user):
            log.info("set the limit of a user", user_name=user, **limit._asdict())
