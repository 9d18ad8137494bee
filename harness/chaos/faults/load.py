"""Conditions that are no fault of any member: slow requests and long distances. All rules of service hold in them."""

from __future__ import annotations

import asyncio
import random
import time
from contextlib import suppress
from typing import Final

import grpc

from harness.chaos.calls import AsyncCaller
from harness.chaos.cluster import TXN_OPS_MAX, ChaosCluster
from harness.chaos.faults import network
from harness.chaos.faults.registry import fault, several
from harness.chaos.links import Rule
from harness.checking.calls import put
from quorate.proto import rpc_pb2 as rpc

JOBS: Final = b"job/"
JOBS_END: Final = b"job0"
REQUEST_S_MAX: Final = 3.0
ANSWER_S: Final = 20.0
ROUND_TRIP_S_MAX: Final = 1.0


@fault("slow requests")
async def slow_requests(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    """Transactions that keep the storage of every member busy for more than an election timeout."""
    caller = cluster.callers[dice.choice(cluster.nodes).name]
    wanted_s, ends = min(1.5 * cluster.election_s, REQUEST_S_MAX), time.monotonic() + seconds
    cluster.note(f"slow requests of about {wanted_s:g} s")
    ranges = 20
    with suppress(grpc.RpcError):
        await _create_jobs(caller)
        while time.monotonic() < ends:
            took_s = await _sort_jobs(caller, ranges)
            cluster.note(f"a request with {ranges} ranges took {took_s:.2f} s")
            ranges = max(1, min(TXN_OPS_MAX - 1, int(ranges * min(4.0, wanted_s / took_s))))
            await asyncio.sleep(min(took_s, 1.0))


async def _create_jobs(caller: AsyncCaller) -> None:
    puts = [put(JOBS + b"%d" % number) for number in range(TXN_OPS_MAX)]
    is_absent = rpc.Compare(key=JOBS + b"0", target=rpc.Compare.VERSION, version=0)
    await caller.unary(rpc.TxnRequest(compare=[is_absent], success=puts), ANSWER_S)


async def _sort_jobs(caller: AsyncCaller, times: int) -> float:
    """The seconds that a write with so many sorted reads takes."""
    newest = rpc.RangeRequest(
        key=JOBS,
        range_end=JOBS_END,
        limit=1,
        sort_target=rpc.RangeRequest.VERSION,
        sort_order=rpc.RangeRequest.DESCEND,
    )
    steps = [put(b"sorted"), *[rpc.RequestOp(request_range=newest)] * times]
    began = time.monotonic()
    await caller.unary(rpc.TxnRequest(success=steps), ANSWER_S)
    return time.monotonic() - began


@fault("far members", several)
async def far_members(cluster: ChaosCluster, dice: random.Random, seconds: float) -> None:
    round_trip_s = min(ROUND_TRIP_S_MAX, dice.uniform(0.5, 0.65) * cluster.election_s)
    rule = Rule(distance_s=round_trip_s / 2)
    await network.during(cluster, f"round trips of {round_trip_s:.2f} s", network.everyone(cluster), rule, seconds)
