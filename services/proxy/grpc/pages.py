"""The proxy's HTTP/1.1 pages: health and metrics of the proxy and of the cluster behind it."""

from __future__ import annotations

import asyncio
import json
import random
import ssl
from typing import Final

from fastapi import FastAPI, Response
from fastapi.responses import PlainTextResponse

from quorate.client.methods import RANGE
from quorate.client.tls import RenewedContext
from quorate.node.check import open_directly
from quorate.proto import rpc_pb2 as rpc
from quorate.proxy.grpc.metrics import ProxyMetrics
from quorate.proxy.grpc.upstream import Upstream
from quorate.wire.errors import CallFailed, Code

METRICS_S: Final = 10.0  # as long as Prometheus waits
METRICS_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"


def application(upstream: Upstream, metrics: ProxyMetrics, context: RenewedContext) -> FastAPI:
    """The web application; `context` is used for endpoints with TLS."""
    pages = FastAPI(openapi_url=None)

    @pages.get("/health")
    @pages.get("/proxy/health")
    async def health() -> Response:
        return _health(await _reason(upstream))

    @pages.get("/metrics")
    async def member_metrics() -> Response:
        for endpoint in random.sample(upstream.endpoints, len(upstream.endpoints)):
            try:
                text = await asyncio.to_thread(_fetch, endpoint, context.current())
            except OSError:
                continue
            return Response(text, media_type=METRICS_TYPE)
        return PlainTextResponse("no endpoint answers\n", 503)

    @pages.get("/proxy/metrics")
    async def own_metrics() -> Response:
        return Response(metrics.render(), media_type=METRICS_TYPE)

    return pages


async def _reason(upstream: Upstream) -> str:
    """Why the cluster is not healthy; empty if it answers a linearizable read, even with a permission error."""
    try:
        await upstream.call(RANGE, rpc.RangeRequest(key=b"a"))
    except CallFailed as failed:
        if failed.error.code not in (Code.PERMISSION_DENIED, Code.INVALID_ARGUMENT):
            return f"GET ERROR:{failed.error.text}"
    return ""


def _health(reason: str) -> Response:
    body = json.dumps({"health": "false" if reason else "true", "reason": reason}, separators=(",", ":"))
    return Response(body, 503 if reason else 200, media_type="application/json")


def _fetch(endpoint: str, context: ssl.SSLContext) -> bytes:
    url = endpoint if "://" in endpoint else f"http://{endpoint}"
    with open_directly(f"{url}/metrics", METRICS_S, context) as answer:
        text: bytes = answer.read()
        return text
