"""Faults, and the work of operators: one function for each kind. Each ends by itself after its duration."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import replace
from itertools import combinations
from typing import TYPE_CHECKING, Final

from harness.simulation.whole.clients.users import root_of
from harness.simulation.whole.config import NodeKnobs, peer_url
from harness.simulation.whole.faults.bit_flips import turn_a_bit
from harness.simulation.whole.faults.last_copy import leave_last_copy
from harness.simulation.whole.faults.lost_past import forget
from harness.simulation.whole.faults.versions import another_version, new_feature
from harness.simulation.whole.plan import SLOW_KEY, slow_request_time
from harness.simulation.whole.system.bus import buses
from harness.simulation.whole.system.world import MS, SECOND, Process
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.messages import ClusterOp, Op

if TYPE_CHECKING:
    from harness.simulation.whole.cluster import SimCluster
    from harness.simulation.whole.node import SimNode
    from harness.simulation.whole.plan import Fault

LOST: Final = -1  # no answer came
MINUTE: Final = 60 * SECOND
PARTS: Final = ("consensus", "storage", "watch", "api")
DOWN: Final = SECOND // 10  # before a bad start
AT_A_START: Final = (
    *(f"kill {part}" for part in PARTS), "stop a process", "stop a node", "power loss of a node", "isolate a node",
    "failing fsync", "full log disk", "full database", "slow disk",
)  # fmt: skip
NO_CAUSE_FOR_AN_ELECTION: Final = ("slow requests", "compaction", "defragmentation")


class Attack:
    """One fault in progress."""

    def __init__(self, cluster: SimCluster, fault: Fault) -> None:
        self.cluster = cluster
        self.world = cluster.world
        self.rng = random.Random(fault.seed)
        self.duration = fault.duration
        self.node: SimNode = self.rng.choice(cluster.members())

    def later(self, undo: Callable[[], None]) -> None:
        """Call `undo` when the fault ends, unless all faults have ended before."""
        self.world.after(self.duration, lambda: None if self.cluster.world_calm else undo())

    def some_nodes(self) -> list[SimNode]:
        """A group of at least one and at most half of the members."""
        members = self.cluster.members()
        return self.rng.sample(members, self.rng.randint(1, max(1, len(members) // 2)))

    def leader(self) -> SimNode:
        return self.cluster.leader() or self.node

    def cut(self, senders: list[SimNode], receivers: list[SimNode]) -> None:
        if self.cluster.is_resting:
            return
        until = self.world.now + self.duration
        for sender in senders:
            for receiver in receivers:
                if sender is not receiver:
                    self.cluster.network.cut[sender.number, receiver.number] = until

    def split(self, group: list[SimNode], one_way: bool = False) -> None:
        others = [node for node in self.cluster.members() if node not in group]
        self.cut(group, others)
        if not one_way:
            self.cut(others, group)

    def stop(self, process: Process, duration: int | None = None) -> None:
        if self.cluster.is_resting:
            return
        process.paused_until = max(process.paused_until, self.world.now + (duration or self.duration))


def kill(part: str) -> Callable[[Attack], None]:
    return lambda attack: attack.node.kill(part)


def die_at_a_step(attack: Attack) -> None:
    host = attack.rng.choice(attack.node.hosts)
    host.process.steps_left = attack.rng.randint(1, 20)


def power_loss_at_a_step(attack: Attack) -> None:
    node = attack.node
    process = node.consensus.process
    process.steps_left = attack.rng.randint(1, 12)
    told = process.on_end

    def ended(why: BaseException | None) -> None:
        process.on_end = told
        told(why)
        if not attack.cluster.world_calm:
            node.crash(True, attack.duration)

    process.on_end = ended


def stop_a_process(attack: Attack) -> None:
    attack.stop(attack.rng.choice(attack.node.hosts).process)


def stop_node(attack: Attack, node: SimNode) -> None:
    for host in node.hosts:
        attack.stop(host.process)


def stop_storage_of_the_leader(attack: Attack) -> None:
    """Stops one storage at a time, long enough that the other members have to continue without it."""
    processes = [node.storage.process for node in attack.cluster.members()]
    if not any(process.paused_until > attack.world.now for process in processes):
        attack.stop(attack.leader().storage.process, MINUTE)


def power_loss_of_all(attack: Attack) -> None:
    for node in attack.cluster.members():
        node.crash(True, attack.duration + attack.rng.randrange(SECOND))


def clock_drift(attack: Attack) -> None:
    node = attack.node
    node.clock.change(attack.rng.choice((0.5, 0.8, 0.95, 1.05, 1.2, 2.0)))
    rearm(node)

    def undo() -> None:
        node.clock.change(1.0)
        rearm(node)

    attack.later(undo)


def clock_jump(attack: Attack) -> None:
    node = attack.node
    node.clock.change(node.clock.rate, attack.duration)
    rearm(node)


def rearm(node: SimNode) -> None:
    for loop in (node.consensus.loop, node.api.loop):
        if loop is not None:
            loop.arm()


def ring_partition(attack: Attack) -> None:
    """Each node reaches only its two neighbours."""
    members = attack.cluster.members()
    size = len(members)
    for one, other in combinations(range(size), 2):
        if (other - one) % size not in (1, size - 1):
            attack.cut([members[one]], [members[other]])
            attack.cut([members[other]], [members[one]])


def bridge_partition(attack: Attack) -> None:
    """Two halves share only one node."""
    members = attack.cluster.members()
    attack.rng.shuffle(members)
    half = len(members) // 2
    attack.cut(members[:half], members[half + 1 :])
    attack.cut(members[half + 1 :], members[:half])


def clog(attack: Attack, group: list[SimNode], until: int) -> None:
    for node in group:
        for other in attack.cluster.members():
            if node is not other and not attack.cluster.is_resting:
                attack.cluster.network.clogged[node.number, other.number] = until
                attack.cluster.network.clogged[other.number, node.number] = until


def swizzle(attack: Attack) -> None:
    """Links are clogged one by one and released in another order (FoundationDB)."""
    nodes = attack.some_nodes()
    for node in nodes:
        until = attack.world.now + attack.rng.randrange(2 * attack.duration)
        attack.world.after(attack.rng.randrange(attack.duration), clog, attack, [node], until)


def weather(**changes: object) -> Callable[[Attack], None]:
    def change(attack: Attack) -> None:
        network, usual = attack.cluster.network, attack.cluster.plan.weather
        network.weather = replace(network.weather, **changes)  # type: ignore[arg-type]

        def undo() -> None:
            network.weather = replace(network.weather, **{name: usual[name] for name in changes})

        attack.later(undo)

    return change


def slow_disk(attack: Attack) -> None:
    disk = attack.node.disk
    disk.sync_delay = attack.rng.choice(((1 * MS, 20 * MS), (50 * MS, 200 * MS), (1, 1000 * MS)))

    def undo() -> None:
        disk.sync_delay = (1, 200)

    attack.later(undo)


def failing_fsync(attack: Attack) -> None:
    disk = attack.node.disk
    attack.cluster.may_fail = True
    disk.failing = attack.rng.choice((0.05, 0.5))

    def undo() -> None:
        disk.failing = 0.0

    attack.later(undo)


def full_log_disk(attack: Attack) -> None:
    disk = attack.node.disk
    attack.cluster.may_fail = True
    disk.is_full = True

    def undo() -> None:
        disk.is_full = False

    attack.later(undo)


def full_database(attack: Attack) -> None:
    storage = attack.node.storage
    storage.is_full = True

    def undo() -> None:
        storage.is_full = False

    attack.later(undo)


def failing_database(attack: Attack) -> None:
    storage = attack.node.storage
    attack.cluster.may_fail = True
    storage.failing = attack.rng.choice((0.02, 0.3, 1.0))
    storage.failing_calls = attack.rng.choice((("sync",), ("write",), ("write", "truncate", "sync")))

    def undo() -> None:
        storage.failing = 0.0

    attack.later(undo)


def turned_bit(attack: Attack) -> None:
    """Flip a bit on the disk of one member while it is down. It has to heal itself from the other members. No member is
    replaced meanwhile, because three members need not survive the loss of two.
    """
    cluster, node = attack.cluster, attack.node
    if cluster.is_changing or len(cluster.members()) < 3 or not node.consensus.has_healed:
        return
    cluster.is_changing = cluster.may_rot = node.has_rotted = True
    node.crash(False, attack.duration)
    if place := turn_a_bit(node, attack.rng):
        cluster.count(f"turned bit of the {place}")

    def await_healing() -> None:
        if node.consensus.has_healed:
            cluster.is_changing = False
        else:
            attack.world.after(SECOND, await_healing)

    attack.world.after(attack.duration + SECOND, await_healing)


def lying_reads(attack: Attack) -> None:
    disk = attack.node.disk
    attack.cluster.may_fail = True
    disk.lying = 0.05

    def undo() -> None:
        disk.lying = 0.0

    attack.later(undo)


def slow_links_inside(attack: Attack) -> None:
    bus = buses[0]
    bus.slowness = attack.rng.choice((10, 300))

    def undo() -> None:
        bus.slowness = 1

    attack.later(undo)


def ask(node: SimNode, op: Op, request: bytes, lane: str) -> None:
    """Send an operator's request and ignore the answer."""

    def asked() -> None:
        ring = node.api.ring
        if ring is not None and ring.is_ready:
            ring.add(getattr(ring, lane), op, request, lambda _code, _text, _body: None, identity=root_of(node.api))

    if node.api.is_open:
        node.api.process.at(node.cluster.world.now, asked)


def compaction(attack: Attack) -> None:
    revision = attack.cluster.ledger.revision - attack.rng.choice((0, 1, 5, 50))
    is_physical = attack.rng.random() < 0.3
    if revision > 1:
        request = rpc.CompactionRequest(revision=revision, physical=is_physical)
        ask(attack.node, Op.COMPACT, request.SerializeToString(), "writes")
    if attack.rng.random() < 0.4:
        attack.world.after(attack.rng.randrange(20 * MS), attack.node.kill, "storage")


def defragmentation(attack: Attack) -> None:
    ask(attack.node, Op.DEFRAGMENT, b"", "patient")


def leader_transfer(attack: Attack) -> None:
    leader = attack.leader()
    driver = leader.consensus.driver

    def transfer() -> None:
        if driver is not None:
            driver.core.transfer_leader(attack.node.member_id)
            driver.schedule()

    leader.consensus.process.at(attack.world.now, transfer)


def campaign(attack: Attack) -> None:
    driver = attack.node.consensus.driver

    def start() -> None:
        if driver is not None:
            driver.core.campaign()
            driver.schedule()

    attack.node.consensus.process.at(attack.world.now, start)


def stop_in_order(node: SimNode) -> None:
    """Stop a node as a supervisor does: the log is closed, the database committed."""
    if node.cluster.is_resting:
        return
    driver, service = node.consensus.driver, node.storage.service

    def stop() -> None:
        if driver is not None and not driver.failure.done():
            driver.stop()
            driver.wal.close()
        node.consensus.process.end(None)

    def stop_storage() -> None:
        if service is not None:
            service.is_stopping = True
            service.run()
        node.storage.process.end(None)

    now = node.cluster.world.now
    node.consensus.process.at(now, stop)
    node.storage.process.at(now, stop_storage)


def orderly_restart(attack: Attack) -> None:
    if attack.rng.random() < 0.5:
        leader_transfer(attack)
    attack.world.after(50 * MS, stop_in_order, attack.node)


def rolling_upgrade(attack: Attack) -> None:
    """Restart node after node with other settings."""
    rng = attack.rng
    for position, node in enumerate(attack.cluster.members()):
        knobs = replace(
            node.knobs,
            catchup_entries=rng.choice((2, 30, 200)),
            segment_bytes=rng.choice((8, 32, 128)) * 1024,
            pre_vote=rng.random() < 0.9,
        )
        attack.world.after(position * max(attack.duration, SECOND // 2), upgrade, node, knobs)


def upgrade(node: SimNode, knobs: NodeKnobs) -> None:
    if node.cluster.world_calm or node.is_gone:
        return
    node.knobs = knobs
    node.configure()
    stop_in_order(node)


def replace_a_member(attack: Attack) -> None:
    """Remove one member and add another, in either order."""
    cluster = attack.cluster
    if len(cluster.members()) < 3 or cluster.is_changing:
        return
    cluster.is_changing = True
    change_members(attack, attack.node, is_learner=False)


def add_learner(attack: Attack) -> None:
    cluster = attack.cluster
    if len(cluster.members()) >= 6 or cluster.is_changing:
        return
    cluster.is_changing = True
    change_members(attack, None, is_learner=True)


def change_members(attack: Attack, leaving: SimNode | None, is_learner: bool) -> None:
    cluster = attack.cluster
    number = cluster.next_number()
    is_finished = False

    def call(op: ClusterOp, request: bytes, then: Callable[[int, bytes], None]) -> None:
        choice = [node for node in cluster.members() if node is not leaving and node.api.is_open]
        if not choice:
            finished()
            return
        api = attack.rng.choice(choice).api
        is_done = False

        def done(code: int, _text: str, body: bytes) -> None:
            nonlocal is_done
            if not is_done:
                is_done = True
                then(code, body)

        def asked() -> None:
            if api.ring is None:
                done(LOST, "", b"")
            else:
                api.ring.call(op, request, done)

        api.process.at(cluster.world.now, asked)
        cluster.world.after(20 * SECOND, done, LOST, "", b"")  # the api process may have ended, and the call with it

    def finished() -> None:
        nonlocal is_finished
        if not is_finished:  # else another change may be in progress
            is_finished = True
            cluster.is_changing = False

    def remove() -> None:
        assert leaving is not None
        request = rpc.MemberRemoveRequest(ID=leaving.member_id).SerializeToString()
        call(ClusterOp.MEMBER_REMOVE, request, removed)

    def removed(code: int, _body: bytes) -> None:
        if code:
            finished()
            return
        assert leaving is not None
        cluster.world.after(2 * SECOND, leaving.leave)
        add()

    def add() -> None:
        request = rpc.MemberAddRequest(peerURLs=[peer_url(number)], isLearner=is_learner)
        call(ClusterOp.MEMBER_ADD, request.SerializeToString(), added)

    def added(code: int, body: bytes) -> None:
        if code == 0:
            join(rpc.MemberAddResponse.FromString(body).member.ID)
        else:
            find(40)

    def find(tries: int) -> None:
        """The answer was lost or was an error. Check for a while whether the member was added."""
        if was_added():
            return
        if tries:
            leader = cluster.leader()
            cluster.world.after(SECOND // 2, find, tries - (leader is not None))  # it may still be proposed
        else:
            finished()
            find_late()

    def find_late() -> None:
        """A paused process adds the member when it continues, at any later time."""
        if not was_added():
            cluster.world.after(SECOND, find_late)

    def was_added() -> bool:
        """True if the new member exists. It then gets its machine."""
        leader = cluster.leader()
        driver = leader.consensus.driver if leader is not None else None
        for member in driver.membership.ordered() if driver is not None else ():
            if member.peer_urls == (peer_url(number),):
                join(member.id)
                return True
        return False

    def join(member_id: int) -> None:
        """Start a machine for the new member as soon as the membership is known."""
        leader = cluster.leader()
        driver = leader.consensus.driver if leader is not None else None
        if driver is None or member_id not in driver.membership.members:
            if driver is None or member_id not in driver.membership.removed:
                cluster.world.after(SECOND // 2, join, member_id)
            return
        urls = {member.peer_urls[0] for member in driver.membership.ordered()}
        known = {f"n{other}": other for other in range(1, cluster.last_number + 1) if peer_url(other) in urls}
        finished()
        node = cluster.add_node(number, known, attack.node.knobs)
        cluster.world.after(attack.rng.randrange(SECOND), node.start)
        if is_learner:
            promote(attack, member_id, 10)

    def start() -> None:
        if leaving is not None:
            remove()
        else:
            add()

    start()


def promote(attack: Attack, member_id: int, tries: int) -> None:
    """Promote the learner as soon as it has caught up."""

    def promoted(code: int, _text: str, _body: bytes) -> None:
        if code and tries:
            attack.world.after(SECOND // 2, promote, attack, member_id, tries - 1)

    leader = attack.leader()
    request = rpc.MemberPromoteRequest(ID=member_id).SerializeToString()

    def asked() -> None:
        if leader.api.ring is not None:
            leader.api.ring.call(ClusterOp.MEMBER_PROMOTE, request, promoted)

    if leader.api.is_open:
        leader.api.process.at(attack.world.now, asked)
    elif tries:
        attack.world.after(SECOND // 2, promote, attack, member_id, tries - 1)


def read_around_a_stop(attack: Attack) -> None:
    """The answers to one read arrive after the next has begun (etcd #20418)."""
    leader = attack.leader()
    driver = leader.consensus.driver
    ask(leader, Op.RANGE, rpc.RangeRequest(key=b"key/00").SerializeToString(), "reads")
    if driver is not None:
        attack.world.after(MS // 2, attack.stop, leader.consensus.process, attack.duration)


def slow_requests(attack: Attack) -> None:
    """A job that keeps the storage of every member busy for a third of the time."""
    request = rpc.PutRequest(key=SLOW_KEY).SerializeToString()

    def send() -> None:
        if not attack.cluster.world_calm:
            ask(attack.rng.choice(attack.cluster.members()), Op.PUT, request, "writes")

    for at in range(0, attack.duration, 3 * slow_request_time(attack.cluster.plan)):
        attack.world.after(at, send)


def bad_start(attack: Attack) -> None:
    """Restart a machine, and let another fault strike it before, at or just after its start."""
    node, rng = attack.node, attack.rng
    node.crash(rng.random() < 0.5, DOWN)
    if rng.random() < 0.3:
        rng.choice(node.hosts).process.steps_at_start = rng.randint(1, 30)
        return

    def strike(kind: str) -> None:
        if not (attack.cluster.is_resting or attack.cluster.world_calm):
            ATTACKS[kind](attack)

    attack.world.after(DOWN + rng.choice((-1, 1, MS, 20 * MS, 300 * MS)), strike, rng.choice(AT_A_START))


ATTACKS: Final[dict[str, Callable[[Attack], None]]] = {
    **{f"kill {part}": kill(part) for part in PARTS},
    "die at a step": die_at_a_step,
    "stop a process": stop_a_process,
    "stop a node": lambda attack: stop_node(attack, attack.node),
    "stop the leader": lambda attack: stop_node(attack, attack.leader()),
    "stop the leader's storage": stop_storage_of_the_leader,
    "crash a node": lambda attack: attack.node.crash(False, attack.duration),
    "power loss of a node": lambda attack: attack.node.crash(True, attack.duration),
    "power loss at a step": power_loss_at_a_step,
    "power loss of all": power_loss_of_all,
    "clock drift": clock_drift,
    "clock jump": clock_jump,
    "partition": lambda attack: attack.split(attack.some_nodes()),
    "one-way partition": lambda attack: attack.split(attack.some_nodes(), one_way=True),
    "ring partition": ring_partition,
    "bridge partition": bridge_partition,
    "isolate the leader": lambda attack: attack.split([attack.leader()]),
    "isolate a node": lambda attack: attack.split([attack.node]),
    "clogged links": lambda attack: clog(attack, attack.some_nodes(), attack.world.now + attack.duration),
    "swizzle": swizzle,
    "loss": weather(loss=0.3),
    "delay": weather(delay_max=200 * MS),
    "duplication": weather(duplication=0.3),
    "reordering": weather(reordering=0.3),
    "slow disk": slow_disk,
    "failing fsync": failing_fsync,
    "full log disk": full_log_disk,
    "full database": full_database,
    "failing database": failing_database,
    "lying reads": lying_reads,
    "turned bit": turned_bit,
    "lost past": forget,
    "last copy": leave_last_copy,
    "slow links inside": slow_links_inside,
    "compaction": compaction,
    "defragmentation": defragmentation,
    "leader transfer": leader_transfer,
    "campaign": campaign,
    "orderly restart": orderly_restart,
    "rolling upgrade": rolling_upgrade,
    "another version": another_version,
    "new feature": new_feature,
    "replace a member": replace_a_member,
    "learner": add_learner,
    "read around a stop": read_around_a_stop,
    "slow requests": slow_requests,
    "bad start": bad_start,
}


def attack(cluster: SimCluster, fault: Fault) -> None:
    """Start the fault, unless faults are suspended."""
    if cluster.is_resting:
        return
    cluster.count(fault.kind)
    if fault.kind not in NO_CAUSE_FOR_AN_ELECTION:
        cluster.disturbed_at = max(cluster.disturbed_at, cluster.world.now + fault.duration)
    ATTACKS[fault.kind](Attack(cluster, fault))
