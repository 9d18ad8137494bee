"""The cases with long lists, which Kubernetes requests."""

import statistics
import time
from collections.abc import Mapping
from typing import Final

from bench.cases.basic import BIG_QUOTA, Case, Context, Figures, Goal
from bench.generator import engine, messages
from harness.nodes import servers
from quorate.testing.ports import HOST

KEYS: Final = 20_000
KEYS_QUICK: Final = 200
VALUE_BYTES: Final = 3_000
PUTS_PER_TXN: Final = 16  # a request larger than the initial window of a connection would wait for ever
TXNS_IN_FLIGHT: Final = 4
PREFIX: Final = b"registry/"
END: Final = b"registry0"
REPEATS: Final = 5  # the first answer may be slower than the rest


def lists(context: Context) -> Figures:
    """The time in which one client gets all keys, and all keys with their values."""
    cluster = context.kept.get("lists")
    if cluster is None:
        cluster = servers.cluster(context.product, 1, context.parent, BIG_QUOTA)
        context.kept["lists"] = context.stack.enter_context(cluster)
        cluster.start()
        _fill(cluster.nodes[0], KEYS_QUICK if context.quick else KEYS)
    node = cluster.nodes[0]
    questions: Mapping[str, bytes] = {
        "keys_only_ms": messages.range_(PREFIX, END, keys_only=True),
        "whole_ms": messages.range_(PREFIX, END),
    }
    return {figure: _median_ms(node, question) for figure, question in questions.items()}


def _fill(node: servers.Node, keys: int) -> None:
    value = bytes(range(250)) * (VALUE_BYTES // 250)
    txns = (
        messages.txn_puts([(b"%b%023d" % (PREFIX, n), value) for n in range(first, min(first + PUTS_PER_TXN, keys))])
        for first in range(0, keys, PUTS_PER_TXN)
    )
    for _ in engine.pipeline(HOST, node.client_port, messages.KV_TXN, txns, TXNS_IN_FLIGHT):
        pass


def _median_ms(node: servers.Node, question: bytes) -> float:
    times = []
    for _ in range(REPEATS):
        began = time.perf_counter()
        engine.download(HOST, node.client_port, messages.KV_RANGE, question)
        times.append(time.perf_counter() - began)
    return statistics.median(times) * 1e3


LIST_CASES: Final = (
    Case(
        "lists",
        "20,000 keys of 3 KB: keys only, and the whole list",
        lists,
        (Goal("keys_only_ms", at_most=0.5), Goal("whole_ms", at_most=1.0)),
    ),
)
