"""Publishes attributes through the log: this member's name and client urls, and as leader the cluster version.

Clients are served only after the member is published. Before that, other clients could not find it in the member list.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from typing import Final

from quorate.consensus.loop.replica import Replica
from quorate.consensus.members.membership import pack_attributes, pack_cluster_version
from quorate.consensus.raft.messages import NOBODY, EntryKind
from quorate.node import logs
from quorate.wire import levels
from quorate.wire.versions import CLUSTER_VERSION, CLUSTER_VERSION_OF_LEVEL_0

log = logs.named("publisher")
cluster_log = logs.named("cluster")

RETRY_S: Final = 1.0  # a proposal may be lost on its way to the leader
RETRY_S_MAX: Final = 8.0  # for a member that lags behind its own proposal; etcd repeats every 7 s


class AttributePublisher:
    """Repeats the proposals until they are in the log."""

    def __init__(
        self, replica: Replica, gate: LevelWatch, name: str, client_urls: list[str], on_published: Callable[[], None]
    ) -> None:
        self._replica = replica
        self._gate = gate
        self._on_published = on_published
        self._name = name
        self._client_urls = tuple(client_urls)
        self._announced = False
        self._next_try = 0.0
        self._retry_s = RETRY_S
        self._leader_id = NOBODY
        if self._is_in_log():
            on_published()

    def propose_missing(self, now: float) -> None:
        """Propose missing attributes: once for each new leader, then at growing intervals."""
        replica = self._replica
        core = replica.core
        membership = replica.membership
        own = replica.own
        if core.leader_id == NOBODY or own is None:
            return
        if not core.stable_index:
            return  # published with an empty log, it would count as a lost disk (`handshake.has_forgotten`)
        is_published = self._is_in_log()
        if is_published and not self._announced:
            self._announced = True
            self._on_published()
            log.info(
                "published local member to cluster through raft",
                local_member_id=f"{own.id:x}",
                cluster_id=f"{membership.cluster_id:x}",
            )
        version = ""
        if replica.is_leader:
            too_old = {0} if membership.level.number else set()  # such a member applies no further entries
            version = new_cluster_version(membership.cluster_version, self._gate.known_levels() - too_old)
        if is_published and not version:
            self._leader_id = NOBODY  # the next proposal need not wait
            return
        if now < self._next_try and core.leader_id == self._leader_id:
            return
        self._retry_s = RETRY_S if core.leader_id != self._leader_id else min(2 * self._retry_s, RETRY_S_MAX)
        self._leader_id = core.leader_id
        self._next_try = now + self._retry_s
        if not is_published:
            core.propose(pack_attributes(own.id, self._name, self._client_urls), kind=EntryKind.ATTR)
            replica.schedule()
        if version:
            core.propose(pack_cluster_version(version), kind=EntryKind.ATTR)
            replica.schedule()

    def _is_in_log(self) -> bool:
        own = self._replica.own
        return own is not None and (own.name, own.client_urls) == (self._name, self._client_urls)


def new_cluster_version(current: str, known: Set[int | None]) -> str:
    """The cluster version to set; empty to leave the current one.

    `known` has the levels that the members know, and None if one is not connected. The members of a new cluster are all
    new, so it does not wait for them. The version falls again when a member goes back to 0.1.0, because it selects a
    rule of the state machine (`storage.machine.authorizer`).
    """
    if current and None in known and 0 not in known:
        return ""
    wanted = CLUSTER_VERSION_OF_LEVEL_0 if 0 in known else CLUSTER_VERSION
    return "" if wanted == current else wanted


class LevelWatch:
    """Watches which members know the level of features that the cluster uses (`wire.levels`).

    It goes by the hello of each connected member, so a downgraded member counts as what it is now.
    """

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._logged: frozenset[str] = frozenset()

    def objection(self, wanted: int) -> str:
        """Why the cluster cannot be raised to a level now, in one sentence; empty if it can."""
        return levels.objection(wanted, self._known())

    def known_levels(self) -> set[int | None]:
        """The levels that the members know; None if a member is not connected."""
        return set(self._known().values())

    def too_old(self) -> list[str]:
        """Names of the connected members that do not know the level in use. They get no further entries."""
        used = self._replica.membership.level.number
        if not used:
            return []
        return sorted(name for name, level in self._known().items() if level is not None and level < used)

    def complaints(self) -> list[str]:
        """The members that are too old, for the status of the leader."""
        if not self._replica.is_leader:
            return []
        return [self._complaint(name) for name in self.too_old()]

    def log_too_old(self) -> None:
        """Log each member that is too old, once."""
        found = frozenset(self.too_old())
        for name in sorted(found - self._logged):
            cluster_log.warn(self._complaint(name))
        self._logged = found

    def _complaint(self, name: str) -> str:
        since = self._replica.membership.level.since
        return (
            f"quorate: member {name} is too old for this cluster and gets no new data: upgrade it to {since} or newer"
        )

    def _known(self) -> dict[str, int | None]:
        replica = self._replica
        found: dict[str, int | None] = {}
        for member_id in replica.core.conf_state.members():
            member = replica.members.member(member_id)
            name = member.name if member is not None and member.name not in ("", *found) else f"{member_id:x}"
            found[name] = replica.known_level if member_id == replica.id else replica.network.level_of(member_id)
        return found
