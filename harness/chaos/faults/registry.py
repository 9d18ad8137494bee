"""Registers faults and chooses their victims. A fault is a function that breaks something, waits, and repairs it."""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final

from harness.chaos.cluster import ChaosCluster, ChaosNode

Act = Callable[[ChaosCluster, random.Random, float], Awaitable[None]]
Need = Callable[[ChaosCluster], str]  # reason why the fault is impossible here; empty if it is possible


class NotNow(Exception):
    """The fault has no victim now, because others hold what it needs."""


@dataclass(frozen=True, slots=True)
class FaultKind:
    """One kind of fault. `act` gets its own random generator and its duration in seconds."""

    name: str
    act: Act
    need: Need
    weight: int


FAULTS: Final[dict[str, FaultKind]] = {}


def fault(name: str, need: Need = lambda _: "", weight: int = 1) -> Callable[[Act], Act]:
    """Register a function as a kind of fault. `weight` is its relative frequency."""

    def enter(act: Act) -> Act:
        assert name not in FAULTS
        FAULTS[name] = FaultKind(name, act, need, weight)
        return act

    return enter


def several(cluster: ChaosCluster) -> str:
    """Condition of faults that need more than one node."""
    return "" if len(cluster.nodes) > 1 else "there is one node"


async def victim(cluster: ChaosCluster, dice: random.Random) -> ChaosNode:
    """The leader half of the time, else a random member."""
    leader = await cluster.leader(1.0) if dice.random() < 0.5 else None
    return leader or dice.choice(cluster.nodes)


def anyone_free(cluster: ChaosCluster, dice: random.Random) -> ChaosNode:
    """A random node that no other fault is stopping or starting."""
    free = [node for node in cluster.nodes if not node.busy.locked()]
    if not free:
        raise NotNow
    return dice.choice(free)


@asynccontextmanager
async def renewing(cluster: ChaosCluster, dice: random.Random) -> AsyncIterator[ChaosNode]:
    """A free node that may lose its data during the block. Only one node at a time may."""
    if cluster.renewal.locked():
        raise NotNow
    node = anyone_free(cluster, dice)
    async with cluster.renewal:
        yield node
