"""Disks that are slow, full or wrong."""

from __future__ import annotations

import random
from pathlib import Path

from harness.simulation.whole.faults.attack import Attack
from harness.simulation.whole.node import SimNode
from harness.simulation.whole.system.world import MS, SECOND

HISTORY_KEPT = 64  # a bit may also flip this far behind the last byte that is not zero


def slow_disk(attack: Attack) -> None:
    delay = attack.rng.choice(((1 * MS, 20 * MS), (50 * MS, 200 * MS), (1, 1000 * MS)))
    attack.change(attack.node.disk, "sync_delay", delay, usual=(1, 200))


def failing_fsync(attack: Attack) -> None:
    attack.cluster.may_fail = True
    attack.change(attack.node.disk, "failing", attack.rng.choice((0.05, 0.5)), usual=0.0)


def full_log_disk(attack: Attack) -> None:
    attack.cluster.may_fail = True
    attack.change(attack.node.disk, "is_full", True, usual=False)


def lying_reads(attack: Attack) -> None:
    attack.cluster.may_fail = True
    attack.change(attack.node.disk, "lying", 0.05, usual=0.0)


def full_database(attack: Attack) -> None:
    attack.change(attack.node.storage, "is_full", True, usual=False)


def failing_database(attack: Attack) -> None:
    attack.cluster.may_fail = True
    attack.change(attack.node.storage, "failing", attack.rng.choice((0.02, 0.3, 1.0)), usual=0.0)
    attack.node.storage.failing_calls = attack.rng.choice((("sync",), ("write",), ("write", "truncate", "sync")))


def flipped_bit(attack: Attack) -> None:
    """Flip a bit on the disk of one member while it is down. It has to heal itself from the other members. No member is
    replaced meanwhile, because three members need not survive the loss of two.
    """
    cluster, node = attack.cluster, attack.node
    if cluster.is_changing or len(cluster.members()) < 3 or not node.consensus.has_healed:
        return
    cluster.is_changing = cluster.may_corrupt = node.is_corrupted = True
    node.crash(False, attack.duration)
    if place := _flip_a_bit(node, attack.rng):
        cluster.count(f"turned bit of the {place}")

    def await_healing() -> None:
        if node.consensus.has_healed:
            cluster.is_changing = False
        else:
            attack.world.after(SECOND, await_healing)

    attack.world.after(attack.duration + SECOND, await_healing)


def _flip_a_bit(node: SimNode, rng: random.Random) -> str:
    """Flip one bit of a member that is down: in the log, in both copies of the membership, or in the database. Returns
    the place, or an empty string if there is nothing to damage.
    """
    place = rng.choice(("log", "log", "membership", "database"))
    if place == "database":
        path = Path(node.config.database_path)
        if not path.exists():
            return ""
        data = bytearray(path.read_bytes())
        _turn(data, rng)
        path.write_bytes(data)
        return place
    directory = str(node.config.wal_path)
    names = [name for name in sorted(node.disk.files) if name.rpartition("/")[0] == directory]
    copies = [name for name in names if name.rpartition("/")[2] in ("meta.a", "meta.b")]
    segments = [name for name in names if name not in copies and any(node.disk.files[name].data)]
    for name in copies if place == "membership" else segments and [rng.choice(segments)]:
        file = node.disk.files[name]
        _turn(file.data, rng)
        file.durable = bytearray(file.data)
        file.unsynced = []
    return place


def _turn(data: bytearray, rng: random.Random) -> None:
    """Flip one bit in the part that is not blank."""
    written = len(data.rstrip(b"\0"))
    if written:
        data[rng.randrange(min(len(data), written + HISTORY_KEPT))] ^= 1 << rng.randrange(8)
