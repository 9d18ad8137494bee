"""The case with very many watchers, each on a key of its own."""

import asyncio
from typing import Final

from bench import load
from bench.cases.basic import Case, Context, Figures, Goal, generator, put_all
from harness.callers import messages
from harness.nodes import servers

WATCHERS: Final = 100_000
WATCHERS_QUICK: Final = 2_000
CONNECTIONS: Final = 100


def many_watchers(context: Context) -> Figures:
    """Puts of watched keys with and without the watchers, and the memory of the watchers. All keys exist before."""
    keys = load.keys(load.PREFIX, WATCHERS_QUICK if context.quick else WATCHERS)
    with servers.running(context.product, 1, context.parent) as cluster:
        (node,) = cluster.nodes
        put_all(node, keys, load.VALUE)
        puts = generator(context, node, "put", "--space", str(len(keys)))
        without = servers.load(puts)["throughput"]
        before = cluster.usage().rss_bytes
        weight, watched = asyncio.run(_beside_watchers(node, keys, puts))
    return {"kept": watched / without, "throughput": watched, "watcher_bytes": max(weight - before, 0) / len(keys)}


async def _beside_watchers(node: servers.Node, keys: list[bytes], puts: list[str]) -> tuple[int, float]:
    """The memory of the node with its watchers, and then the throughput."""
    creates = [[messages.watch_create(key) for key in keys[first::CONNECTIONS]] for first in range(CONNECTIONS)]
    async with load.watching([node.endpoint], creates):
        return node.usage().rss_bytes, (await asyncio.to_thread(servers.load, puts))["throughput"]


WATCHER_CASES: Final = (
    Case(
        "watch-many",
        "100,000 watchers on distinct keys: puts of these keys, with them / without them",
        many_watchers,
        (Goal("kept", at_least=0.85, own=True), Goal("watcher_bytes", at_most=1_000, own=True)),
    ),
)
