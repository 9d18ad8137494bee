"""`python -m bench.load`: puts or reads against running servers; prints its figures as one line of JSON.

It serves the cases that etcd's program `benchmark` cannot: a fixed duration, chosen keys, a fixed rate. It is a process
of its own, so that nothing else shares its interpreter. A failed call ends it with status 1.
"""

import argparse
import asyncio
import itertools
import json
import math
import random
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from typing import Final

import uvloop

from harness.callers import blocking, messages
from quorate.client.endpoints import ChannelOptions
from quorate.client.transport.channel import Call, Channel, connect

VALUE: Final = random.Random(1).randbytes(256)
KEY_POOL: Final = 100_000
PREFIX: Final = "bench/"
ONE_KEY: Final = b"bench-one-key"  # the key that `range` reads
CREATES_IN_FLIGHT: Final = 100
PATIENT: Final = ChannelOptions(dial_timeout_s=10.0, keepalive_time_s=30.0, keepalive_timeout_s=30.0)


@asynccontextmanager
async def connected(endpoints: Sequence[str], count: int) -> AsyncIterator[list[Channel]]:
    """So many connections, to the endpoints in turn."""
    channels = []
    try:
        for endpoint in itertools.islice(itertools.cycle(endpoints), count):
            channels.append(await connect(endpoint, endpoint, None, None, PATIENT))
        yield channels
    finally:
        for channel in channels:
            channel.close()


async def latencies_s(
    channels: list[Channel], path: str, requests: Iterator[bytes], goes_on: Callable[[], bool], rate: float = 0.0
) -> list[float]:
    """Send one call at a time on each connection. Returns the sorted latencies.

    With a rate, a latency counts from the time at which its call was due, also if no connection was idle then.
    """
    took_s = []
    due = itertools.count(time.perf_counter(), 1 / rate) if rate else iter(time.perf_counter, None)

    async def send(channel: Channel) -> None:
        while True:
            began = next(due)
            if (early_s := began - time.perf_counter()) > 0:
                await asyncio.sleep(early_s)
            if not goes_on():
                return
            began = min(began, time.perf_counter())  # timers are rounded to milliseconds
            call = await channel.call(path, ())
            call.send(next(requests), ends=True)
            await call.answer()
            took_s.append(time.perf_counter() - began)

    await asyncio.gather(*map(send, channels))
    return sorted(took_s)


def lasting(seconds: float) -> Callable[[], bool]:
    """A condition that holds for so long."""
    end = time.monotonic() + seconds
    return lambda: time.monotonic() < end


def percentile_ms(ordered_s: list[float], share: float) -> float:
    """A percentile of sorted latencies; 0 if there are none."""
    return ordered_s[max(0, math.ceil(len(ordered_s) * share) - 1)] * 1e3 if ordered_s else 0.0


@asynccontextmanager
async def watching(endpoints: Sequence[str], creates: list[list[bytes]]) -> AsyncIterator[None]:
    """Keep one stream with these watchers on each of so many connections, and discard their events."""

    async def create(channel: Channel, requests: list[bytes]) -> Call:
        call = await channel.call(messages.WATCH, ())
        for first in range(0, len(requests), CREATES_IN_FLIGHT):
            for request in (batch := requests[first : first + CREATES_IN_FLIGHT]):
                call.send(request)
            for _ in batch:
                await call.receive()
        return call

    async def discard(call: Call) -> None:
        while await call.receive() is not None:
            pass

    async with connected(endpoints, len(creates)) as channels, asyncio.TaskGroup() as group:
        readers = [group.create_task(discard(call)) for call in await asyncio.gather(*map(create, channels, creates))]
        yield
        for reader in readers:
            reader.cancel()


def keys(prefix: str, count: int) -> list[bytes]:
    """The first keys of 32 bytes under a prefix."""
    return [f"{prefix}{number:0{32 - len(prefix)}d}".encode() for number in range(count)]


def workload(options: argparse.Namespace) -> tuple[str, Iterator[bytes]]:
    """The method and its endless requests."""
    if options.workload == "put":
        drawn = random.Random(1).choices(keys(options.prefix, options.space), k=KEY_POOL)
        return messages.KV_PUT, (messages.put(key, VALUE) for key in itertools.cycle(drawn))
    blocking.call(options.endpoints[0], messages.KV_PUT, messages.put(ONE_KEY, VALUE))
    prefix = options.prefix.encode()
    page = messages.range_(prefix, prefix[:-1] + bytes([prefix[-1] + 1]), limit=100)
    return messages.KV_RANGE, itertools.repeat(page if options.workload == "list" else messages.range_(ONE_KEY))


async def measure(options: argparse.Namespace) -> dict[str, float]:
    """The figures of a run after its warm-up."""
    path, requests = workload(options)
    async with connected(options.endpoints, options.connections) as channels:
        await latencies_s(channels, path, requests, lasting(options.warmup), options.rate)
        took_s = await latencies_s(channels, path, requests, lasting(options.seconds), options.rate)
    shares = {"p50_ms": 0.5, "p99_ms": 0.99, "max_ms": 1.0}
    figures = {name: percentile_ms(took_s, share) for name, share in shares.items()}
    return {"throughput": len(took_s) / options.seconds, **figures}


def parser() -> argparse.ArgumentParser:
    """The options of this program."""
    parser = argparse.ArgumentParser(prog="bench.load", description=__doc__)
    parser.add_argument("workload", choices=("put", "range", "list"))
    parser.add_argument("--endpoints", nargs="+", required=True, help="host:port; connections are dealt out")
    parser.add_argument("--connections", type=int, default=100)
    parser.add_argument("--seconds", type=float, default=5.0)
    parser.add_argument("--warmup", type=float, default=1.0)
    parser.add_argument("--rate", type=float, default=0.0, help="calls a second, independent of the answers")
    parser.add_argument("--space", type=int, default=KEY_POOL, help="how many keys the puts are drawn from")
    parser.add_argument("--prefix", default=PREFIX)
    return parser


if __name__ == "__main__":
    try:
        print(json.dumps(uvloop.run(measure(parser().parse_args()))))
    except blocking.FAILURES as error:
        raise SystemExit(f"the load failed: {error}") from None
