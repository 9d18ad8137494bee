"""`python -m bench.generator.unary`: one unary workload against running servers; prints its result as one line of JSON.

It is a process of its own, so that nothing else shares its interpreter.
"""

import argparse
import itertools
import json
import random
import sys
from array import array
from collections.abc import Callable
from typing import Final

from bench.generator import engine, http2, messages

VALUE: Final = random.Random(1).randbytes(256)
KEY_POOL: Final = 100_000
PREFIX: Final = "bench/"
ONE_KEY: Final = b"bench-one-key"  # the key that `range` reads


def keys(prefix: str, count: int) -> list[bytes]:
    """The first keys of 32 bytes under a prefix."""
    return [f"{prefix}{number:0{32 - len(prefix)}d}".encode() for number in range(count)]


def bodies(options: argparse.Namespace) -> tuple[str, Callable[[], bytes]]:
    """The method and the endless request bodies of a workload."""
    if options.workload == "put":
        pool = keys(options.prefix, options.space)
        drawn = itertools.cycle(random.Random(1).choices(pool, k=KEY_POOL))
        before, after = http2.grpc_message(messages.put(pool[0], VALUE)).split(pool[0])
        return messages.KV_PUT, lambda: b"".join((before, next(drawn), after))
    prefix = options.prefix.encode()
    page = messages.range_(prefix, prefix[:-1] + bytes([prefix[-1] + 1]), limit=100)
    constant = http2.grpc_message(page if options.workload == "list" else messages.range_(ONE_KEY))
    return messages.KV_RANGE, lambda: constant


def run(options: argparse.Namespace) -> engine.Outcome:
    """Connect, run the load, and disconnect."""
    path, body = bodies(options)
    if options.workload != "put":
        host, port = options.endpoints[0]
        engine.call(host, port, messages.KV_PUT, messages.put(ONE_KEY, VALUE))
    endpoints = itertools.islice(itertools.cycle(options.endpoints), options.connections)
    channels = [engine.connect(host, port, http2.Connection(path, f"{host}:{port}")) for host, port in endpoints]
    with engine.Engine(channels, body) as driver:
        if options.rate:
            return driver.open_loop(options.rate, options.seconds, options.warmup)
        return driver.closed_loop(options.seconds, options.warmup)


def percentile(ordered: "array[int]", share: float) -> float:
    """A percentile in milliseconds of a sorted array of nanoseconds; 0 if it is empty."""
    return ordered[min(len(ordered) - 1, int(len(ordered) * share))] / 1e6 if ordered else 0.0


def summary(outcome: engine.Outcome) -> dict[str, object]:
    """The figures of a run, times in milliseconds."""
    ordered = array("q", sorted(outcome.latencies))
    return {
        "throughput": round(len(ordered) / outcome.seconds, 1),
        "p50_ms": percentile(ordered, 0.50),
        "p99_ms": percentile(ordered, 0.99),
        "max_ms": percentile(ordered, 1.0),
        "errors": outcome.errors,
        "first_error": outcome.first_error,
    }


def endpoint(text: str) -> tuple[str, int]:
    """host:port."""
    host, _, port = text.rpartition(":")
    return host, int(port)


def parser() -> argparse.ArgumentParser:
    """The options of this program."""
    parser = argparse.ArgumentParser(prog="bench.generator.unary", description=__doc__)
    parser.add_argument("workload", choices=("put", "range", "list"))
    parser.add_argument("--endpoints", type=endpoint, nargs="+", required=True, help="connections are dealt out")
    parser.add_argument("--connections", type=int, default=100)
    parser.add_argument("--seconds", type=float, default=5.0)
    parser.add_argument("--warmup", type=float, default=1.0)
    parser.add_argument("--rate", type=float, default=0.0, help="open loop: calls a second")
    parser.add_argument("--space", type=int, default=KEY_POOL, help="how many keys the puts are drawn from")
    parser.add_argument("--prefix", default=PREFIX)
    return parser


def main() -> int:
    """Run the load and print the result; exit 1 if a call failed or the server disconnected."""
    options = parser().parse_args()
    try:
        outcome = run(options)
    except (http2.ProtocolError, OSError) as error:
        print(json.dumps({"error": str(error)}))
        return 1
    print(json.dumps(summary(outcome)), flush=True)
    return 1 if outcome.errors else 0


if __name__ == "__main__":
    sys.exit(main())
