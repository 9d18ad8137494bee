"""The cases with TLS: its cost for a call, and the number of new connections a second that a node accepts."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

from bench.cases.basic import Case, Context, Figures, Goal
from harness.nodes import servers
from harness.tls import certificates
from harness.tls.certificates import Files
from quorate.testing.ports import HOST


@contextmanager
def _encrypted(context: Context) -> Iterator[tuple[servers.Cluster, Files]]:
    """One node that requires client certificates, and the files of one client."""
    with servers.cluster(context.product, 1, context.parent) as cluster:
        node = cluster.nodes[0]
        flags, files = certificates.make(cluster.directory / "certificates", (HOST,))
        plain, encrypted = f"http://{node.endpoint}", f"https://{node.endpoint}"
        node.flags = (*(encrypted if word == plain else word for word in node.flags), *flags)
        node.context = files.context()
        cluster.start()
        yield cluster, files


def encrypted(context: Context, workload: str) -> Figures:
    """A workload over connections with certificates on both sides."""
    with _encrypted(context) as (cluster, files):
        times = ("--seconds", str(context.seconds), "--warmup", str(context.warmup))
        endpoint = ("--endpoints", cluster.nodes[0].endpoint)
        return servers.load(["-m", "bench.generator.unary", workload, *endpoint, *times, *files.arguments()])


def handshakes(context: Context) -> Figures:
    """A new connection for each put, certificates on both sides."""
    with _encrypted(context) as (cluster, files):
        times = ("--seconds", str(context.seconds), "--warmup", str(context.warmup))
        endpoint = ("--endpoint", cluster.nodes[0].endpoint)
        return servers.load(["-m", "bench.generator.handshakes", *endpoint, *times, *files.arguments()])


TLS_CASES: Final = (
    Case(
        "tls-put-1",
        "mutual TLS, one node, 100 connections: put",
        partial(encrypted, workload="put"),
        (Goal("throughput", at_least=1.0),),
    ),
    Case(
        "tls-range-1",
        "mutual TLS, one node, 100 connections: linearizable range of one key",
        partial(encrypted, workload="range"),
        (Goal("throughput", at_least=1.2),),
    ),
    Case(
        "handshakes",
        "mutual TLS, one node, 16 clients with a new connection for each put",
        handshakes,
        (Goal("throughput", at_least=0.7),),
    ),
)
