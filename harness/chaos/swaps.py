"""A swap during a run: members of real etcd get Quorate one by one, in random order, on their own files."""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from typing import Final

from harness.chaos.cluster import ChaosCluster, ChaosNode, last_line, until_ready
from harness.chaos.faults.maintenance import wipe
from harness.chaos.faults.registry import FaultKind
from harness.chaos.versions import install
from quorate.node.launcher.etcd_data import is_etcds_database
from quorate.swap.refusal import RUN_ETCD

KILLED: Final = 0.6  # share of members that are killed, not stopped
ATTEMPTS_MAX: Final = 5
CATCH_UP_S: Final = 10.0
POLL_S: Final = 0.05
# The manual forbids changes of members while the cluster is mixed. The other faults need Quorate's files or flags.
_OF_QUORATE: Final = ("file_damage", "joining")
_UNFIT: Final = ("member replacement", "full disk", "ENOSPC on write")
# Errors that only etcd gives its clients during faults.
ERRORS_OF_ETCD: Final = ("UNKNOWN raft proposal dropped", "UNKNOWN rpc error: code = ")


def fits(fault: FaultKind) -> bool:
    """Whether the fault may strike a cluster that has members of etcd."""
    module = getattr(fault.act, "func", fault.act).__module__
    return not module.endswith(_OF_QUORATE) and fault.name not in _UNFIT


async def swap(cluster: ChaosCluster, seconds: float, faults: Counter[str]) -> None:
    """Swap all members in this time, beside all other faults."""
    dice = random.Random(f"swaps {cluster.seed}")
    loop = asyncio.get_running_loop()
    began = loop.time()
    for position, node in enumerate(dice.sample(cluster.nodes, len(cluster.nodes)), 1):
        await asyncio.sleep(began + position * seconds / (len(cluster.nodes) + 1) - loop.time())
        await _swap_one(cluster, node, dice.random() < KILLED)
        faults["swap"] += 1


async def _swap_one(cluster: ChaosCluster, node: ChaosNode, is_killed: bool) -> None:
    """Return when the member is converted. The advice of a refusal is followed."""
    etcd = node.plain
    for _ in range(ATTEMPTS_MAX):
        await install(cluster, node, cluster.product, is_killed)
        with node.may_end("swap"):
            if not (refusal := await _refusal(node)):
                return
            if RUN_ETCD not in refusal:
                break
            cluster.note(f"{node.name}: {refusal}")
            if 2 * sum(not other.plain.is_etcd for other in cluster.others(node)) > len(cluster.nodes):
                await _start_empty(cluster, node)
                return
            await install(cluster, node, etcd, True)
        await until_ready(cluster, node, CATCH_UP_S)
        is_killed = False
    cluster.finding(f"{node.name} was not converted: {refusal}")


async def _start_empty(cluster: ChaosCluster, node: ChaosNode) -> None:
    async with node.busy:
        cluster.note(f"{node.name} starts on an empty directory")
        await wipe(node)
        node.set_flag("--initial-cluster-state", "existing")
        node.start()


async def _refusal(node: ChaosNode) -> str:
    """Wait for the conversion, which other faults may interrupt. Returns the sentence that refuses it, if any."""
    while True:
        async with node.busy:  # a power failure takes the disk away
            if not is_etcds_database(node.data_dir / "member" / "snap" / "db"):
                return ""
            if "cannot take over" in (line := last_line(node)):
                return line
        await asyncio.sleep(POLL_S)
