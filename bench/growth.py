"""`python -m bench.growth`: one node with a million small keys and with ten million, and puts beside each long task."""

import argparse
import asyncio
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from itertools import repeat
from multiprocessing import get_context
from pathlib import Path
from typing import Final
from urllib.request import ProxyHandler, build_opener

from bench import load
from bench.cases.basic import (
    BIG_QUOTA,
    CALL_S_MAX,
    LIST_PREFIX,
    MIB,
    POLITE,
    PUT_RATE,
    list_key,
    preload,
    wait_until_idle,
)
from harness.callers import blocking, messages
from harness.nodes import servers
from quorate.proto import rpc_pb2

VALUE: Final = bytes(range(16))
REWRITTEN_SHARE: Final = 10  # one key of so many gets a second version, which the compaction deletes
IDLE_S: Final = 10.0
CONNECTIONS: Final = 20
LISTS: Final = 200
CLICKS: Final = (  # the console's requests for a person who opens folders, searches, and looks at the cluster
    "tree",
    "tree?prefix=list/",
    "search?q=99999",
    "search?q=absent&in=values",
    f"history/{list_key(1).decode()}",
    "status",
    "usage",
    "usage?prefix=list/",
    "hot",
)


def timed(work: Callable[[], object]) -> float:
    """The duration in seconds."""
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


def beside_puts(node: servers.Node, work: Callable[[], object]) -> tuple[float, float]:
    """The seconds that the work takes, and the p99 in milliseconds of puts at a fixed rate meanwhile."""

    async def both() -> tuple[float, float]:
        puts = repeat(messages.put(b"beside", VALUE))
        async with load.connected([node.endpoint], CONNECTIONS) as channels:
            working = asyncio.create_task(asyncio.to_thread(timed, work))
            took_s = await load.latencies_s(channels, messages.KV_PUT, puts, lambda: not working.done(), PUT_RATE)
        return working.result(), load.percentile_ms(took_s, 0.99)

    return asyncio.run(both())


def click(node: servers.Node, paths: tuple[str, ...] = CLICKS) -> None:
    """Send requests of the console, without a pause."""
    for path in paths:
        with build_opener(ProxyHandler({})).open(f"http://{node.endpoint}/v1/{path}", timeout=CALL_S_MAX) as answer:
            answer.read()


def measure(keys: int, parent: Path) -> dict[str, float]:
    """All figures of one size, by the title of their row."""
    downloader = ProcessPoolExecutor(1, get_context("spawn"))
    downloader.submit(os.nice, POLITE)
    with downloader, servers.running(servers.quorate(), 1, parent, BIG_QUOTA) as cluster:
        (node,) = cluster.nodes
        download = partial(blocking.download, node.endpoint, messages.SNAPSHOT, b"", CALL_S_MAX)

        def call(path: str, message: bytes) -> bytes:
            return blocking.call(node.endpoint, path, message, CALL_S_MAX)

        def start() -> None:
            node.start()
            node.wait_ready(CALL_S_MAX)

        figures = {"load, s": timed(lambda: preload(node, keys, VALUE))}
        figures["private memory, MiB"] = cluster.usage().private_bytes / MIB
        page = messages.range_(LIST_PREFIX, b"list0", limit=100)
        figures["list of 100, ms"] = timed(lambda: [call(messages.KV_RANGE, page) for _ in range(LISTS)]) / LISTS * 1e3
        preload(node, keys // REWRITTEN_SHARE, VALUE)
        compact = rpc_pb2.CompactionRequest(revision=node.status()["revision"], physical=True).SerializeToString()
        click(node, ("status",))  # the first request loads the web framework
        wait_until_idle(cluster)
        puts = {"nothing": beside_puts(node, lambda: time.sleep(IDLE_S))[1]}
        puts["the console"] = beside_puts(node, lambda: click(node))[1]
        for name, work in (
            ("compaction", lambda: call(messages.KV_COMPACT, compact)),
            ("defragmentation", lambda: call(messages.DEFRAGMENT, b"")),
            ("backup", lambda: downloader.submit(download).result()),
        ):
            figures[f"{name}, s"], puts[name] = beside_puts(node, work)
        node.stop()
        figures["restart, s"] = timed(start)
        puts["the checks after a start"] = beside_puts(node, lambda: time.sleep(IDLE_S))[1]
    return figures | {f"put p99 beside {name}, ms": p99_ms for name, p99_ms in puts.items()}


def main() -> None:
    """Print a table with a column for each size."""
    parser = argparse.ArgumentParser(prog="bench.growth", description=__doc__)
    parser.add_argument("--keys", type=int, nargs="+", default=[1_000_000, 10_000_000])
    parser.add_argument("--directory", type=Path, default=servers.ROOT / "build" / "bench", help="where the data goes")
    options = parser.parse_args()
    options.directory.mkdir(parents=True, exist_ok=True)
    print(servers.machine(), file=sys.stderr)
    columns = [measure(keys, options.directory) for keys in options.keys]
    print("| figure |", *(f"{keys:,} keys |" for keys in options.keys), "ratio |")
    print("|---|" + "---:|" * (len(columns) + 1))
    for name, first in columns[0].items():
        ratio = f"{columns[-1][name] / first:.1f}" if first else ""
        print(f"| {name} |", *(f"{column[name]:,.1f} |" for column in columns), f"{ratio} |")


if __name__ == "__main__":
    main()
