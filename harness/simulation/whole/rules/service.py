"""The rule of service: while a majority is healthy, each of its members serves a write and a linearizable read in
seconds.

A rejected request is always safe, so no other rule demands service. A member is healthy if its processes run at normal
speed, its disks work and have space, and its links are like those of its neighbours. Faults of the other members must
not matter.
"""

from __future__ import annotations

from itertools import combinations, permutations
from typing import TYPE_CHECKING

from harness.checking.history import Kind
from harness.simulation.whole.clients.callers import Answered, Histories, Keys
from harness.simulation.whole.clients.users import UNAUTHORIZED
from harness.simulation.whole.plan import Visitor
from harness.simulation.whole.system.bus import buses
from harness.simulation.whole.system.world import MS, SECOND, Violation
from quorate.wire.errors import EtcdError

if TYPE_CHECKING:
    from harness.simulation.whole.cluster import SimCluster
    from harness.simulation.whole.node import SimNode
    from quorate.wire.messages import Op

SETTLE = 10 * SECOND  # plus some election timeouts: time for an election and for catching up
ELECTIONS = 4
ANSWER = 10 * SECOND  # plus as many election timeouts, for a read and a write together
LOSS_MAX = 0.01


class Probe(Keys):
    """Writes to one member, then reads from it, and repeats both until they succeed."""

    KINDS = (Kind.PUT,)

    def __init__(self, cluster: SimCluster, node: SimNode, histories: Histories, attempt: int) -> None:
        number = 1000 * attempt + node.number  # unique, and with it the written values
        super().__init__(cluster, Visitor(number, "keys", number, 50 * MS), histories)
        self.node = node
        self.failure = "nothing was answered"

    def move(self) -> None:
        """Stay: the question is about this member."""

    def call(self, op: Op, request: bytes, answered: Answered, lane: str = "writes") -> None:
        def heard(error: EtcdError | None, body: bytes) -> None:
            if error is None or error in UNAUTHORIZED:
                self.is_over = lane == "reads"
                self.KINDS = (Kind.GET,)
            else:
                self.failure = f"{lane}: {error.text}"
            answered(error, body)

        super().call(op, request, heard, lane)


class Service:
    """Determines the healthy members several times per election timeout, and probes them once they have been healthy
    for long.
    """

    def __init__(self, cluster: SimCluster, histories: Histories) -> None:
        self.rounds = 0  # in which all members served
        self._cluster = cluster
        self._histories = histories
        self._election = cluster.plan.knobs["election_ms"] * MS
        self._well: set[SimNode] = set()  # healthy since `_since` without a break
        self._since = 0
        self._asked = 0
        self._attempts = 0
        self._probes: list[Probe] = []

    def begin(self) -> None:
        self._cluster.world.after(self._election // 3, self._check)

    def _check(self) -> None:
        cluster, now = self._cluster, self._cluster.world.now
        if cluster.world_calm:
            self._end_round()
            return
        self.begin()
        present = well_majority(cluster)
        self._well &= present
        if not is_majority(cluster, self._well):
            self._end_round()
            self._well, self._since = present, now
            return
        if now - self._since < SETTLE + ELECTIONS * self._election:
            return
        if not self._probes:
            ordered = sorted(self._well, key=lambda node: node.number)
            self._attempts += 1
            self._probes = [Probe(cluster, node, self._histories, self._attempts) for node in ordered]
            for probe in self._probes:
                probe.begin()
            self._asked = now
        late = [probe for probe in self._probes if not probe.is_over and probe.node in self._well]
        if not late:
            self.rounds += 1
            self._end_round()
            self._well, self._since = present, now
        elif now - self._asked > ANSWER + ELECTIONS * self._election:
            served = ", ".join(f"{probe.node.name} ({probe.failure})" for probe in late)
            raise Violation(f"a majority is well, and a member of it does not serve: {served}")

    def _end_round(self) -> None:
        for probe in self._probes:
            probe.is_over = True
        self._probes = []


def voters_of(cluster: SimCluster) -> frozenset[int]:
    """The voters of the newest committed configuration; none during a joint configuration."""
    drivers = [node.consensus.driver for node in cluster.members() if node.consensus.driver is not None]
    if not drivers:
        return frozenset()
    conf = max(drivers, key=lambda driver: driver.core.commit_index).core.conf_state
    return frozenset(() if conf.is_joint else conf.voters)


def is_majority(cluster: SimCluster, nodes: set[SimNode]) -> bool:
    voters = voters_of(cluster)
    return sum(node.member_id in voters for node in nodes) * 2 > len(voters) > 0


def well_majority(cluster: SimCluster) -> set[SimNode]:
    """All healthy voters if they are a majority, and no other member is connected to only some of them."""
    weather, network = cluster.network.weather, cluster.network
    election = cluster.plan.knobs["election_ms"] * MS
    delay = weather.delay_max * (10 if weather.reordering else 1) + weather.distance
    if buses[0].slowness > 1 or weather.loss > LOSS_MAX or delay * 5 > election:
        return set()
    members = cluster.members()
    if not all(node.knobs.pre_vote for node in members):
        return set()  # a returning member would depose the leader again and again
    now, voters = cluster.world.now, voters_of(cluster)
    well = {node for node in members if node.member_id in voters and is_well(node)}
    blocked = {link for link, until in (*network.cut.items(), *network.clogged.items()) if until > now}
    if not blocked:
        return well if is_majority(cluster, well) else set()
    for apart in _minorities(members):
        group = well - apart
        if is_majority(cluster, group) and _is_treated_alike(group, members, blocked):
            return group
    return set()


def _is_treated_alike(group: set[SimNode], members: list[SimNode], blocked: set[tuple[int, int]]) -> bool:
    """Whether all links within `group` work, and each other member is connected to all of it or to none, in both
    directions.
    """
    if any((one.number, other.number) in blocked for one, other in permutations(group, 2)):
        return False
    for outer in members:
        if outer not in group:
            ways = {(outer.number, node.number) in blocked for node in group}
            ways |= {(node.number, outer.number) in blocked for node in group}
            if len(ways) > 1:
                return False
    return True


def _minorities(members: list[SimNode]) -> list[set[SimNode]]:
    """Each minority that could be cut off."""
    sizes = range((len(members) + 1) // 2)
    return [set(part) for size in sizes for part in combinations(members, size)]


def is_well(node: SimNode) -> bool:
    """Whether the node's processes, disks and clock work normally."""
    now, disk, storage = node.cluster.world.now, node.disk, node.storage
    return (
        all(host.process.is_up and host.process.paused_until <= now for host in node.hosts)
        and not (disk.is_full or disk.failing or disk.lying or storage.is_full or storage.failing)
        and disk.sync_delay[1] <= 20 * MS
        and node.clock.rate == 1.0
        and (not node.is_corrupted or node.consensus.has_healed)
    )
