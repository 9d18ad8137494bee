"""The pages that machines poll: /health, /livez, /readyz, /version and /metrics.

A probe has a second or less, and the first one arrives while the member starts. So these pages do without the web
framework. Their part of the OpenAPI document is in `probe_paths`.
"""

from __future__ import annotations

import json
import zlib
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Final
from urllib.parse import parse_qs

from quorate.api.calls.counters import Outcomes
from quorate.api.calls.node_view import NodeView
from quorate.api.http import health
from quorate.api.http.asgi import App, Header, Receive, Scope, Send, respond, respond_text
from quorate.wire.versions import ETCD_VERSION, release

GZIP_LEVEL: Final = 1  # reduces the size to a twelfth in two milliseconds; higher levels save little
_GZIP_FORMAT: Final = 16 + zlib.MAX_WBITS

Page = Callable[[Scope, Send], Awaitable[None]]


class Probes:
    """An ASGI application that serves these pages and passes all other requests to `others`."""

    def __init__(self, node: NodeView, outcomes: Outcomes, scrape: Callable[[], Awaitable[str]], others: App) -> None:
        self._node = node
        self._outcomes = outcomes
        self._scrape = scrape
        self._others = others
        self._pages: dict[str, Page] = {"/health": self._health, "/version": self._version, "/metrics": self._metrics}
        checks = health.Checks(node)
        for kind, family in (("livez", checks.live), ("readyz", checks.ready)):
            self._pages[f"/{kind}"] = partial(self._checks, kind, family)
            for name, check in family.items():
                self._pages[f"/{kind}/{name}"] = partial(self._checks, kind, {name: check})

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        path = scope.get("path", "")
        page = self._pages.get(path.removesuffix("/"))
        if page is not None and scope["method"] == "GET":
            await page(scope, send)
        elif page is not None:
            await respond_text(send, 405, "Method Not Allowed\n", [(b"allow", b"GET")])
        elif path.startswith(("/livez/", "/readyz/")):
            await respond_text(send, 404, "404 page not found\n")
        else:
            await self._others(scope, receive, send)

    async def _health(self, scope: Scope, send: Send) -> None:
        query = _query(scope)
        serializable = query.get("serializable", [""])[-1] == "true"
        reason = await health.why_unhealthy(self._node, query.get("exclude", ()), serializable)
        self._outcomes.health[not reason] += 1
        if reason:
            await respond_text(send, 503, _compact({"health": "false", "reason": reason}) + "\n")
        else:
            await respond_text(send, 200, _compact({"health": "true", "reason": ""}))

    async def _checks(self, kind: str, checks: Mapping[str, health.Check], scope: Scope, send: Send) -> None:
        query = _query(scope)
        passed, lines = await health.run_checks(kind, checks, query.get("exclude", ()), self._outcomes)
        if passed:
            await respond_text(send, 200, "".join([*(lines if "verbose" in query else []), "ok\n"]))
        else:
            await respond_text(send, 503, "".join(lines))

    async def _version(self, _scope: Scope, send: Send) -> None:
        cluster = await self._node.cluster_version()
        versions = {
            "etcdserver": ETCD_VERSION,
            "etcdcluster": cluster or "not_decided",
            "storage": cluster or "unknown",
            "quorate": release(),
        }
        await respond(send, 200, [(b"content-type", b"application/json")], _compact(versions).encode())

    async def _metrics(self, scope: Scope, send: Send) -> None:
        body = (await self._scrape()).encode()
        headers: list[Header] = [
            (b"content-type", b"text/plain; version=0.0.4; charset=utf-8"),
            (b"vary", b"Accept-Encoding"),
        ]
        if _accepts_gzip(dict(scope["headers"]).get(b"accept-encoding", b"").decode("latin-1")):
            headers.append((b"content-encoding", b"gzip"))
            body = zlib.compress(body, GZIP_LEVEL, _GZIP_FORMAT)
        await respond(send, 200, headers, body)


def _query(scope: Scope) -> dict[str, list[str]]:
    return parse_qs(scope["query_string"].decode("latin-1"), keep_blank_values=True)


def _compact(fields: Mapping[str, str]) -> str:
    return json.dumps(fields, separators=(",", ":"))


def _accepts_gzip(accepted: str) -> bool:
    """Whether an Accept-Encoding allows gzip."""
    for one in accepted.split(","):
        coding, _, quality = one.replace(" ", "").partition(";")
        if coding.lower() == "gzip":
            return quality.removeprefix("q=").strip("0.") != "" or not quality
    return False
