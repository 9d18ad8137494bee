"""Faults of processes: killed, paused or asked to stop; single services, whole nodes, and all nodes at once."""

from __future__ import annotations

import asyncio
import json
import random
import signal
from collections.abc import Iterator
from contextlib import AsyncExitStack
from functools import partial

from harness.chaos.cluster import ChaosCluster, ChaosNode, until_ready
from harness.chaos.faults.registry import NotNow, anyone_free, fault, several, victim
from harness.nodes.cluster import SERVICES, Service, service_pids
from quorate.testing import members
from quorate.testing.members import send_signal

KILLS_MAX = 3  # of one service in a row: it may still be starting
RESTARTED_WITHIN_S = 40.0  # a node restarts a paused service after about 16 s; faults this long occur alone
HANG_KILL = "service hangs; killing it"


def unexplained_kills(node: ChaosNode) -> Iterator[str]:
    """The log lines in which the node killed a service that no fault had paused alone."""
    for line in node.log_path.read_text(errors="replace").splitlines():
        if HANG_KILL in line and json.loads(line[line.index("{") :])["pid"] not in node.paused_pids:
            yield line


async def kill_service(service: Service, cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    node = await victim(cluster, dice)
    with node.in_trouble("kill"):
        for _ in range(dice.randrange(KILLS_MAX) + 1):
            pids = service_pids(node, service)
            cluster.note(f"kill {service} of {node.name} {pids}")
            send_signal(pids, signal.SIGKILL)
            await asyncio.sleep(min(seconds, 1.5))


async def pause_service(service: Service, cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    node = await victim(cluster, dice)
    pids = service_pids(node, service)
    node.paused_pids.update(pids)
    await _pause(cluster, node, pids, service, seconds)
    if seconds >= RESTARTED_WITHIN_S and set(pids) & set(members.marked(node.mark)):
        cluster.late(f"{service} of {node.name} stood still for {seconds:.0f} s and was not restarted")


async def _pause(cluster: ChaosCluster, node: ChaosNode, pids: list[int], what: str, seconds: float) -> None:
    cluster.note(f"pause {what} of {node.name}")
    with node.in_trouble("pause"):
        await _hold(node, pids, seconds)
    cluster.note(f"continue {what} of {node.name}")


async def _hold(node: ChaosNode, pids: list[int], seconds: float) -> None:
    send_signal(pids, signal.SIGSTOP)
    try:
        await asyncio.sleep(seconds)
    finally:
        alive = set(members.marked(node.mark))
        send_signal([pid for pid in pids if pid in alive], signal.SIGCONT)


for _service in SERVICES:
    fault(f"kill {_service}")(partial(kill_service, _service))
    fault(f"pause {_service}")(partial(pause_service, _service))


@fault("stutter")
async def stutter(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    """Pause and continue a process again and again, as on an overloaded machine."""
    node, service = await victim(cluster, dice), dice.choice(SERVICES)
    cluster.note(f"stutter {service} of {node.name}")
    ends = asyncio.get_running_loop().time() + seconds
    with node.in_trouble("stutter"):
        while asyncio.get_running_loop().time() < ends:
            await _hold(node, service_pids(node, service), dice.uniform(0.05, 0.4))
            await asyncio.sleep(dice.uniform(0.01, 0.2))


@fault("pause node")
async def pause_node(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    node = await victim(cluster, dice)
    await _pause(cluster, node, members.marked(node.mark), "all", seconds)


@fault("pause all nodes")
async def pause_all(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    async with asyncio.TaskGroup() as group:
        for node in cluster.nodes:
            await asyncio.sleep(dice.random() * 0.1)
            group.create_task(_pause(cluster, node, members.marked(node.mark), "all", min(seconds, 3.0)))


@fault("kill supervisor")
async def kill_supervisor(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    """Kill the supervisor. The kernel then ends its services, and `supervise_all` restarts the node."""
    node = await victim(cluster, dice)
    if node.busy.locked():
        raise NotNow
    with node.may_end("kill supervisor"):
        cluster.note(f"kill the supervisor of {node.name}")
        if node.process is not None:
            node.process.kill()
        await asyncio.sleep(max(1.0, seconds))
        await cluster.supervise(node)  # in case `supervise_all` was waiting for another node


async def down(cluster: ChaosCluster, node: ChaosNode, seconds: float, how: str) -> None:
    """Keep a node down for a while. The caller holds its lock."""
    cluster.note(f"{how} {node.name}")
    if how == "stop":
        if node.process is not None:
            node.process.terminate()
        await asyncio.to_thread(node.stop)
    else:
        await asyncio.to_thread(node.kill)
    try:
        await asyncio.sleep(seconds)
    finally:
        cluster.note(f"start {node.name}")
        node.start()


@fault("kill node", weight=2)
async def kill_node(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    node = anyone_free(cluster, dice)
    async with node.busy:
        await down(cluster, node, seconds, "kill")


async def leader_down(how: str, cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    node = await cluster.leader(1.0)
    if node is None or node.busy.locked():
        raise NotNow
    async with node.busy:
        await down(cluster, node, seconds, how)


for _how in ("kill", "stop"):
    fault(f"{_how} leader node")(partial(leader_down, _how))


@fault("kill all nodes")
async def kill_all(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    async with AsyncExitStack() as stack:
        for node in cluster.nodes:
            await stack.enter_async_context(node.busy)
        cluster.note("kill all nodes")
        await asyncio.gather(*(asyncio.to_thread(node.kill) for node in cluster.nodes))
        for node in cluster.nodes:
            node.start()


@fault("rolling restart", several)
async def rolling_restart(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    for node in dice.sample(cluster.nodes, len(cluster.nodes)):
        async with node.busy:
            await down(cluster, node, 0.0, dice.choice(("stop", "kill")))
        await until_ready(cluster, node, 10.0)
