"""Measures calls: duration histograms with --metrics extensive, and log lines for calls above the operator's limit.

Either wraps the methods only if it is enabled, so that calls cost nothing extra otherwise.
"""

from __future__ import annotations

from collections.abc import Callable
from time import perf_counter
from typing import Final

from prometheus_client import Histogram
from prometheus_client.registry import CollectorRegistry

from quorate.api.calls.dispatch import Context, NodeCalls, OpenStream, Responses, Unary
from quorate.api.calls.protocols import CallStream, Cancel, Done, StreamDone
from quorate.api.metrics.exposition import GRPC_LABELS, grpc_types
from quorate.node import logs
from quorate.wire.errors import EtcdError

log = logs.named("timing")

BUCKETS_S: Final = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10)  # the buckets of etcd's library

Observe = Callable[[float], None]


def add_histograms(calls: NodeCalls, registry: CollectorRegistry) -> None:
    """Record the duration of every call from now on. The duration of a stream is its lifetime."""
    histogram = Histogram(
        "grpc_server_handling_seconds", "Duration of calls.", GRPC_LABELS, buckets=BUCKETS_S, registry=registry
    )
    durations = Histogram(
        "etcd_server_request_duration_seconds",
        "Duration of requests, by their type.",
        ("type", "success"),
        buckets=REQUEST_BUCKETS_S,
        registry=registry,
    )
    kinds = grpc_types()
    for method in (*calls.routes, *calls.streams):
        service, _, name = method.removeprefix("/").partition("/")
        observe = histogram.labels(kinds.get(method, "unary"), service, name).observe
        if method in calls.routes:
            route = calls.routes[method]
            timed = _timed(route.start, _alone(observe))
            if service in REQUEST_SERVICES:
                timed = _timed_by_outcome(timed, durations, REQUEST_TYPES.get(name, name))
            calls.routes[method] = route._replace(start=timed)
        else:
            stream = calls.streams[method]
            calls.streams[method] = stream._replace(open=_timed_stream(stream.open, observe))


def warn_of_slow(calls: NodeCalls, limit_s: float) -> None:
    """Log every unary call that takes longer than `limit_s`. Only sizes are logged, no contents."""
    for method, route in calls.routes.items():
        calls.routes[method] = route._replace(start=_timed(route.start, _warner(method, limit_s)))


REQUEST_BUCKETS_S: Final = tuple(0.001 * 2**power for power in range(14))  # etcd's
REQUEST_SERVICES: Final = frozenset(("etcdserverpb.KV", "etcdserverpb.Lease", "etcdserverpb.Auth"))
REQUEST_TYPES: Final = {"Compact": "Compaction"}  # methods whose type has another name


Ended = Callable[[float, int, int], None]  # seconds, bytes of the request, bytes of the answer


def _alone(observe: Observe) -> Ended:
    return lambda seconds, _request, _answer: observe(seconds)


def _warner(method: str, limit_s: float) -> Ended:
    def ended(seconds: float, request_bytes: int, answer_bytes: int) -> None:
        if seconds > limit_s:
            sizes = {"request size": request_bytes, "response size": answer_bytes}
            log.warn("request stats", **{"response type": method, "time spent": f"{seconds:.6f}s", **sizes})

    return ended


def _timed(start: Unary, ended: Ended) -> Unary:
    def timed(body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel | None:
        began = perf_counter()

        def over(error: EtcdError | None, response: bytes) -> None:
            ended(perf_counter() - began, len(body), len(response))
            done(error, response)

        return start(body, context, over, expires_at)

    return timed


def _timed_by_outcome(start: Unary, durations: Histogram, kind: str) -> Unary:
    """Like `_timed`, with separate histograms for successful and failed calls."""
    good, failed = (durations.labels(kind, success).observe for success in ("true", "false"))

    def timed(body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel | None:
        began = perf_counter()

        def over(error: EtcdError | None, response: bytes) -> None:
            (failed if error else good)(perf_counter() - began)
            done(error, response)

        return start(body, context, over, expires_at)

    return timed


def _timed_stream(open_stream: OpenStream, observe: Observe) -> OpenStream:
    def timed(context: Context, responses: Responses, done: StreamDone) -> CallStream:
        began = perf_counter()

        def over(error: EtcdError | None) -> None:
            observe(perf_counter() - began)
            done(error)

        return open_stream(context, responses, over)

    return timed
