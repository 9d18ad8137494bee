"""The cases without load: the start and the memory of an empty node, and the duration of one command."""

import statistics
import subprocess
import sys
import time
from http import HTTPStatus
from typing import Final

from bench.cases.basic import MIB, Case, Context, Figures, Goal
from harness.deadlines import wait_until
from harness.nodes import servers
from harness.nodes.cluster import page

SETTLED_S: Final = 3.0  # after the start, until garbage has been collected
COMMANDS: Final = 7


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


def command(context: Context) -> Figures:
    """`quoratectl put` as a whole process, against either server."""
    with servers.running(context.product, 1, context.parent) as cluster:
        put = [
            sys.executable,
            "-m",
            "quorate.ctl.start",
            "--endpoints",
            cluster.nodes[0].endpoint,
            "put",
            "k",
            "v",
        ]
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
    Case("command", "`quoratectl put`, the whole process", command, (Goal("took_s", at_most=0.12, own=True),)),
)
