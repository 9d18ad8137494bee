"""Reports to the node's other processes which member leads, and what this member is."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace

from quorate.consensus.loop.replica import Replica
from quorate.consensus.members.membership import Membership
from quorate.consensus.raft.messages import NOBODY
from quorate.consensus.raft.messages import Role as RaftRole
from quorate.node import logs
from quorate.wire.messages import Kind, RoleReport
from quorate.wire.sockets import Channel, Endpoint

log = logs.named("raft")


class RoleReports:
    """The last reported role. `leader_changed` is called with the id of each new leader, or NOBODY if there is none."""

    def __init__(self, replica: Replica, endpoint: Endpoint, leader_changed: Callable[[int], None]) -> None:
        self.leader_changes = 0
        self.is_published = False
        self.changed = asyncio.Event()
        self._core = replica.core
        self._members = replica.members
        self._member_id = replica.id
        self._endpoint = endpoint
        self._leader_changed = leader_changed
        self._reported_membership: Membership | None = None
        self._logged_membership = replica.membership
        self._role = self._role_now()

    @property
    def has_leader(self) -> bool:
        """True if the last reported role names a leader."""
        return self._role.leader_id != NOBODY

    def on_published(self) -> None:
        """This member's attributes are in the log."""
        self.is_published = True

    def send_to(self, neighbour: Channel) -> None:
        """Send the last reported role to a neighbour that has just connected."""
        neighbour.send(Kind.ROLE, self._role.pack())

    def report(self) -> None:
        """Send the role to all neighbours if the leader, the term or this member's role changed."""
        last, core, membership = self._role, self._core, self._members.current
        is_placed = core.term == last.term and core.leader_id == last.leader_id
        if is_placed and self._reported_membership is membership and self.is_published == last.is_published:
            return
        self._reported_membership = membership
        self._log_changes(membership)
        role = self._role_now()
        if replace(role, commit_index=last.commit_index) == last:
            return
        if role.leader_id != last.leader_id:
            self._note_leader(role)
        self._role = role
        self.changed.set()
        packed = role.pack()
        for channel in self._endpoint.channels.values():
            channel.send(Kind.ROLE, packed)

    def _log_changes(self, membership: Membership) -> None:
        """Log in etcd's words how the members have changed."""
        before, self._logged_membership = self._logged_membership.members, membership
        for member_id in before.keys() - membership.members.keys():
            urls = list(before[member_id].peer_urls)
            log.info("removed member", removed_remote_peer_id=f"{member_id:x}", removed_remote_peer_urls=urls)
        for member_id, member in membership.members.items():
            name, urls = f"{member_id:x}", list(member.peer_urls)
            if member_id not in before:
                log.info(
                    "added member",
                    added_peer_id=name,
                    added_peer_peer_urls=urls,
                    added_peer_is_learner=member.is_learner,
                )
            elif member.peer_urls != before[member_id].peer_urls:
                log.info("updated member", updated_remote_peer_id=name, updated_remote_peer_urls=urls)
            elif before[member_id].is_learner and not member.is_learner:
                log.info("promote member", promoted_member_id=name)

    def _note_leader(self, role: RoleReport) -> None:
        own_id = f"{self._member_id:x}"
        if role.leader_id == NOBODY:
            log.warn("lost leader", local_member_id=own_id, term=role.term)
        else:
            self.leader_changes += 1
            log.info(
                "elected leader",
                local_member_id=own_id,
                elected_leader_id=f"{role.leader_id:x}",
                elected_leader_term=role.term,
            )
        self._leader_changed(role.leader_id)

    def _role_now(self) -> RoleReport:
        core, membership = self._core, self._members.current
        own = membership.members.get(self._member_id)
        return RoleReport(
            membership.cluster_id,
            self._member_id,
            core.term,
            core.leader_id,
            core.commit_index,
            core.role is RaftRole.LEADER,
            own is not None and own.is_learner,
            self.is_published,
            membership.level.number,
        )
