"""All kinds of fault by name. Each ends by itself after its duration."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from harness.simulation.whole.cluster import SimCluster
from harness.simulation.whole.faults import disks, last_copy, links, lost_past, machines, members, operators
from harness.simulation.whole.faults.attack import Attack
from harness.simulation.whole.plan import Fault
from harness.simulation.whole.system.world import MS, SECOND

DOWN: Final = SECOND // 10  # before a bad start
AT_A_START: Final = (
    *(f"kill {part}" for part in machines.PARTS), "stop a process", "stop a node", "power loss of a node",
    "isolate a node", "failing fsync", "full log disk", "full database", "slow disk",
)  # fmt: skip
NO_CAUSE_FOR_AN_ELECTION: Final = ("slow requests", "compaction", "defragmentation")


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
    **{f"kill {part}": machines.kill(part) for part in machines.PARTS},
    "die at a step": machines.die_at_a_step,
    "stop a process": machines.stop_a_process,
    "stop a node": lambda attack: machines.stop_node(attack, attack.node),
    "stop the leader": lambda attack: machines.stop_node(attack, attack.leader()),
    "stop the leader's storage": machines.stop_storage_of_the_leader,
    "crash a node": lambda attack: attack.node.crash(False, attack.duration),
    "power loss of a node": lambda attack: attack.node.crash(True, attack.duration),
    "power loss at a step": machines.power_loss_at_a_step,
    "power loss of all": machines.power_loss_of_all,
    "clock drift": machines.clock_drift,
    "clock jump": machines.clock_jump,
    "partition": lambda attack: attack.split(attack.some_nodes()),
    "one-way partition": lambda attack: attack.split(attack.some_nodes(), one_way=True),
    "ring partition": links.ring_partition,
    "bridge partition": links.bridge_partition,
    "isolate the leader": lambda attack: attack.split([attack.leader()]),
    "isolate a node": lambda attack: attack.split([attack.node]),
    "clogged links": lambda attack: links.clog(attack, attack.some_nodes(), attack.world.now + attack.duration),
    "swizzle": links.swizzle,
    "loss": links.weather(loss=0.3),
    "delay": links.weather(delay_max=200 * MS),
    "duplication": links.weather(duplication=0.3),
    "reordering": links.weather(reordering=0.3),
    "slow disk": disks.slow_disk,
    "failing fsync": disks.failing_fsync,
    "full log disk": disks.full_log_disk,
    "full database": disks.full_database,
    "failing database": disks.failing_database,
    "lying reads": disks.lying_reads,
    "turned bit": disks.flipped_bit,
    "lost past": lost_past.forget,
    "last copy": last_copy.leave_last_copy,
    "slow links inside": links.slow_links_inside,
    "compaction": operators.compaction,
    "defragmentation": operators.defragmentation,
    "leader transfer": operators.leader_transfer,
    "campaign": operators.campaign,
    "orderly restart": operators.orderly_restart,
    "rolling upgrade": operators.rolling_upgrade,
    "another version": operators.another_version,
    "new feature": operators.new_feature,
    "replace a member": members.replace_a_member,
    "learner": members.add_learner,
    "read around a stop": operators.read_around_a_stop,
    "slow requests": operators.slow_requests,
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
