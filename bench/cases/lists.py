"""The cases with long lists, which Kubernetes requests."""

import statistics
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Final

from bench.cases.basic import BIG_QUOTA, MIB, Case, Context, Figures, Goal, put_all
from harness.callers import blocking, messages
from harness.nodes import processes, servers

KEYS: Final = 20_000
KEYS_QUICK: Final = 200
VALUE_BYTES: Final = 3_000
PREFIX: Final = b"registry/"
END: Final = b"registry0"
REPEATS: Final = 5  # the first answer may be slower than the rest
LONG_KEYS: Final = 66_000  # 200 MB
LONG_LISTS: Final = 4
SAMPLE_S: Final = 0.05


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


def long_lists(context: Context) -> Figures:
    """The growth of the anonymous memory, and the CPU time, while several clients get a long list at once."""
    with servers.cluster(context.product, 1, context.parent, BIG_QUOTA) as cluster:
        cluster.start()
        (node,) = cluster.nodes
        _fill(node, KEYS_QUICK if context.quick else LONG_KEYS)
        cluster.stop()  # memory that the puts have left free would hide the growth
        cluster.start()
        time.sleep(context.warmup)
        before = node.usage()
        peak_bytes = idle_bytes = processes.anonymous_bytes(node.mark)
        with ThreadPoolExecutor(LONG_LISTS) as clients:
            call = (node.endpoint, messages.KV_RANGE, messages.range_(PREFIX, END))
            downloads = [clients.submit(blocking.download, *call) for _ in range(LONG_LISTS)]
            while wait(downloads, SAMPLE_S).not_done:
                peak_bytes = max(peak_bytes, processes.anonymous_bytes(node.mark))
        (_size,) = {download.result() for download in downloads}
        return {"growth_mib": (peak_bytes - idle_bytes) / MIB, "cpu_s": node.usage().cpu_seconds - before.cpu_seconds}


def _fill(node: servers.Node, keys: int) -> None:
    value = bytes(range(250)) * (VALUE_BYTES // 250)
    put_all(node, [b"%b%023d" % (PREFIX, number) for number in range(keys)], value)


def _median_ms(node: servers.Node, question: bytes) -> float:
    times = []
    for _ in range(REPEATS):
        began = time.perf_counter()
        blocking.download(node.endpoint, messages.KV_RANGE, question)
        times.append(time.perf_counter() - began)
    return statistics.median(times) * 1e3


LIST_CASES: Final = (
    Case(
        "lists",
        "20,000 keys of 3 KB: keys only, and the whole list",
        lists,
        (Goal("keys_only_ms", at_most=0.5), Goal("whole_ms", at_most=1.0)),
    ),
    Case(
        "lists-long",
        "four lists of 200 MB at once",
        long_lists,
        (Goal("growth_mib", at_most=150, own=True), Goal("cpu_s")),
    ),
)
