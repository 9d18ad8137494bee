"""The metrics of one api worker."""

import resource
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Final

from google.protobuf.descriptor import MethodDescriptor
from prometheus_client import (
    CollectorRegistry,
    Counter,
    Gauge,
    ProcessCollector,
    disable_created_metrics,
    generate_latest,
)
from prometheus_client.metrics_core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from quorate.api.metrics.tally import Outcomes
from quorate.node.settings.features import FEATURE_GATES
from quorate.proto import health_pb2, rpc_pb2, v3election_pb2, v3lock_pb2
from quorate.wire.errors import Code
from quorate.wire.versions import ETCD_VERSION

NETSTAT: Final = Path("/proc/self/net/netstat")

disable_created_metrics()  # type: ignore[no-untyped-call]  # etcd has none, and they double the page

GRPC_LABELS: Final = ("grpc_type", "grpc_service", "grpc_method")
_PROTOS: Final = (rpc_pb2, v3lock_pb2, v3election_pb2, health_pb2)


class MethodCounters:
    """The four counters of one gRPC method. The hot path increments these."""

    __slots__ = ("_handled", "_labels", "handled_ok", "received", "sent", "started")

    def __init__(self, started: Counter, handled: Counter, received: Counter, sent: Counter, labels: list[str]) -> None:
        self.started = started.labels(*labels)
        self.received = received.labels(*labels)
        self.sent = sent.labels(*labels)
        self.handled_ok = handled.labels(*labels, Code.OK.go_name)
        self._handled = handled
        self._labels = labels

    def handled(self, code: int) -> None:
        """Count one finished call."""
        if code == 0:
            self.handled_ok.inc()
        else:
            self._handled.labels(*self._labels, Code(code).go_name).inc()


class NetworkBytes(Collector):
    """Octets of the network namespace of this process, under the names used by Go's client library."""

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


class Metrics:
    """The counters of one api worker."""

    def __init__(self, outcomes: Outcomes | None = None) -> None:
        self.registry = CollectorRegistry()
        self.before_text: Callable[[], None] = lambda: None  # updates metrics that are counted elsewhere
        ProcessCollector(registry=self.registry)
        self.methods = self._method_counters()
        self.sent_bytes = self._counter("etcd_network_client_grpc_sent_bytes", "Bytes sent to gRPC clients.")
        self.received_bytes = self._counter("etcd_network_client_grpc_received_bytes", "Bytes received from clients.")
        self._client_requests = self._counter(
            "etcd_server_client_requests", "Requests of clients.", ("type", "client_api_version")
        )
        self.registry.register(ProbeMetrics(outcomes or Outcomes()))
        self._gauge("etcd_server_version", "Version of the etcd API.", "server_version").labels(ETCD_VERSION).set(1)
        Gauge("quorate_api_workers", "Api processes whose counts are in this page.", registry=self.registry).set(1)
        self.registry.register(NetworkBytes())
        self._features = Gauge(
            "etcd_server_feature_enabled", "Feature gates: 1 is on.", ("name", "stage"), registry=self.registry
        )
        self._fd_used = Gauge("os_fd_used", "Open file descriptors of this process.", registry=self.registry)
        Gauge("os_fd_limit", "Limit of open file descriptors.", registry=self.registry).set(
            resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        )
        Gauge("process_virtual_memory_max_bytes", "Limit of virtual memory.", registry=self.registry).set(
            resource.getrlimit(resource.RLIMIT_AS)[0] % 2**64  # without a limit, Go shows the largest number
        )

    def _counter(self, name: str, text: str, labels: Iterable[str] = ()) -> Counter:
        return Counter(name, text, labels, registry=self.registry)

    def _gauge(self, name: str, text: str, label: str) -> Gauge:
        return Gauge(name, text, (label,), registry=self.registry)

    def _method_counters(self) -> dict[str, MethodCounters]:
        started = self._counter("grpc_server_started", "Calls begun.", GRPC_LABELS)
        handled = self._counter("grpc_server_handled", "Calls finished.", (*GRPC_LABELS, "grpc_code"))
        received = self._counter("grpc_server_msg_received", "Messages received.", GRPC_LABELS)
        sent = self._counter("grpc_server_msg_sent", "Messages sent.", GRPC_LABELS)
        counters = {}
        for file in _PROTOS:
            for service in file.DESCRIPTOR.services_by_name.values():
                for method in service.methods:
                    labels = [_grpc_type(method), service.full_name, method.name]
                    for code in Code:
                        handled.labels(*labels, code.go_name)
                    counters[f"/{service.full_name}/{method.name}"] = MethodCounters(
                        started, handled, received, sent, labels
                    )
        return counters

    def show_features(self, states: Mapping[str, bool]) -> None:
        """Report which feature gates are on."""
        for name, is_on in states.items():
            self._features.labels(name, "BETA" if FEATURE_GATES[name] else "ALPHA").set(is_on)

    def count_client_requests(self, kind: str, client_api_version: str, times: int) -> None:
        """Count requests by their kind (unary or stream) and the API version of their clients."""
        if times:
            self._client_requests.labels(kind, client_api_version).inc(times)

    def text(self) -> str:
        """This worker's own metrics as Prometheus text."""
        self.before_text()
        self._fd_used.set(sum(1 for _ in Path("/proc/self/fd").iterdir()))
        return generate_latest(self.registry).decode()


def grpc_types() -> dict[str, str]:
    """The kind of each method in gRPC's metrics, by its path."""
    return {
        f"/{service.full_name}/{method.name}": _grpc_type(method)
        for file in _PROTOS
        for service in file.DESCRIPTOR.services_by_name.values()
        for method in service.methods
    }


def _grpc_type(method: MethodDescriptor) -> str:
    kinds = {
        (False, False): "unary",
        (True, False): "client_stream",
        (False, True): "server_stream",
        (True, True): "bidi_stream",
    }
    return kinds[method.client_streaming, method.server_streaming]
