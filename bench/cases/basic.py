"""The parts of every case: its goals, the server under test, and ways to fill and load it.

A measurement returns named figures. Throughputs are per second, times in milliseconds, memory in MiB.
"""

import os
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from harness.callers import blocking, messages
from harness.deadlines import wait_until
from harness.nodes import servers

Figures = Mapping[str, float]

LIST_PREFIX: Final = b"list/"
PUTS_PER_TXN: Final = 100
TXN_BYTES: Final = 60_000
TXNS_IN_FLIGHT: Final = 8
BIG_QUOTA: Final = ("--quota-backend-bytes", str(8 * 2**30))
MIB: Final = 2**20
FILL_VALUE_BYTES: Final = 8 * 1024
CALL_S_MAX: Final = 600.0
PUT_RATE: Final = 500  # puts a second; their latency shows the effect of the other load
IDLE_CPU_SHARE: Final = 0.08  # of one core
POLITE: Final = 10  # niceness of a client that would run on another machine


@dataclass(frozen=True, slots=True)
class Goal:
    """One row of the table: a figure and its bound, if it has one.

    The bound applies to the ratio candidate / baseline; with `own` it applies to the candidate's figure.
    """

    figure: str
    at_least: float | None = None
    at_most: float | None = None
    own: bool = False

    def met(self, value: float) -> bool:
        """Whether a value (ratio or figure) is within the bound."""
        return (self.at_least is None or value >= self.at_least) and (self.at_most is None or value <= self.at_most)

    def __str__(self) -> str:
        bounds = (("≥", self.at_least), ("≤", self.at_most))
        return ", ".join(f"{sign} {bound:g}" for sign, bound in bounds if bound is not None)


@dataclass(slots=True)
class Context:
    """One server under test, the duration, and state that is kept between rounds."""

    product: servers.Product
    parent: Path
    seconds: float
    warmup: float
    quick: bool
    megabytes: int = 1024  # of data in the case backup-restore
    kept: dict[str, servers.Cluster] = field(default_factory=dict)
    stack: ExitStack = field(default_factory=ExitStack)


@dataclass(frozen=True, slots=True)
class Case:
    """A workload and its goals."""

    name: str
    title: str
    measure: Callable[[Context], Figures]
    goals: tuple[Goal, ...]


def generator(context: Context, node: servers.Node, workload: str, *options: str) -> list[str]:
    """The arguments of Python that run the load generator against a node for one measurement."""
    times = ("--seconds", str(context.seconds), "--warmup", str(context.warmup))
    return ["-m", "bench.load", workload, "--endpoints", node.endpoint, *times, *options]


def list_key(number: int) -> bytes:
    """A 32-byte key under the prefix that the list cases read."""
    return b"%b%0*d" % (LIST_PREFIX, 32 - len(LIST_PREFIX), number)


def put_all(node: servers.Node, keys: Sequence[bytes], value: bytes) -> None:
    """Put keys, many in each transaction."""
    put_bytes = max(map(len, keys), default=1) + len(value)
    step = max(1, min(PUTS_PER_TXN, TXN_BYTES // put_bytes))
    txns = (messages.txn_puts(keys[first : first + step], value) for first in range(0, len(keys), step))
    for _ in blocking.pipeline(node.endpoint, messages.KV_TXN, txns, TXNS_IN_FLIGHT):
        pass


def preload(node: servers.Node, keys: int, value: bytes = bytes(range(256))) -> None:
    """Put so many keys under the prefix of the list cases."""
    put_all(node, [list_key(number) for number in range(keys)], value)


def fill(node: servers.Node, megabytes: int) -> None:
    """Put this much data that does not compress."""
    keys = [b"filled/%08d" % number for number in range(megabytes * MIB // FILL_VALUE_BYTES)]
    put_all(node, keys, os.urandom(FILL_VALUE_BYTES))


def wait_until_idle(cluster: servers.Cluster) -> None:
    """Wait for the end of work in the background, such as the checks after a start, which would spoil an idle p99."""

    def is_idle() -> bool:
        before = cluster.usage().cpu_seconds
        time.sleep(1.0)
        return cluster.usage().cpu_seconds - before < IDLE_CPU_SHARE

    wait_until(is_idle, "the server does not become idle", CALL_S_MAX)
