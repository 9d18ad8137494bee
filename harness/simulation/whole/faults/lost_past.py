"""Disks of one member that return to an earlier state: the log's, the database's, or both.

All data synced and acknowledged since then is gone, and the rest looks undamaged. Raft excludes this fault, so a
cluster need not survive every such loss. The requirement is weaker: while the other members are healthy, the member has
to detect the loss or to get all data again. All other faults are therefore suspended from the loss until then, so that
never more than a minority is faulty.
"""

from __future__ import annotations

from pathlib import Path

from harness.simulation.whole.faults.attack import Attack
from harness.simulation.whole.node import SimNode
from harness.simulation.whole.system.scripts import sleep
from harness.simulation.whole.system.world import SECOND, Violation

POLL = SECOND // 10
QUIET = 2 * SECOND  # after other faults, until their effects have ended
PATIENCE = 180 * SECOND  # until the member has all data again: a new id, an image and a vote take time
LAG_MAX = 20  # entries that may still be on their way to a healthy member
PLACES = ("log", "log without its membership", "database", "machine")


class Past:
    """The content of a member's disks at one moment."""

    def __init__(self, node: SimNode) -> None:
        path = node.config.database_path
        self._files = [path, path.with_name(path.name + "-wal")]
        self._database = [file.read_bytes() if file.exists() else None for file in self._files]
        self._log = node.disk.image()

    def put_back(self, node: SimNode, place: str) -> None:
        """Restore the content. The machine must be off."""
        if place != "database":
            kept = {} if place != "log without its membership" else node.disk.image()
            newer = {name: data for name, data in kept.items() if Path(name).name.startswith("meta.")}
            node.disk.put_back({**self._log, **newer})
        if place in ("database", "machine"):
            for file, data in zip(self._files, self._database, strict=True):
                file.unlink(missing_ok=True)
                if data is not None:
                    file.write_bytes(data)


def forget(attack: Attack) -> None:
    """Return one of the member's disks to its present state when the duration is over."""
    cluster, node = attack.cluster, attack.node
    if cluster.is_changing or len(cluster.members()) < 3 or not has_everything(node):
        return
    cluster.is_changing = True
    attack.follow(_go_back(attack, Past(node), attack.rng.choice(PLACES)))


async def _go_back(attack: Attack, past: Past, place: str) -> None:
    """End all other faults, and restore the old content as soon as all members have all committed entries."""
    cluster, node = attack.cluster, attack.node
    await sleep(attack.world, attack.duration)
    cluster.rest()
    await sleep(attack.world, QUIET)
    while not node.is_gone and not cluster.has_converged():
        await sleep(attack.world, POLL)
    if not node.is_gone:  # else it was removed in the meantime
        cluster.count(f"lost past of the {place}")
        cluster.may_corrupt = node.is_corrupted = True
        node.switch_off(attack.rng.randint(SECOND // 10, 5 * SECOND))
        past.put_back(node, place)
        await recovery(node, place)
    cluster.is_changing = cluster.is_resting = False


async def recovery(node: SimNode, place: str) -> None:
    """Demand that the member gets all data again. The end of a run has the same requirement."""
    world = node.cluster.world
    until = world.now + PATIENCE + 20 * node.knobs.election_ms * 1000
    while not node.is_gone and not has_everything(node):
        if world.now > until:
            raise Violation(f"{node.name} lost the past of its {place}, and neither noticed it nor got all data again")
        await sleep(world, SECOND)


def has_everything(node: SimNode) -> bool:
    """Whether the node serves, votes again if it did before, and has applied all but the latest committed entries."""
    leader, state = node.cluster.leader(), node.storage.state
    if leader is None or leader.consensus.driver is None or state is None or not node.consensus.has_healed:
        return False
    return leader.consensus.driver.core.commit_index - state.database.marks.applied_index <= LAG_MAX
