"""All kinds of fault by name. Each ends by itself after its duration."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from harness.simulation.whole.faults.attack import Attack
from harness.simulation.whole.faults.disks import (
    failing_database,
    failing_fsync,
    flipped_bit,
    full_database,
    full_log_disk,
    lying_reads,
    slow_disk,
)
from harness.simulation.whole.faults.last_copy import leave_last_copy
from harness.simulation.whole.faults.links import (
    bridge_partition,
    clog,
    ring_partition,
    slow_links_inside,
    swizzle,
    weather,
)
from harness.simulation.whole.faults.lost_past import forget
from harness.simulation.whole.faults.machines import (
    PARTS,
    clock_drift,
    clock_jump,
    die_at_a_step,
    kill,
    power_loss_at_a_step,
    power_loss_of_all,
    stop_a_process,
    stop_node,
    stop_storage_of_the_leader,
)
from harness.simulation.whole.faults.members import add_learner, replace_a_member
from harness.simulation.whole.faults.operators import (
    campaign,
    compaction,
    defragmentation,
    leader_transfer,
    orderly_restart,
    read_around_a_stop,
    rolling_upgrade,
    slow_requests,
)
from harness.simulation.whole.faults.versions import another_version, new_feature
from harness.simulation.whole.system.world import MS, SECOND

if TYPE_CHECKING:
    from harness.simulation.whole.cluster import SimCluster
    from harness.simulation.whole.plan import Fault


DOWN: Final = SECOND // 10  # before a bad start
AT_A_START: Final = (
    *(f"kill {part}" for part in PARTS), "stop a process", "stop a node", "power loss of a node", "isolate a node",
    "failing fsync", "full log disk", "full database", "slow disk",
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
    "turned bit": flipped_bit,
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
