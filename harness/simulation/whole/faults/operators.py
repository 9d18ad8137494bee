"""The work of operators and their jobs: maintenance, restarts, upgrades."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from harness.simulation.whole.clients.users import root_of
from harness.simulation.whole.cluster import SimCluster
from harness.simulation.whole.config import NodeKnobs
from harness.simulation.whole.faults.attack import Attack
from harness.simulation.whole.node import OLD, SimNode
from harness.simulation.whole.plan import SLOW_KEY, slow_request_time
from harness.simulation.whole.system.world import MS, SECOND
from quorate.api.calls.gate import Gate
from quorate.consensus.raft.core import RaftCore
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import levels
from quorate.wire.messages import Op

USED = "new feature is used"  # counted beside the faults
FORWARD = 0.75  # share of steps that upgrade a member


def ask(node: SimNode, op: Op, request: bytes, lane: str) -> None:
    """Send an operator's request and ignore the answer."""

    def asked() -> None:
        ring = node.api.ring
        if ring is not None and ring.is_ready:
            ring.add(getattr(ring, lane), op, request, lambda _error, _body: None, identity=root_of(node.api))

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
    ask(attack.node, Op.DEFRAGMENT, b"", "slow_reads")


def leader_transfer(attack: Attack) -> None:
    _at_the_core(attack.leader(), lambda core: core.transfer_leader(attack.node.member_id))


def campaign(attack: Attack) -> None:
    _at_the_core(attack.node, RaftCore.campaign)


def _at_the_core(node: SimNode, action: Callable[[RaftCore], object]) -> None:
    driver = node.consensus.driver

    def act() -> None:
        if driver is not None:
            action(driver.core)
            driver.schedule()

    node.consensus.process.at(node.cluster.world.now, act)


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


def another_version(attack: Attack) -> None:
    """Restart a member with this version or with 0.1.0. After the first use of a new feature, only with this one."""
    members = attack.cluster.members()
    old = [node for node in members if node.level == OLD]
    new = [node for node in members if node.level != OLD]
    is_upgrade = bool(old) and (not new or uses_new_feature(attack.cluster) or attack.rng.random() < FORWARD)
    if attack.cluster.is_resting or (not is_upgrade and uses_new_feature(attack.cluster)):
        return
    node = attack.rng.choice(old if is_upgrade else new)
    node.crash(False, attack.duration)
    node.level = levels.KNOWN if is_upgrade else OLD


def new_feature(attack: Attack) -> None:
    """Ask a member for a feature that all members have to know. The answer may name members that are too old."""
    node = attack.node

    def ask() -> None:
        if node.api.ring is not None:
            Gate(node.api.ring).require(levels.V2_STORE, lambda *_: None, None, lambda: attack.cluster.count(USED))

    if node.api.process.is_up:
        node.api.process.at(attack.world.now, ask)


def uses_new_feature(cluster: SimCluster) -> bool:
    """Whether a member knows that a new feature is in use."""
    drivers = [node.consensus.driver for node in cluster.members()]
    return any(driver is not None and driver.membership.level.number > OLD for driver in drivers)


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
