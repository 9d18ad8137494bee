"""An upgrade during a run: members of an earlier commit get this version one by one, and some are taken back."""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from typing import Final

from harness.chaos.cluster import ChaosCluster, ChaosNode
from harness.nodes.servers import Product

BACK: Final = 0.3  # probability that the next step takes a member back
KILLED: Final = 0.3  # share of members that are killed, not stopped


def journey(dice: random.Random, count: int) -> list[tuple[int, bool]]:
    """The steps of an upgrade: the number of a member, and whether it gets the new version.

    All members have the new version at some time. In the end, one member is old again.
    """
    steps: list[tuple[int, bool]] = []
    new: list[int] = []
    while len(new) < count:
        if new and dice.random() < BACK:
            steps.append((new.pop(dice.randrange(len(new))), False))
        else:
            new.append(dice.choice([number for number in range(count) if number not in new]))
            steps.append((new[-1], True))
    return [*steps, (dice.choice(new), False)]


async def upgrade(cluster: ChaosCluster, earlier: Product, seconds: float, faults: Counter[str]) -> None:
    """Carry out a journey in this time, beside all other faults."""
    dice = random.Random(f"versions {cluster.seed}")
    today = cluster.product
    steps = journey(dice, len(cluster.nodes))
    loop = asyncio.get_running_loop()
    began = loop.time()
    for position, (number, is_new) in enumerate(steps, 1):
        await asyncio.sleep(began + position * seconds / (len(steps) + 1) - loop.time())
        await install(cluster, cluster.nodes[number], today if is_new else earlier, dice.random() < KILLED)
        faults["upgrade" if is_new else "downgrade"] += 1


async def install(cluster: ChaosCluster, node: ChaosNode, product: Product, is_killed: bool) -> None:
    """End the node, and start it as another product."""
    async with node.busy:
        cluster.note(f"{node.name} gets version {product.version}")
        await asyncio.to_thread(node.kill if is_killed else node.stop)
        node.plain = node.product = product
        node.start()
