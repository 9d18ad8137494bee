"""The rule of service: while a majority is healthy and connected, each of its members serves a write and a linearizable
read in seconds, and leases that nobody renews end.

A rejected request is always safe, so no other rule demands service. Faults of the other members must not matter.
`serving.py` and `expiring.py` in `harness/simulation/whole` have the same rules for simulated clusters.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass
from itertools import combinations, cycle, permutations
from typing import Any, Final

import grpc

from harness.chaos.calls import refusal
from harness.chaos.cluster import ChaosCluster, Member
from harness.chaos.starts import ROOM_BYTES
from quorate.proto import rpc_pb2

LOOK_S: Final = 0.5
LATE_S: Final = 0.5  # if the machine delays even this process for so long, no member has to serve
SETTLE_S: Final = 10.0  # for an election, and for members that have just started
ANSWER_S: Final = 25.0  # a machine that runs many tests needs seconds for an election
CALL_S: Final = 5.0
PAUSE_S: Final = 0.1
TTL_S: Final = 3

Pair = tuple[int, int]
Ask = Callable[[int], Coroutine[Any, Any, None]]


@dataclass(frozen=True, slots=True)
class Sight:
    """The nodes and their links at one moment."""

    size: int
    well: frozenset[int]
    cut: frozenset[Pair] = frozenset()  # links that carry nothing
    poor: frozenset[Pair] = frozenset()  # links that are slow or lossy

    def majority(self) -> frozenset[int]:
        """The largest healthy majority whose members all have the same links; empty if there is none."""
        for count in range((self.size + 1) // 2):
            for away in combinations(sorted(self.well), count):
                group = self.well - {*away}
                if 2 * len(group) > self.size and self._is_connected(group):
                    return group
        return frozenset()

    def _is_connected(self, group: frozenset[int]) -> bool:
        """Whether all links within the group work, and each other node is connected to all of it or to none."""
        if any(pair in self.cut or pair in self.poor for pair in permutations(group, 2)):
            return False
        for other in set(range(self.size)) - group:
            pairs = [pair for node in group for pair in ((other, node), (node, other))]
            if any(pair in self.poor for pair in pairs) or len({pair in self.cut for pair in pairs}) > 1:
                return False
        return True


class Service:
    """Asks the members of a healthy majority for service, again and again. Times are seconds of one clock."""

    def __init__(self, size: int, ask: Ask, answer_s: float = ANSWER_S) -> None:
        """`ask` returns when a member has served."""
        self.rounds = 0  # in which all members of the majority served
        self._size = size
        self._ask = ask
        self._answer_s = answer_s
        self._well: frozenset[int] = frozenset()  # healthy since `_since` without a break
        self._since = 0.0
        self._asked = 0.0
        self._asking: dict[int, asyncio.Task[None]] = {}

    def look(self, now: float, majority: frozenset[int]) -> list[int]:
        """Judge the state at `now`. Returns the members that should have served and did not."""
        self._well &= majority
        if 2 * len(self._well) <= self._size:
            self._begin(now, majority)
        elif now - self._since >= SETTLE_S:
            if not self._asking:
                self._asked = now
                self._asking = {number: asyncio.ensure_future(self._ask(number)) for number in self._well}
            late = [number for number, task in self._asking.items() if not task.done() and number in self._well]
            if not late:
                self.rounds += 1
                self._begin(now, majority)
            elif now - self._asked > self._answer_s:
                self._begin(now, majority)
                return late
        return []

    def close(self) -> None:
        """End all questions."""
        for task in self._asking.values():
            task.cancel()
        self._asking = {}

    def _begin(self, now: float, majority: frozenset[int]) -> None:
        self.close()
        self._well, self._since = majority, now


async def watch(cluster: ChaosCluster) -> None:
    """Apply the rule to a cluster until cancelled."""
    failures: dict[int, str] = {}

    granted: list[tuple[float, int]] = []

    async def ask(number: int) -> None:
        due = [lease for at, lease in granted if at < time.monotonic() - SETTLE_S / 2][-1:]
        await _serve(cluster, cluster.nodes[number], due, lambda text: failures.update({number: text}))

    service = Service(len(cluster.nodes), ask)
    granting = asyncio.create_task(_grant_leases(cluster, granted))
    try:
        while True:
            before = time.monotonic()
            await asyncio.sleep(LOOK_S)
            now = time.monotonic()
            is_busy = now - before > LOOK_S + LATE_S
            late = service.look(now, frozenset() if is_busy else sight(cluster).majority())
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
        with suppress(grpc.RpcError):
            request = rpc_pb2.LeaseGrantRequest(TTL=TTL_S)
            answer = await cluster.callers[node.name].unary("Lease/LeaseGrant", request, 2.0)
            granted.append((time.monotonic(), answer.ID))
        await asyncio.sleep(1.0)


def sight(cluster: ChaosCluster) -> Sight:
    """The present state, as far as the faults of this run determine it."""
    links = {pair: cluster.network.link(*pair) for pair in permutations(range(len(cluster.nodes)), 2)}
    well = frozenset(number for number, node in enumerate(cluster.nodes) if _is_well(node))
    rules = [rule for link in links.values() for rule in link.rules]
    if len(well) == len(cluster.nodes) and len(set(rules)) == 1 and rules[0].distance_s:
        return Sight(len(cluster.nodes), well)  # only without other faults: an election over this distance takes long
    return Sight(
        len(cluster.nodes),
        well,
        frozenset(pair for pair, link in links.items() if link.cut),
        frozenset(pair for pair, link in links.items() if link.rules and not link.cut),
    )


def _is_well(node: Member) -> bool:
    is_undisturbed = not (node.troubles or node.stopped_by or node.busy.locked())
    has_own_clock = node.product is node.plain
    return is_undisturbed and has_own_clock and node.free_bytes() > ROOM_BYTES


async def _serve(cluster: ChaosCluster, node: Member, due: list[int], failed: Callable[[str], None]) -> None:
    """Put a key at this member and read it, until both succeed. Then wait for the end of the `due` leases."""
    put = rpc_pb2.PutRequest(key=b"served", value=node.name.encode())
    calls: list[tuple[str, Any]] = [("KV/Put", put), ("KV/Range", rpc_pb2.RangeRequest(key=b"served"))]
    calls += [("Lease/LeaseTimeToLive", rpc_pb2.LeaseTimeToLiveRequest(ID=lease)) for lease in due]
    for name, request in calls:
        while True:
            try:
                answer = await cluster.callers[node.name].unary(name, request, CALL_S)
                if not getattr(answer, "grantedTTL", 0):
                    break
                failed(f"a lease of {TTL_S} s that nobody renews is still there")
            except grpc.RpcError as error:
                failed(f"{name}: {' '.join(refusal(error))}")
            await asyncio.sleep(PAUSE_S)
