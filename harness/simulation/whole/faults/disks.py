"""Disks that are slow, full or wrong."""

from __future__ import annotations

from typing import TYPE_CHECKING

from harness.simulation.whole.faults.attack import Attack
from harness.simulation.whole.faults.bit_flips import flip_a_bit
from harness.simulation.whole.system.world import MS, SECOND

if TYPE_CHECKING:
    pass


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


def flipped_bit(attack: Attack) -> None:
    """Flip a bit on the disk of one member while it is down. It has to heal itself from the other members. No member is
    replaced meanwhile, because three members need not survive the loss of two.
    """
    cluster, node = attack.cluster, attack.node
    if cluster.is_changing or len(cluster.members()) < 3 or not node.consensus.has_healed:
        return
    cluster.is_changing = cluster.may_corrupt = node.is_corrupted = True
    node.crash(False, attack.duration)
    if place := flip_a_bit(node, attack.rng):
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
