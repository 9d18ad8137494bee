"""The cases without load: the start and the memory of an empty and a full node, and the duration of one command."""

import statistics
import subprocess
import sys
import time
from http import HTTPStatus
from typing import Final

from bench.cases.basic import BIG_QUOTA, LIST_PREFIX, MIB, Case, Context, Figures, Goal, generator, list_key, preload
from harness.callers import messages
from harness.deadlines import wait_until
from harness.nodes import servers
from harness.nodes.cluster import page

SETTLED_S: Final = 3.0  # after the start, until garbage has been collected
COMMANDS: Final = 7
KEYS: Final = 1_000_000
KEYS_QUICK: Final = 20_000


def empty_node(context: Context) -> Figures:
    """The private memory of an empty node."""
    with servers.running(context.product, 1, context.parent) as cluster:
        cluster.stop()  # the first start of a version may have compiled its modules
        cluster.start()
        time.sleep(SETTLED_S)
        used = cluster.usage()
    return {"private_mib": used.private_bytes / MIB, "pss_mib": used.pss_bytes / MIB}


def probed_node(context: Context) -> Figures:
    """The CPU time until a restarted node is ready, and its memory once it was probed and scraped."""
    with servers.running(context.product, 1, context.parent) as cluster:
        (node,) = cluster.nodes
        cluster.stop()  # as above
        node.start()
        wait_until(lambda: page(node, "/readyz")[0] == HTTPStatus.OK, "the node is ready")
        cpu_s = node.usage().cpu_seconds
        for path in ("/livez", "/health", "/metrics"):
            page(node, path)
        time.sleep(SETTLED_S)
        return {"cpu_s": cpu_s, "pss_mib": node.usage().pss_bytes / MIB}


def big_data(context: Context) -> Figures:
    """Restart a node that holds many keys; measure the first answer, a list, and the memory."""
    loaded: dict[str, float] = {}
    cluster = context.kept.get("big")
    if cluster is None:
        cluster = servers.cluster(context.product, 1, context.parent, BIG_QUOTA)
        context.kept["big"] = context.stack.enter_context(cluster)
        cluster.start()
        began = time.perf_counter()
        preload(cluster.nodes[0], KEYS_QUICK if context.quick else KEYS)
        loaded = {
            "load_s": time.perf_counter() - began,
            "loaded_rss_mib": cluster.usage().rss_bytes / MIB,
        }
        cluster.stop()
    node = cluster.nodes[0]
    began = time.perf_counter()
    node.start()
    node.wait_answer(messages.KV_RANGE, messages.range_(list_key(0)))
    first_answer = time.perf_counter() - began
    figures = servers.load(generator(context, node, "list", "--prefix", LIST_PREFIX.decode(), "--connections", "1"))
    used = cluster.usage()
    cluster.stop()
    return {
        "p50_ms": figures["p50_ms"],
        "p99_ms": figures["p99_ms"],
        "first_answer_ms": first_answer * 1e3,
        "rss_mib": used.rss_bytes / MIB,
        "pss_mib": used.pss_bytes / MIB,
        **loaded,
    }


def command(context: Context) -> Figures:
    """`quoratectl put` as a whole process, against either server."""
    with servers.running(context.product, 1, context.parent) as cluster:
        put = [sys.executable, "-m", "quorate.ctl.start", "--endpoints", cluster.nodes[0].endpoint, "put", "k", "v"]
        times = []
        for _ in range(COMMANDS):
            began = time.perf_counter()
            subprocess.run(put, check=True, capture_output=True)
            times.append(time.perf_counter() - began)
    return {"took_s": statistics.median(times)}


FOOTPRINT_CASES: Final = (
    Case("empty", "an empty node: private memory", empty_node, (Goal("private_mib", at_most=80, own=True),)),
    Case(
        "probed",
        "an empty node: start until the first good probe, and idle after a scrape",
        probed_node,
        (Goal("cpu_s", at_most=1.2, own=True), Goal("pss_mib", at_most=95, own=True)),
    ),
    Case(
        "million-keys",
        "1,000,000 keys of 32 bytes, 256-byte values: `limit=100` list of them all",
        big_data,
        (
            Goal("p50_ms", at_most=0.02),
            Goal("rss_mib", at_most=0.4),
            Goal("loaded_rss_mib", at_most=0.4),
            Goal("first_answer_ms", at_most=0.6),
        ),
    ),
    Case("command", "`quoratectl put`, the whole process", command, (Goal("took_s", at_most=0.12, own=True),)),
)
