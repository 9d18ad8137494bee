"""The rule of `harness.checking.service` in a real cluster. Serving includes that leases that nobody renews end."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from itertools import cycle, permutations
from typing import Final

import grpc

from harness.callers.rpc import refusal
from harness.chaos.cluster import ChaosCluster, ChaosNode
from harness.chaos.starts import ROOM_BYTES
from harness.checking.service import ServiceRule, Sight
from quorate.proto import rpc_pb2

LOOK_S: Final = 0.5
LATE_S: Final = 0.5  # if the machine delays even this process for so long, no member has to serve
SETTLE_S: Final = 10.0  # for an election, and for members that have just started
ANSWER_S: Final = 25.0  # a machine that runs many tests needs seconds for an election
CALL_S: Final = 5.0
PAUSE_S: Final = 0.1
TTL_S: Final = 3


async def watch(cluster: ChaosCluster) -> None:
    """Apply the rule to a cluster until cancelled."""
    failures: dict[int, str] = {}
    granted: list[tuple[float, int]] = []
    size = len(cluster.nodes)

    async def ask(number: int) -> None:
        due = [lease for at, lease in granted if at < time.monotonic() - SETTLE_S / 2][-1:]
        await _serve(cluster, cluster.nodes[number], due, lambda text: failures.update({number: text}))

    service = ServiceRule(lambda number: asyncio.create_task(ask(number)), SETTLE_S, ANSWER_S)
    granting = asyncio.create_task(_grant_leases(cluster, granted))
    try:
        while True:
            before = time.monotonic()
            await asyncio.sleep(LOOK_S)
            now = time.monotonic()
            is_busy = now - before > LOOK_S + LATE_S
            late = service.look(now, frozenset() if is_busy else sight(cluster).majority(size), size)
            cluster.rounds_served = service.rounds
            if late:
                told = ", ".join(f"{cluster.nodes[number].name} ({failures.get(number)})" for number in late)
                cluster.late(f"a majority is healthy, and a member of it does not serve: {told}")
    finally:
        granting.cancel()
        service.close()


async def _grant_leases(cluster: ChaosCluster, granted: list[tuple[float, int]]) -> None:
    """Grant a lease each second, at the members in turn, and note the time and its id. Nobody renews it."""
    for node in cycle(cluster.nodes):
        if answer := await cluster.attempt(node, rpc_pb2.LeaseGrantRequest(TTL=TTL_S), 2.0):
            granted.append((time.monotonic(), answer.ID))
        await asyncio.sleep(1.0)


def sight(cluster: ChaosCluster) -> Sight:
    """The present state, as far as the faults of this run determine it."""
    numbers = range(len(cluster.nodes))
    links = {pair: cluster.network.link(*pair) for pair in permutations(numbers, 2)}
    well = frozenset(number for number, node in enumerate(cluster.nodes) if _is_well(node))
    rules = [rule for link in links.values() for rule in link.rules]
    if len(well) == len(cluster.nodes) and len(set(rules)) == 1 and rules[0].distance_s:
        return Sight(numbers, well)  # only without other faults: an election over this distance takes long
    cut = frozenset(pair for pair, link in links.items() if link.cut)
    return Sight(numbers, well, cut, frozenset(pair for pair, link in links.items() if link.rules) - cut)


def _is_well(node: ChaosNode) -> bool:
    is_undisturbed = not (node.troubles or node.stopped_by or node.busy.locked())
    has_own_clock = node.product is node.plain
    return is_undisturbed and has_own_clock and node.free_bytes() > ROOM_BYTES


async def _serve(cluster: ChaosCluster, node: ChaosNode, due: list[int], failed: Callable[[str], None]) -> None:
    """Put a key at this member and read it, until both succeed. Then wait for the end of the `due` leases."""
    put = rpc_pb2.PutRequest(key=b"served", value=node.name.encode())
    leases = [rpc_pb2.LeaseTimeToLiveRequest(ID=lease) for lease in due]
    for request in (put, rpc_pb2.RangeRequest(key=b"served"), *leases):
        while True:
            try:
                answer = await cluster.call(node, request, CALL_S)
                if not getattr(answer, "grantedTTL", 0):
                    break
                failed(f"a lease of {TTL_S} s that nobody renews is still there")
            except grpc.RpcError as error:
                failed(f"{type(request).__name__}: {' '.join(refusal(error))}")
            await asyncio.sleep(PAUSE_S)
