"""Spans of unary calls for an OpenTelemetry collector: --enable-distributed-tracing and its related flags.

The library is imported only if tracing is enabled, and then wraps the methods. A call is traced if its caller traces it
(the `traceparent` header), or else at random with the configured rate.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from quorate.api.calls.dispatch import Context, NodeCalls, Unary
from quorate.api.calls.protocols import Cancel, Done
from quorate.node.settings.config import Config
from quorate.wire.errors import EtcdError

if TYPE_CHECKING:
    from opentelemetry.sdk.trace import TracerProvider

PER_MILLION: Final = 1_000_000
CARRIED: Final = ("traceparent", "tracestate", "baggage")


def make_provider(config: Config) -> TracerProvider:
    """Make the provider that sends spans to the collector from its own thread. `shutdown` sends the remaining spans."""
    from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter
    from opentelemetry.sdk.resources import Resource
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import BatchSpanProcessor
    from opentelemetry.sdk.trace.sampling import ParentBased, TraceIdRatioBased

    named = {"service.name": config.distributed_tracing_service_name}
    if config.distributed_tracing_instance_id:
        named["service.instance.id"] = config.distributed_tracing_instance_id
    rate = min(config.distributed_tracing_sampling_rate / PER_MILLION, 1.0)
    provider = TracerProvider(ParentBased(TraceIdRatioBased(rate)), Resource.create(named), shutdown_on_exit=False)
    exporter = OTLPSpanExporter(endpoint=config.distributed_tracing_address, insecure=True)
    provider.add_span_processor(BatchSpanProcessor(exporter))
    return provider


def trace(calls: NodeCalls, config: Config) -> Callable[[], None]:
    """Trace every unary call from now on. The returned function sends the remaining spans when the process ends."""
    provider = make_provider(config)
    tracer = provider.get_tracer("quorate")
    for method, route in calls.routes.items():
        calls.routes[method] = route._replace(start=_traced(method.removeprefix("/"), route.start, tracer))
    return provider.shutdown


def _traced(name: str, start: Unary, tracer: Any) -> Unary:
    from opentelemetry.trace import SpanKind, Status, StatusCode
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    service, _, method = name.partition("/")
    facts = {"rpc.system": "grpc", "rpc.service": service, "rpc.method": method}
    extract = TraceContextTextMapPropagator().extract

    def traced(body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel | None:
        carried = {key: context.metadata[key] for key in CARRIED if key in context.metadata}
        span = tracer.start_span(name, extract(carried) if carried else None, SpanKind.SERVER, facts)
        if not span.is_recording():
            return start(body, context, done, expires_at)

        def over(error: EtcdError | None, response: bytes) -> None:
            span.set_attribute("rpc.grpc.status_code", int(error.code) if error else 0)
            if error:
                span.set_status(Status(StatusCode.ERROR, error.text))
            span.end()
            done(error, response)

        try:
            return start(body, context, over, expires_at)
        except BaseException:  # refused at once; the caller of this function answers the client
            span.set_status(Status(StatusCode.ERROR))
            span.end()
            raise

    return traced
