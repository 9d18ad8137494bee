"""Metrics of the proxy itself, under the names of etcd's proxy: calls by method, kept answers and merged watchers."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from google.protobuf.message import DecodeError
from prometheus_client import CollectorRegistry, Counter, PlatformCollector, ProcessCollector, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from quorate.api.calls import faults
from quorate.proxy.grpc.cache import Cache
from quorate.proxy.grpc.watches import ProxyWatches
from quorate.wire.errors import CallFailed, Code


class ProxyMetrics(Collector):
    """The counters of calls. The other metrics are read from the cache and the watches at each scrape."""

    def __init__(self, cache: Cache, watches: ProxyWatches) -> None:
        self._cache = cache
        self._watches = watches
        self._registry = registry = CollectorRegistry()
        ProcessCollector(registry=registry)
        PlatformCollector(registry=registry)
        labels = ["grpc_service", "grpc_method"]
        self._started = Counter("grpc_server_started", "Calls begun.", labels, registry=registry)
        self._handled = Counter("grpc_server_handled", "Calls ended.", [*labels, "grpc_code"], registry=registry)
        registry.register(self)

    @contextmanager
    def call(self, path: str) -> Iterator[None]:
        """Count a call for the duration of the block. Any other exception than its failure counts as a cancellation."""
        service, _, method = path.strip("/").partition("/")
        self._started.labels(service, method).inc()
        code = Code.CANCELLED
        try:
            yield
            code = Code.OK
        except (CallFailed, DecodeError) as error:
            code = faults.outcome(error).code
            raise
        finally:
            self._handled.labels(service, method, code.go_name).inc()

    def render(self) -> bytes:
        """The metrics in Prometheus' text format."""
        return generate_latest(self._registry)

    def collect(self) -> Iterator[Metric]:
        """The metrics of this moment; called by prometheus_client."""
        for name, value, text in (
            ("cache_keys_total", len(self._cache), "Answers to serializable reads that are kept."),
            ("cache_hits_total", self._cache.hits, "Serializable reads answered without a member."),
            ("cache_misses_total", self._cache.misses, "Serializable reads that a member answered."),
            ("watchers_coalescing_total", self._watches.watchers_merged, "Watchers that need none at a member."),
        ):
            yield GaugeMetricFamily(f"etcd_grpc_proxy_{name}", text, value)
        text = "Events that were not sent by a member, as an equal watcher had them."
        yield CounterMetricFamily("etcd_grpc_proxy_events_coalescing", text, self._watches.events_merged)
