"""Faults of the network between members: all shapes of partition, and links that are slow, lossy or flapping."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Iterable
from itertools import permutations

from harness.chaos.cluster import ChaosCluster
from harness.chaos.faults.registry import fault, several, victim
from harness.chaos.links import Rule
from harness.checking.service import Pair


def everyone(cluster: ChaosCluster) -> list[Pair]:
    return list(permutations(range(len(cluster.nodes)), 2))


async def during(cluster: ChaosCluster, what: str, pairs: Iterable[Pair], rule: Rule, seconds: float) -> None:
    """Apply the rule to these links for some time."""
    pairs = list(pairs)
    cluster.note(f"{what}: {' '.join(f'{a}>{b}' for a, b in pairs)}")
    for pair in pairs:
        cluster.network.link(*pair).add(rule)
    try:
        await asyncio.sleep(seconds)
    finally:
        for pair in pairs:
            cluster.network.link(*pair).remove(rule)
        cluster.note(f"{what} is over")


async def _number(cluster: ChaosCluster, dice: random.Random, leads: bool) -> int:
    leader = await cluster.leader(1.0)
    others = [number for number, node in enumerate(cluster.nodes) if node is not leader]
    return cluster.nodes.index(leader) if leads and leader is not None else dice.choice(others)


async def isolate(cluster: ChaosCluster, number: int, seconds: float, what: str = "isolated") -> None:
    """Cut all links of a node for some time."""
    await during(cluster, what, [pair for pair in everyone(cluster) if number in pair], Rule(cut=True), seconds)


@fault("isolate the leader", several)
async def isolate_leader(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    await isolate(cluster, await _number(cluster, dice, True), seconds)


@fault("isolate a follower", several)
async def isolate_follower(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    await isolate(cluster, await _number(cluster, dice, False), seconds)


@fault("one way: a member is not heard", several)
async def not_heard(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    number = cluster.nodes.index(await victim(cluster, dice))
    await during(cluster, "not heard", [p for p in everyone(cluster) if p[0] == number], Rule(cut=True), seconds)


@fault("one way: a member does not hear", several)
async def receives_nothing(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    number = cluster.nodes.index(await victim(cluster, dice))
    await during(cluster, "does not hear", [p for p in everyone(cluster) if p[1] == number], Rule(cut=True), seconds)


@fault("bridge: two members do not see each other", several)
async def bridge(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    a, b = dice.sample(range(len(cluster.nodes)), 2)
    await during(cluster, "bridge", [(a, b), (b, a)], Rule(cut=True), seconds)


@fault("ring: each member hears one neighbour", several)
async def ring(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    order = dice.sample(range(len(cluster.nodes)), len(cluster.nodes))
    heard = {(order[n], order[(n + 1) % len(order)]) for n in range(len(order))}
    await during(cluster, "ring", [p for p in everyone(cluster) if p not in heard], Rule(cut=True), seconds)


@fault("nobody hears anybody", several)
async def nobody(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    await during(cluster, "all cut", everyone(cluster), Rule(cut=True), min(seconds, 4.0))


@fault("a partition that comes and goes", several)
async def flapping(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    number = cluster.nodes.index(await victim(cluster, dice))
    ends = asyncio.get_running_loop().time() + seconds
    while asyncio.get_running_loop().time() < ends:
        await isolate(cluster, number, dice.uniform(0.1, 1.5), "flapping")
        await asyncio.sleep(dice.uniform(0.05, 0.8))


@fault("delay", several)
async def delay(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    rule = Rule(delay_s=dice.uniform(0.005, 0.1), jitter_s=dice.uniform(0.0, 0.1))
    await during(cluster, "delay", _some(cluster, dice), rule, seconds)


@fault("loss", several)
async def loss(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    await during(cluster, "loss", _some(cluster, dice), Rule(loss=dice.uniform(0.05, 0.5)), seconds)


@fault("slow link", several)
async def slow(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    rule = Rule(bytes_per_s=dice.choice((20_000, 100_000, 500_000)))
    await during(cluster, "slow link", _some(cluster, dice), rule, seconds)


@fault("resets", several)
async def resets(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    cluster.note("resets")
    ends = asyncio.get_running_loop().time() + seconds
    while asyncio.get_running_loop().time() < ends:
        cluster.network.reset([dice.choice(everyone(cluster))])
        await asyncio.sleep(dice.uniform(0.05, 1.0))


def _some(cluster: ChaosCluster, dice: random.Random) -> list[Pair]:
    """All links or some of them."""
    pairs = everyone(cluster)
    return pairs if dice.random() < 0.5 else dice.sample(pairs, dice.randrange(1, len(pairs)))
