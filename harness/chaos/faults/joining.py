"""Members that enter with `--join` and `--replace`, are killed at random steps, and are started with the same command.

The flags stay afterwards, as in a unit file, so all later faults strike a member that has them.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Final, NamedTuple

from harness.chaos.calls import PASSWORD
from harness.chaos.cluster import ChaosCluster, ChaosNode
from harness.chaos.faults import machines, maintenance
from harness.chaos.faults.processes import down
from harness.chaos.faults.registry import NotNow, fault, renewing
from quorate.discovery.joining import MARK, SILENCE_S

POLL_S: Final = 0.02
LOOK_S: Final = 0.2
KILLS: Final = (0, 1, 1, 2)
START_S: Final = 3.0  # about the time until a member serves


class Step(NamedTuple):
    """A kill follows a line of the log, after a random time up to `within_s`."""

    line: str
    within_s: float


BEGUN: Final = Step("", START_S)
WAITING: Final = Step("", SILENCE_S + START_S)
REMOVED: Final = Step("removed the lost member", 0.05)
ADDED: Final = Step("added this member as a learner", 0.05)
CATCHING_UP: Final = Step(ADDED.line, START_S)

Loss = Callable[[ChaosCluster, random.Random, ChaosNode, int], Awaitable[None]]  # ends the member with this id


async def _removed(cluster: ChaosCluster, dice: random.Random, node: ChaosNode, member: int) -> None:
    await maintenance.remove(cluster, node, member)
    await maintenance.wipe(node)
    node.set_flag("--replace", "")  # a new member whose --replace names nobody is refused, and told to drop the flag


async def _wiped(cluster: ChaosCluster, dice: random.Random, node: ChaosNode, member: int) -> None:
    await maintenance.wipe(node)


async def _replaced(cluster: ChaosCluster, dice: random.Random, node: ChaosNode, member: int) -> None:
    """The successor has another name, another address, or both."""
    await maintenance.wipe(node)
    node.set_flag("--replace", dice.choice((node.flag("--name"), f"{member:x}")))
    is_renamed, is_moved = dice.choice(((True, False), (False, True), (True, True)))
    if is_renamed:
        node.set_flag("--name", f"{node.name}-{node.lives}")
    if is_moved:
        await cluster.network.move(cluster.nodes.index(node))
    cluster.announce()


WAYS: Final[Mapping[str, tuple[Loss, tuple[Step, ...]]]] = {
    "--join adds a member": (_removed, (BEGUN, ADDED, CATCHING_UP)),
    "--join after the loss of a disk": (_wiped, (BEGUN, WAITING)),
    "--join --replace": (_replaced, (WAITING, REMOVED, ADDED, CATCHING_UP)),
}


async def join(way: str, cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    lose, steps = WAYS[way]
    async with renewing(cluster, dice) as node:
        with node.in_trouble("joining"):
            async with node.busy:
                old = await maintenance.listed(cluster, node)
                if old is None:
                    raise NotNow
                cluster.note(f"{way}: {node.name} ({old.ID:x}) is lost")
                await lose(cluster, dice, node, old.ID)
                others = [f"http://{other.endpoint}" for other in cluster.others(node)]
                node.set_flag("--join", ",".join(dice.sample(others, dice.randint(1, len(others)))))
                if cluster.users is not None:
                    node.set_flag("--discovery-user", f"root:{PASSWORD}")
                logged = node.log_path.stat().st_size
                node.product = node.plain
                node.start()
            for number in sorted(dice.sample(range(len(steps)), dice.choice(KILLS))):
                await _kill_at(cluster, dice, node, steps[number], logged)
            while not await _has_joined(cluster, node, old.ID):  # noqa: ASYNC110 - the state of another process
                await asyncio.sleep(LOOK_S)
            cluster.note(f"{node.name} has joined")


async def _kill_at(cluster: ChaosCluster, dice: random.Random, node: ChaosNode, step: Step, logged: int) -> None:
    """Kill the node or cut its power, and start it again. `logged` is the size of its log before it began to join."""
    with node.log_path.open(errors="replace") as log:
        log.seek(logged)
        text = ""
        # A change whose answer was lost is not logged.
        while step.line not in (text := text + log.read()) and not (node.data_dir / "member" / "snap").exists():  # noqa: ASYNC110 - files of another process
            await asyncio.sleep(POLL_S)
    await asyncio.sleep(dice.uniform(0.0, step.within_s))
    if dice.random() < 0.5 and cluster.has_disks:
        await machines.lose_power(cluster, [node], 0.0)
    else:
        async with node.busy:
            await down(cluster, node, 0.0, "kill")


async def _has_joined(cluster: ChaosCluster, node: ChaosNode, old: int) -> bool:
    """Whether the node votes with a new id, and has ended its promotion."""
    own = await maintenance.listed(cluster, node)
    if own is None or own.ID == old:
        return False
    cluster.network.know(own.ID, cluster.nodes.index(node))
    return not own.isLearner and own.name == node.flag("--name") and not (node.data_dir / "member" / MARK).exists()


def _need(cluster: ChaosCluster) -> str:
    if cluster.nodes[0].plain is not cluster.product:
        return "earlier versions lack --join"
    return "" if len(cluster.nodes) >= 3 else "fewer than three members have no majority without one of them"


for _way in WAYS:
    fault(_way, _need)(partial(join, _way))
