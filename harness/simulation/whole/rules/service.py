"""The rule of `harness.checking.service` in a simulated cluster.

A member is healthy if its processes run at normal speed, its disks work and have space, and its links are like those of
its neighbours.
"""

from __future__ import annotations

from harness.checking.client import FailedCall
from harness.checking.history import Kind
from harness.checking.service import ServiceRule, Sight
from harness.simulation.whole.clients.client import NOT_ADMITTED
from harness.simulation.whole.clients.keys import Keys
from harness.simulation.whole.cluster import SimCluster
from harness.simulation.whole.node import SimNode
from harness.simulation.whole.plan import Visitor
from harness.simulation.whole.system.bus import buses
from harness.simulation.whole.system.scripts import sleep
from harness.simulation.whole.system.world import MS, SECOND, Violation

SETTLE = 10 * SECOND  # plus some election timeouts: time for an election and for catching up
ELECTIONS = 4
ANSWER = 10 * SECOND  # plus as many election timeouts, for a read and a write together
LOSS_MAX = 0.01


class Probe(Keys):
    """Writes to one member, then reads from it, and repeats both until they succeed."""

    KINDS = (Kind.PUT,)

    def __init__(self, cluster: SimCluster, node: SimNode, attempt: int) -> None:
        number = 1000 * attempt + node.number  # unique, and with it the written values
        super().__init__(cluster, Visitor(number, "keys", number, 50 * MS))
        self.node = node
        self.failure = "nothing was answered"

    def move(self) -> None:
        """Stay: the question is about this member."""

    async def act(self) -> None:
        is_read = Kind.GET in self.KINDS
        try:
            await super().act()
        except FailedCall as failure:
            if failure.text not in NOT_ADMITTED:
                self.failure = f"{'reads' if is_read else 'writes'}: {failure.text}"
                return
        self.is_over, self.KINDS = is_read, (Kind.GET,)

    def done(self) -> bool:
        return self.is_over

    def cancel(self) -> None:
        self.is_over = True


async def watch_service(cluster: SimCluster) -> None:
    """Apply the rule several times per election timeout, until all faults are over."""
    world, election = cluster.world, cluster.plan.knobs["election_ms"] * MS
    probes: dict[int, Probe] = {}

    def ask(number: int) -> Probe:
        (node,) = (node for node in cluster.nodes if node.number == number)
        probes[number] = Probe(cluster, node, rule.attempts)
        probes[number].begin()
        return probes[number]

    rule = ServiceRule(ask, SETTLE + ELECTIONS * election, ANSWER + ELECTIONS * election)
    await sleep(world, election // 3)
    while not cluster.world_calm:
        majority = frozenset(node.number for node in well_majority(cluster))
        if late := rule.look(world.now, majority, len(voters_of(cluster))):
            told = ", ".join(f"{probes[number].node.name} ({probes[number].failure})" for number in late)
            raise Violation(f"a majority is well, and a member of it does not serve: {told}")
        cluster.rounds_served = rule.rounds
        await sleep(world, election // 3)
    rule.close()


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
    well = frozenset(node.number for node in members if node.member_id in voters and is_well(node))
    blocked = frozenset(link for link, until in (*network.cut.items(), *network.clogged.items()) if until > now)
    majority = Sight([node.number for node in members], well, blocked).majority(len(voters))
    return {node for node in members if node.number in majority}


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
