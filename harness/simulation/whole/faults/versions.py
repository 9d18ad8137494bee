"""An upgrade from version 0.1.0: members get this version one by one, and some are taken back.

Meanwhile clients ask for a feature that all members have to know.
"""

from __future__ import annotations

from typing import Final

from harness.simulation.whole.cluster import SimCluster
from harness.simulation.whole.faults.attack import Attack
from harness.simulation.whole.node import OLD
from quorate.api.calls.gate import Gate
from quorate.wire import levels

USED: Final = "new feature is used"  # counted beside the faults
FORWARD: Final = 0.75  # share of steps that upgrade a member


def another_version(attack: Attack) -> None:
    """Restart a member with the other version. After the first use of a new feature, members are only upgraded."""
    members = attack.cluster.members()
    old = [node for node in members if node.level == OLD]
    new = [node for node in members if node.level != OLD]
    is_upgrade = bool(old) and (not new or is_raised(attack.cluster) or attack.rng.random() < FORWARD)
    if attack.cluster.is_resting or (not is_upgrade and is_raised(attack.cluster)):
        return
    node = attack.rng.choice(old if is_upgrade else new)
    node.crash(False, attack.duration)
    node.level = levels.KNOWN if is_upgrade else OLD


def new_feature(attack: Attack) -> None:
    """Ask for a feature at a member. The answer may name members that are too old."""
    node = attack.node

    def ask() -> None:
        if node.api.ring is not None:
            Gate(node.api.ring).require(levels.V2_STORE, lambda *_: None, None, lambda: attack.cluster.count(USED))

    if node.api.process.is_up:
        node.api.process.at(attack.world.now, ask)


def is_raised(cluster: SimCluster) -> bool:
    """Whether a member knows that a new feature is in use."""
    drivers = [node.consensus.driver for node in cluster.members()]
    return any(driver is not None and driver.membership.level.number > OLD for driver in drivers)
