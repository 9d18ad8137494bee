"""Faults that strike a member while it starts."""

from __future__ import annotations

import asyncio
import random
import signal
from typing import Final

from harness.chaos.cluster import ChaosCluster
from harness.chaos.faults import network
from harness.chaos.faults.processes import down
from harness.chaos.faults.registry import anyone_free, fault, several
from harness.nodes.cluster import SERVICES, service_pids
from quorate.testing.members import send_signal

START_S: Final = 3.0  # about the time until a member serves


@fault("kill a member while it starts")
async def kill_while_starting(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    """Kill one of its services, or the whole node, at random moments of two starts."""
    node = anyone_free(cluster, dice)
    async with node.busy:
        for _ in range(2):
            await down(cluster, node, 0.0, "kill")
            await asyncio.sleep(dice.uniform(0.0, START_S))
            service = dice.choice(SERVICES)
            cluster.note(f"kill {service} of {node.name} while it starts")
            send_signal(service_pids(node, service), signal.SIGKILL)
            await asyncio.sleep(dice.uniform(0.0, 1.0))


@fault("a member starts behind a partition", several)
async def start_isolated(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    node = anyone_free(cluster, dice)
    async with asyncio.TaskGroup() as group, node.busy:
        group.create_task(network.isolate(cluster, cluster.nodes.index(node), START_S + seconds))
        await down(cluster, node, 0.0, "kill")
