"""The metrics of one api worker. Calls are counted in plain numbers (`calls.counters`), which a scrape reads."""

from __future__ import annotations

import resource
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

from google.protobuf.descriptor import MethodDescriptor
from prometheus_client import CollectorRegistry, Gauge, ProcessCollector, disable_created_metrics, generate_latest
from prometheus_client.metrics_core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from quorate.api.calls.counters import REQUESTS, Outcomes, Tally, Traffic
from quorate.api.calls.limiter import Limiter
from quorate.api.calls.watches import Watches
from quorate.api.clients.connections import Clients
from quorate.node.metrics import render
from quorate.node.settings.features import FEATURE_GATES
from quorate.proto.methods import METHODS
from quorate.wire.errors import Code
from quorate.wire.versions import ETCD_VERSION

if TYPE_CHECKING:
    from quorate.node.tls.expiry import Expiry

NETSTAT: Final = Path("/proc/self/net/netstat")

disable_created_metrics()  # type: ignore[no-untyped-call]  # etcd has none, and they double the page

GRPC_LABELS: Final = ("grpc_type", "grpc_service", "grpc_method")


class CallMetrics(Collector):
    """Calls, messages and bytes under etcd's names. Each method and code has a sample from the start."""

    def __init__(self, tallies: Mapping[str, Tally], traffic: Traffic) -> None:
        self._tallies = tallies
        self._traffic = traffic

    def collect(self) -> Iterable[Metric]:
        started = CounterMetricFamily("grpc_server_started", "Calls begun.", labels=GRPC_LABELS)
        handled = CounterMetricFamily("grpc_server_handled", "Calls finished.", labels=(*GRPC_LABELS, "grpc_code"))
        received = CounterMetricFamily("grpc_server_msg_received", "Messages received.", labels=GRPC_LABELS)
        sent = CounterMetricFamily("grpc_server_msg_sent", "Messages sent.", labels=GRPC_LABELS)
        for method, kind in grpc_types().items():
            labels = (kind, *method.removeprefix("/").split("/"))
            tally = self._tallies.get(method) or Tally()
            started.add_metric(labels, tally.started)
            received.add_metric(labels, tally.started if kind == "unary" else tally.received)
            sent.add_metric(labels, tally.ok if kind == "unary" else tally.sent)
            for code in Code:
                handled.add_metric((*labels, code.go_name), tally.failed.get(code, 0) if code else tally.ok)
        yield from (started, handled, received, sent)
        network, traffic = "etcd_network_client_grpc", self._traffic
        yield CounterMetricFamily(f"{network}_sent_bytes", "Bytes sent to gRPC clients.", traffic.sent_bytes)
        yield CounterMetricFamily(f"{network}_received_bytes", "Bytes received from clients.", traffic.received_bytes)
        requests = CounterMetricFamily(
            "etcd_server_client_requests", "Requests of clients.", labels=("type", "client_api_version")
        )
        for version, counts in REQUESTS.found.items():
            for kind, count in (("unary", counts.unary), ("stream", counts.streams)):
                if count:
                    requests.add_metric((kind, version), count)
        yield requests


class WatchMetrics(Collector):
    """The watchers of this worker's clients under etcd's names."""

    def __init__(self, watches: Watches) -> None:
        self._watches = watches

    def collect(self) -> Iterable[Metric]:
        census = self._watches.census()
        of = "etcd_debugging_mvcc"
        yield GaugeMetricFamily(f"{of}_watcher_total", "Watchers.", census.watchers)
        yield GaugeMetricFamily(f"{of}_slow_watcher_total", "Watchers that are catching up.", census.behind)
        yield GaugeMetricFamily(f"{of}_pending_events_total", "Responses that clients have not read.", census.pending)
        yield CounterMetricFamily(f"{of}_events", "Events sent to watchers.", self._watches.events_sent)


class ClientMetrics(Collector):
    """Limits, fair shares and disconnects. No label names a user, as /metrics needs no login."""

    def __init__(self, clients: Clients, limiter: Limiter) -> None:
        self._clients = clients
        self._limiter = limiter

    def collect(self) -> Iterable[Metric]:
        refused = CounterMetricFamily("quorate_limit_refused", "Calls above the limit of a user.", labels=("rate",))
        for rate, calls in self._limiter.refused.items():
            refused.add_metric((rate,), calls)
        yield refused
        closed = self._clients.disconnected
        yield CounterMetricFamily("quorate_client_disconnects", "Connections that an operator closed.", closed)
        shares = self._clients.shares
        yield CounterMetricFamily("quorate_share_delayed", "Calls that waited for a fair share.", shares.delayed_calls)
        yield CounterMetricFamily("quorate_share_refused", "Calls that got no fair share.", shares.refused_calls)


class NetworkBytes(Collector):
    """Bytes of the network namespace of this process, under the names used by Go's client library."""

    def collect(self) -> Iterable[Metric]:
        try:
            lines = [line.split() for line in NETSTAT.read_text().splitlines() if line.startswith("IpExt:")]
            figures = dict(zip(*lines[:2], strict=True))
            received, sent = float(figures["InOctets"]), float(figures["OutOctets"])
        except (OSError, KeyError, TypeError, ValueError):  # not Linux
            return
        yield CounterMetricFamily("process_network_receive_bytes", "Bytes received over the network.", received)
        yield CounterMetricFamily("process_network_transmit_bytes", "Bytes sent over the network.", sent)


class ProbeMetrics(Collector):
    """The outcomes of the probes under etcd's names."""

    def __init__(self, outcomes: Outcomes) -> None:
        self._outcomes = outcomes

    def collect(self) -> Iterable[Metric]:
        outcomes = self._outcomes
        yield CounterMetricFamily("etcd_server_health_success", "Times /health said true.", outcomes.health[True])
        yield CounterMetricFamily("etcd_server_health_failures", "Times /health said false.", outcomes.health[False])
        runs = CounterMetricFamily("etcd_server_healthchecks", "Health checks run.", labels=("type", "name", "status"))
        for (kind, name, passed), times in outcomes.checks.items():
            runs.add_metric((kind, name, "success" if passed else "error"), times)
        yield runs
        last = GaugeMetricFamily("etcd_server_healthcheck", "Outcome of the last check.", labels=("type", "name"))
        for labels, passed in outcomes.latest.items():
            last.add_metric(labels, passed)
        yield last


class ApiMetrics:
    """The metrics of this process, of the feature gates, and of the given collectors."""

    def __init__(self, features: Mapping[str, bool], *collectors: Collector, expiry: Expiry | None = None) -> None:
        self._expiry = expiry
        self.registry = CollectorRegistry()
        for collector in (ProcessCollector(registry=None), NetworkBytes(), *collectors):
            self.registry.register(collector)
        self._gauge("etcd_server_version", "Version of the etcd API.", "server_version").labels(ETCD_VERSION).set(1)
        self._gauge("quorate_api_workers", "Api processes whose counts are in this page.").set(1)
        gates = self._gauge("etcd_server_feature_enabled", "Feature gates: 1 is on.", "name", "stage")
        for name, is_on in features.items():
            gates.labels(name, "BETA" if FEATURE_GATES[name] else "ALPHA").set(is_on)
        self._gauge("os_fd_used", "Open file descriptors of this process.").set_function(
            lambda: sum(1 for _ in Path("/proc/self/fd").iterdir())
        )
        self._gauge("os_fd_limit", "Limit of open file descriptors.").set(resource.getrlimit(resource.RLIMIT_NOFILE)[0])
        self._gauge("process_virtual_memory_max_bytes", "Limit of virtual memory.").set(
            resource.getrlimit(resource.RLIMIT_AS)[0] % 2**64  # without a limit, Go shows the largest number
        )

    def _gauge(self, name: str, text: str, *labels: str) -> Gauge:
        return Gauge(name, text, labels, registry=self.registry)

    def text(self) -> str:
        """This worker's own metrics as Prometheus text."""
        return generate_latest(self.registry).decode() + render(self._expiry.collect() if self._expiry else ())


def grpc_types() -> dict[str, str]:
    """The kind of each method in gRPC's metrics, by its path."""
    return {path: _grpc_type(method) for path, method in METHODS.items()}


def _grpc_type(method: MethodDescriptor) -> str:
    kinds = {
        (False, False): "unary",
        (True, False): "client_stream",
        (False, True): "server_stream",
        (True, True): "bidi_stream",
    }
    return kinds[method.client_streaming, method.server_streaming]
