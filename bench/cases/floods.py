"""The cases of a quiet client beside a flood. Most floods come from etcd's program `benchmark`."""

import json
import subprocess
import sys
import threading
import time
from base64 import b64encode
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from http.client import HTTPConnection
from itertools import cycle
from pathlib import Path
from statistics import quantiles
from typing import Final

import grpc

from bench.cases import go_client
from bench.cases.basic import BIG_QUOTA, LIST_PREFIX, POLITE, Case, Context, Figures, Goal, preload
from harness.callers import messages
from harness.nodes import servers
from quorate.proto import rpc_pb2

PAUSE_S: Final = 0.005  # of the quiet client after each call
TTL_S: Final = 2  # the shortest lease with the default election timeout
RENEW_S: Final = TTL_S / 3  # as the Go client does
CALL_S_MAX: Final = 60.0
CALLS_MIN: Final = 2  # for a percentile
VALUE_BYTES: Final = 500
JSON_CONNECTIONS: Final = 20
CALLS_MAX: Final = 10_000_000  # of the flood, which is ended long before


@dataclass(frozen=True, slots=True)
class Flood:
    """The command that floods an endpoint, and the number of keys that it finds."""

    command: Callable[[str], list[str]]
    keys: int = 0

    def __call__(self, context: Context) -> Figures:
        with servers.running(context.product, 3, context.parent, BIG_QUOTA) as cluster:
            node = cluster.leader()
            preload(node, self.keys, bytes(VALUE_BYTES))
            _answered(node)  # the first scrape loads code
            with grpc.insecure_channel(node.endpoint) as channel, _keeping_leases(channel) as lost:
                _latencies_s(channel, context.warmup)
                idle_s = _latencies_s(channel, context.seconds)
                with self._running(node):
                    _latencies_s(channel, context.warmup)
                    before, began = _answered(node), time.monotonic()
                    busy_s = _latencies_s(channel, context.seconds)
                    throughput = (_answered(node) - before - len(busy_s)) / (time.monotonic() - began)
        idle_ms, busy_ms = (quantiles(each, n=100, method="inclusive")[-1] * 1e3 for each in (idle_s, busy_s))
        return {
            "p99_ms": busy_ms,
            "p99_grew": busy_ms / idle_ms,
            "leases_lost": len(lost),
            "throughput": throughput,
        }

    @contextmanager
    def _running(self, node: servers.Node) -> Iterator[None]:
        command = ["nice", "-n", str(POLITE), *self.command(node.endpoint)]
        silent = subprocess.DEVNULL
        with subprocess.Popen(command, cwd=servers.ROOT, stdout=silent, stderr=silent, start_new_session=True) as flood:
            with suppress(OSError):  # a kernel with this file shares the processor by session, whatever the niceness
                Path(f"/proc/{flood.pid}/autogroup").write_text(str(POLITE))
            try:
                yield
                if flood.poll() is not None:
                    raise go_client.LoadFailedError(f"the flood ended early with {flood.returncode}")
            finally:
                flood.kill()


def _latencies_s(channel: grpc.Channel, seconds: float) -> list[float]:
    """Put and read a key in turn, one call at a time."""
    put = channel.unary_unary(messages.KV_PUT), messages.put(b"quiet", bytes(256))
    get = channel.unary_unary(messages.KV_RANGE), messages.range_(b"quiet")
    calls, end, took_s = cycle((put, get)), time.monotonic() + seconds, list[float]()
    while (began := time.monotonic()) < end or len(took_s) < CALLS_MIN:
        method, request = next(calls)
        method(request, timeout=CALL_S_MAX)
        took_s.append(time.monotonic() - began)
        time.sleep(PAUSE_S)
    return took_s


@contextmanager
def _keeping_leases(channel: grpc.Channel) -> Iterator[list[int]]:
    """Keep a lease alive during the block, and a new one after each loss. Yields the list of the lost ones."""
    lost: list[int] = []
    ended = threading.Event()

    def renewals(lease_id: int) -> Iterator[bytes]:
        while not ended.wait(RENEW_S):
            yield rpc_pb2.LeaseKeepAliveRequest(ID=lease_id).SerializeToString()

    def keep() -> None:
        while not ended.is_set():
            lease_id = len(lost) + 1
            grant = rpc_pb2.LeaseGrantRequest(TTL=TTL_S, ID=lease_id).SerializeToString()
            channel.unary_unary(messages.LEASE_GRANT)(grant, timeout=CALL_S_MAX)
            answers = channel.stream_stream(messages.LEASE_KEEP_ALIVE)(renewals(lease_id))
            if not all(rpc_pb2.LeaseKeepAliveResponse.FromString(answer).TTL for answer in answers):
                answers.cancel()
                lost.append(lease_id)

    with ThreadPoolExecutor(1) as pool:
        keeping = pool.submit(keep)
        try:
            yield lost
        finally:
            ended.set()
        keeping.result()


def _answered(node: servers.Node) -> float:
    name = (
        'grpc_server_handled_total{{grpc_code="OK",grpc_method="{}",grpc_service="etcdserverpb.KV",grpc_type="unary"}}'
    )
    return sum(node.metric(name.format(method)) for method in ("Put", "Range"))


def _by_go(words: str) -> Callable[[str], list[str]]:
    return lambda endpoint: [
        str(go_client.program()),
        "--endpoints",
        endpoint,
        *words.split(),
        "--total",
        str(CALLS_MAX),
    ]


def _by_json(endpoint: str) -> list[str]:
    return [sys.executable, "-m", "bench.cases.floods", endpoint]


def list_as_json(endpoint: str) -> None:
    """List the keys through the JSON gateway, again and again on one connection."""
    body = json.dumps({"key": b64encode(LIST_PREFIX).decode(), "range_end": b64encode(LIST_PREFIX + b"~").decode()})
    connection = HTTPConnection(endpoint, timeout=CALL_S_MAX)
    for _ in range(CALLS_MAX):
        connection.request("POST", "/v3/kv/range", body)
        connection.getresponse().read()


def _case(name: str, title: str, flood: Flood) -> Case:
    goals = (Goal("p99_ms"), Goal("p99_grew", at_most=5, own=True), Goal("leases_lost", at_most=0, own=True))
    return Case(f"flood-{name}", title, flood, (*goals, Goal("throughput")))


_PUT: Final = "put --key-size 8 --key-space-size 1000 --val-size"
_LIST: Final = f"range {LIST_PREFIX.decode()} {LIST_PREFIX.decode()}~"

FLOOD_CASES: Final = (
    _case("puts", "1,000 small puts at once", Flood(_by_go(f"--conns 1 --clients 1000 {_PUT} 256"))),
    _case("puts-spread", "the same on 100 connections", Flood(_by_go(f"--conns 100 --clients 1000 {_PUT} 256"))),
    _case("large-puts", "100 puts of 100 kB at once", Flood(_by_go(f"--conns 10 --clients 100 {_PUT} 100000"))),
    _case("short-lists", "1,000 lists of 50 kB at once", Flood(_by_go(f"--conns 1 --clients 1000 {_LIST}"), 100)),
    _case("pages", "100 lists of 1 MB at once", Flood(_by_go(f"--conns 10 --clients 100 {_LIST}"), 2000)),
    _case("long-lists", "20 lists of 20 MB at once", Flood(_by_go(f"--conns 4 --clients 20 {_LIST}"), 40_000)),
    _case("json-pages", "20 lists of 1 MB at once, as JSON", Flood(_by_json, 2000)),
)

if __name__ == "__main__":
    for _ in range(JSON_CONNECTIONS):
        threading.Thread(target=list_as_json, args=sys.argv[1:]).start()
