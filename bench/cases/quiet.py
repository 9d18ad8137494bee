"""The cost of an ordinary day: a few puts a second, and a watcher at each member."""

import time
from collections.abc import Iterator
from itertools import cycle, islice
from typing import Final

from bench.cases.basic import Case, Context, Figures, Goal
from bench.generator import engine, messages
from bench.generator.streams import Streams
from harness.nodes import processes, servers
from quorate.testing.ports import HOST

PUTS_PER_S: Final = 20
VALUE: Final = bytes(range(250)) * 12
PREFIX: Final = b"quiet/"
END: Final = b"quiet0"
SETTLED_S: Final = 2.0  # after the start, until the members have checked their files


def quiet(context: Context) -> Figures:
    """The CPU time and the sleeps of three members for each put. The puts go to the members in turn."""
    with servers.running(context.product, 3, context.parent) as cluster:
        endpoints = [(HOST, node.client_port) for node in cluster.nodes]
        with Streams(endpoints, messages.WATCH, len(endpoints)) as watchers:
            for watcher in watchers.all:
                watcher.send([messages.watch_create(PREFIX, END)])
            puts = _puts(endpoints, watchers)
            _take(puts, context.warmup if context.quick else SETTLED_S)
            before = _used(cluster)
            count = _take(puts, context.seconds)
            cpu_s, sleeps = (after - first for after, first in zip(_used(cluster), before, strict=True))
    return {"put_cpu_ms": cpu_s / count * 1e3, "put_sleeps": sleeps / count}


def _puts(endpoints: list[tuple[str, int]], watchers: Streams) -> Iterator[None]:
    """Put at a steady rate, on one connection for each member, and read the events between the puts."""
    answers = [_answers(endpoint, b"%b%d/" % (PREFIX, number)) for number, endpoint in enumerate(endpoints)]
    for answer in cycle(answers):
        due = time.monotonic() + 1 / PUTS_PER_S
        next(answer)
        while (left_s := due - time.monotonic()) > 0:
            for watcher in watchers.readable(left_s):
                watcher.receive()
        yield


def _answers(endpoint: tuple[str, int], prefix: bytes) -> Iterator[bytes]:
    requests = (messages.put(b"%b%d" % (prefix, number), VALUE) for number in range(engine.NEVER))
    return engine.pipeline(*endpoint, messages.KV_PUT, requests, 1)


def _take(puts: Iterator[None], seconds: float) -> int:
    return len(list(islice(puts, max(1, int(seconds * PUTS_PER_S)))))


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
