"""Measuring calls: each end counts once, including refusals and streams. Slow calls are logged without contents."""

from types import SimpleNamespace
from typing import Any, cast

import pytest
from prometheus_client import CollectorRegistry

from harness.nodes.cluster import quorate_cluster
from quorate.api.calls.dispatch import NO_CONTEXT, NodeCalls, Route, StreamRoute
from quorate.api.metrics import timing
from quorate.wire import errors

PUT = "/etcdserverpb.KV/Put"
WATCH = "/etcdserverpb.Watch/Watch"


def answering(error: errors.EtcdError | None) -> Route:
    def start(body: bytes, context: object, done: Any, expires_at: float | None) -> None:
        done(error, b"answer")

    return Route(start, serves_learner=True)


def calls(error: errors.EtcdError | None = None) -> NodeCalls:
    stream = StreamRoute(lambda _context, _responses, done: done)  # type: ignore[arg-type,return-value]
    return cast(NodeCalls, SimpleNamespace(routes={PUT: answering(error)}, streams={WATCH: stream}))


def count(registry: CollectorRegistry, kind: str, service: str, method: str) -> float | None:
    labels = {"grpc_type": kind, "grpc_service": service, "grpc_method": method}
    return registry.get_sample_value("grpc_server_handling_seconds_count", labels)


@pytest.mark.parametrize("error", [None, errors.EMPTY_KEY])
def test_each_end_of_a_call_is_counted_and_passed_on(error: errors.EtcdError | None) -> None:
    made, registry = calls(error), CollectorRegistry()
    timing.add_histograms(made, registry)
    ends = []
    made.routes[PUT].start(b"", NO_CONTEXT, lambda *end: ends.append(end), None)
    assert ends == [(error, b"answer")]
    assert count(registry, "unary", "etcdserverpb.KV", "Put") == 1
    assert made.routes[PUT].serves_learner


def test_a_stream_is_counted_when_it_ends() -> None:
    made, registry = calls(), CollectorRegistry()
    timing.add_histograms(made, registry)
    done = cast(Any, made.streams[WATCH].open(NO_CONTEXT, cast(Any, None), lambda *_: None))
    assert count(registry, "bidi_stream", "etcdserverpb.Watch", "Watch") == 0
    done(None)
    assert count(registry, "bidi_stream", "etcdserverpb.Watch", "Watch") == 1


def test_only_calls_above_the_limit_are_logged(caplog: pytest.LogCaptureFixture) -> None:
    for limit_s, told in ((3600.0, 0), (0.0, 1)):
        made = calls()
        timing.warn_of_slow(made, limit_s)
        made.routes[PUT].start(b"secret", NO_CONTEXT, lambda *_: None, None)
        assert len(caplog.records) == told
    assert cast(Any, caplog.records[0]).fields["response size"] == len(b"answer")
    assert "secret" not in str(vars(caplog.records[0]))


def test_a_node_has_the_histograms_and_lines_it_was_asked_for() -> None:
    flags = ["--metrics", "extensive", "--warning-unary-request-duration", "1ns"]
    with quorate_cluster(1, *flags) as cluster:
        (node,) = cluster.nodes
        labels = 'grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"'
        assert node.metric(f"grpc_server_handling_seconds_count{{{labels}}}") >= 1
        assert '"msg":"request stats"' in node.log_path.read_text()
