"""The case with very many watchers, each on a key of its own."""

import json
from typing import Final

from bench.cases.basic import Case, Context, Figures, Goal, generator, put_all
from bench.generator import messages, unary
from bench.generator.streams import Streams
from harness.nodes import servers
from quorate.testing.ports import HOST

WATCHERS: Final = 100_000
WATCHERS_QUICK: Final = 2_000
CONNECTIONS: Final = 100


def many_watchers(context: Context) -> Figures:
    """Puts of watched keys with and without the watchers, and the memory of the watchers. All keys exist before."""
    keys = unary.keys(unary.PREFIX, WATCHERS_QUICK if context.quick else WATCHERS)
    with servers.running(context.product, 1, context.parent) as cluster:
        (node,) = cluster.nodes
        put_all(node, keys, unary.VALUE)
        puts = generator(context, node, "put", "--space", str(len(keys)))
        without = servers.load(puts)["throughput"]
        before = cluster.usage().rss_bytes
        with Streams([(HOST, node.client_port)], messages.WATCH, CONNECTIONS) as streams:
            streams.watch(keys)
            weight = cluster.usage().rss_bytes - before
            with servers.load_beside(puts) as load:
                while load.poll() is None:
                    for stream in streams.readable():
                        stream.receive()
                watched = json.loads(load.communicate()[0])["throughput"]
    return {"kept": watched / without, "throughput": watched, "watcher_bytes": max(weight, 0) / len(keys)}


WATCHER_CASES: Final = (
    Case(
        "watch-many",
        "100,000 watchers on distinct keys: puts of these keys, with them / without them",
        many_watchers,
        (Goal("kept", at_least=0.85, own=True), Goal("watcher_bytes", at_most=1_000, own=True)),
    ),
)
