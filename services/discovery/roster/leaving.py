"""Removes the surplus members after the size was lowered. Each step is derived from the current members and size."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from math import inf
from typing import Final

from quorate.client import methods
from quorate.client.errors import EtcdError
from quorate.consensus.members.membership import Member
from quorate.consensus.start.member_list import ReportedMembers
from quorate.discovery import joining
from quorate.discovery.registry import DiscoveryFailed
from quorate.discovery.root_user import Login
from quorate.discovery.roster import rules, size, volume
from quorate.discovery.roster.census import RosterPeers
from quorate.discovery.roster.rules import Identity
from quorate.node import logs
from quorate.node.settings import roster
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import system

log = logs.named("roster")

OVERDUE_S: Final = 15.0  # for surplus members to leave by themselves; far less than the delay of their stop


class Leaving:
    """The part of one running member in a shrinking."""

    def __init__(self, config: Config, login: Login) -> None:
        self.known: ReportedMembers | None = None  # this member's last list; it gives none after its removal
        self._config = config
        self._login = login
        self._peers = RosterPeers(config)
        self._surplus_since = inf  # when this member first saw the present surplus members

    def look(self) -> None:
        """Update `known`."""
        self.known = self._peers.census([self._peers.position]).running.get(self._peers.position, self.known)

    @property
    def failure(self) -> str:
        """Why the last `look` got no list; empty if it got one."""
        return self._peers.failures.get(self._peers.position, "")

    def is_surplus(self) -> bool:
        """Whether the size excludes this member. Raises UnknownSize."""
        return 0 < size.read(self._config) <= self._peers.position

    def is_dropped(self) -> bool:
        """Whether the others continue without this member. Asks their peer ports, which need no login."""
        return rules.is_dropped(self._peers.urls[self._peers.position], self._peers.census())

    def left_over(self) -> str:
        """As `rules.left_over`, by the last `look`. Only a member without a leader asks position 0."""
        if self.known is None or self.known.index or self.failure or not self._peers.position:
            return ""
        return rules.left_over(self.known, self._peers.census([0]).running.get(0))

    async def advance(self) -> bool:
        """Take the next step. Returns whether this member has to leave and has not left yet.

        Raises UnknownSize, EtcdError and DiscoveryFailed.
        """
        if volume.has_mark(self._config, volume.REMOVED):
            return False
        self.look()  # before the size: a member that joins after a rise is then never judged by the old size
        wanted, position = size.read(self._config), self._peers.position
        if not wanted or self.known is None:
            return 0 < wanted <= position
        members = rules.by_position(self._peers.urls, self.known.members)
        if max(members) < wanted:
            self._surplus_since = inf
            return False
        self._surplus_since = min(self._surplus_since, system.clock.monotonic())
        await self._shrink(self.known, members, wanted)
        return position >= wanted and not volume.has_mark(self._config, volume.REMOVED)

    async def _shrink(self, known: ReportedMembers, members: dict[int, Member], wanted: int) -> None:
        position = self._peers.position
        running = self._peers.census(members).running
        answering = {at for at, theirs in running.items() if theirs.cluster_id == known.cluster_id}
        staying = [one for at, one in members.items() if at < wanted and at in answering and not one.is_learner]
        endpoints = [url for member in staying for url in member.client_urls]
        if endpoints and (position >= wanted or known.index):
            await self._login.refresh(endpoints)
        config, own = self._login.config, Identity(known.cluster_id, members[position].id)
        if position >= wanted and await is_out(config, endpoints, own, self._peers.urls[position]):
            self._record_removal()
            return
        if position < wanted and not known.index:
            raise DiscoveryFailed(f"surplus members need a leader to leave: set the size to {max(members) + 1}")
        is_overdue = system.clock.monotonic() - self._surplus_since > OVERDUE_S
        member = rules.next_removal(members, answering, position, wanted, roster.is_url(config.roster_size), is_overdue)
        if member is None:
            if position >= wanted:
                raise DiscoveryFailed("this member cannot leave before a majority of the staying voters answers")
            return
        if member.id == own.member_id:
            with suppress(EtcdError):  # a leader can leave without it
                await _hand_over(config, staying[0])
        await _remove(config, endpoints, member)
        log.warn("removed a member because the size was lowered", name=member.name, size=wanted)
        if member.id == own.member_id:
            self._record_removal()

    def _record_removal(self) -> None:
        volume.mark_removed(self._config)
        log.warn("this member has left the cluster")


async def is_out(config: Config, endpoints: Sequence[str], own: Identity, peer_url: str = "") -> bool:
    """Whether a majority of this member's cluster confirms that it lacks the member. Raises EtcdError.

    A running member gives its `peer_url` too, because it gets a new id when it heals.
    """
    if not endpoints:
        return False
    async with joining.connect(config, endpoints) as connection:
        answer = await connection.call(methods.MEMBER_LIST, rpc.MemberListRequest(linearizable=True))
    is_listed = any(own.member_id == member.ID or peer_url in member.peerURLs for member in answer.members)
    return answer.header.cluster_id == own.cluster_id and not is_listed


async def _hand_over(config: Config, successor: Member) -> None:
    """Spare the clients an election."""
    async with joining.connect(config, config.advertise_client_urls) as connection:
        status = await connection.call(methods.STATUS, rpc.StatusRequest())
        if status.leader == status.header.member_id:
            await connection.call(methods.MOVE_LEADER, rpc.MoveLeaderRequest(targetID=successor.id))


async def _remove(config: Config, endpoints: Sequence[str], member: Member) -> None:
    async with joining.connect(config, endpoints) as connection:
        await connection.call(methods.MEMBER_REMOVE, rpc.MemberRemoveRequest(ID=member.id))
