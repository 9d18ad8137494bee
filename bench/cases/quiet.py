"""The cost of an ordinary day: a few puts a second, and a watcher at each member."""

import asyncio
import itertools
from typing import Final

from bench import load
from bench.cases.basic import Case, Context, Figures, Goal
from harness.callers import messages
from harness.nodes import processes, servers

PUTS_PER_S: Final = 20
VALUE: Final = bytes(range(250)) * 12
PREFIX: Final = b"quiet/"
END: Final = b"quiet0"
SETTLED_S: Final = 2.0  # after the start, until the members have checked their files


def quiet(context: Context) -> Figures:
    """The CPU time and the sleeps of three members for each put. The puts go to the members in turn."""
    with servers.running(context.product, 3, context.parent) as cluster:
        return asyncio.run(_cost(context, cluster))


async def _cost(context: Context, cluster: servers.Cluster) -> Figures:
    puts = (messages.put(b"%b%d" % (PREFIX, number), VALUE) for number in itertools.count())
    endpoints, creates = cluster.endpoints, [[messages.watch_create(PREFIX, END)] for _ in cluster.nodes]
    async with load.watching(endpoints, creates), load.connected(endpoints, len(endpoints)) as channels:
        settling = load.lasting(context.warmup if context.quick else SETTLED_S)
        await load.latencies_s(channels, messages.KV_PUT, puts, settling, PUTS_PER_S)
        before = _used(cluster)
        count = len(await load.latencies_s(channels, messages.KV_PUT, puts, load.lasting(context.seconds), PUTS_PER_S))
        cpu_s, sleeps = (after - first for after, first in zip(_used(cluster), before, strict=True))
    return {"put_cpu_ms": cpu_s / count * 1e3, "put_sleeps": sleeps / count}


def _used(cluster: servers.Cluster) -> tuple[float, int]:
    return cluster.usage().cpu_seconds, sum(processes.sleeps(node.mark) for node in cluster.nodes)


QUIET_CASES: Final = (
    Case(
        "quiet",
        "three nodes with a watcher each, 20 puts of 3 KB a second",
        quiet,
        (Goal("put_cpu_ms", at_most=0.9), Goal("put_sleeps")),
    ),
)
