"""Processes every HTTP request before routing, with etcd's steps in etcd's order.

/v3beta/ becomes /v3/. On plain HTTP the Host must be on the whitelist (DNS rebinding, CVE-2018-5702). With TLS, a
client whose certificate names a user gets an error, as the gateway does not act under that name. CORS headers are
added, and OPTIONS is answered. Then /v3/ goes to the JSON gateway, /v2/ to the v2 API and everything else to the pages.

/v1 does not exist in etcd. It rejects requests from other sites' web pages (`origins`).
"""

import contextlib
import re
from collections.abc import Callable, Iterable
from typing import Final

from quorate.api.http.asgi import App, Disconnected, Header, Message, Receive, Scope, Send, respond, respond_text
from quorate.api.http.gateway.answers import respond_error
from quorate.api.http.gateway.websocket import serve_websocket
from quorate.api.http.origins import GUARDED, Guard
from quorate.wire.errors import Code, EtcdError

LEGACY: Final = "/v3beta/"
GATEWAY: Final = "/v3/"
CORS_HEADERS: Final[tuple[Header, ...]] = (
    (b"access-control-allow-methods", b"POST, GET, OPTIONS, PUT, DELETE"),
    (b"access-control-allow-headers", b"accept, content-type, authorization"),
)
GUARDED_CORS_HEADERS: Final[tuple[Header, ...]] = (
    (b"access-control-allow-methods", b"GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS"),
    (b"access-control-allow-headers", b"accept, authorization, content-type, if-match, if-none-match, last-event-id"),
    (b"access-control-expose-headers", b"etag, link, location"),
)
ANY: Final = "*"
NAME_IGNORED: Final = "CommonName of client sending a request against gateway will be ignored and not used as expected"
BAD_ESCAPE: Final = re.compile(rb"%(?![0-9A-Fa-f]{2})")
METRICS_PAGES: Final = ("/metrics", "/health", "/livez", "/readyz")


class Front:
    """The ASGI application of the client port."""

    def __init__(
        self,
        gateway: App | None,
        pages: App,
        cors: Iterable[str] = (ANY,),
        host_whitelist: Iterable[str] = (ANY,),
        auth_enabled: Callable[[], bool] = lambda: False,
        names: Iterable[str] = (),
        v2: App | None = None,
    ) -> None:
        """Without `gateway` or `v2`, /v3/ and /v2/ go to the pages, which answer 404. An empty list allows everything,
        like "*". `names` are host names of this member.
        """
        self._v2 = v2
        self._auth_enabled = auth_enabled
        self._gateway = gateway
        self._pages = pages
        self._origins = _allowed(cors)
        self._hosts = _allowed(host_whitelist)
        self._guard = Guard(cors, (*names, *host_whitelist))

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "lifespan":
            await self._pages(scope, receive, send)
            return
        path = scope["path"]
        if scope["type"] == "http" and not path.startswith(GUARDED) and _has_bad_escape(scope):
            await respond_text(send, 400, "400 Bad Request")
            return
        if path.startswith(LEGACY):
            path = scope["path"] = GATEWAY + path.removeprefix(LEGACY)
            scope["raw_path"] = path.encode()
        if scope["type"] == "websocket":
            await self._serve_websocket(scope, receive, send)
            return
        host = self._unwanted_host(scope)
        if host is not None:
            await _refuse_host(send, host)
            return
        if self._names_ignored_user(scope):
            await respond_text(send, 400, f"{NAME_IGNORED}\n")
            return
        send = _client(send, self._cors_headers(scope))
        with contextlib.suppress(Disconnected):
            if refusal := self._guard.refusal(scope):
                await respond_error(send, EtcdError.of(Code.PERMISSION_DENIED, refusal))
            elif scope["method"] == "OPTIONS":
                await respond(send, 200, (), b"")
            elif self._gateway is not None and path.startswith(GATEWAY):
                await self._gateway(scope, receive, send)
            elif self._v2 is not None and path.lstrip("/").partition("/")[0] == "v2":
                await self._v2(scope, receive, send)
            else:
                await self._pages(_as_get(scope), receive, send)

    async def _serve_websocket(self, scope: Scope, receive: Receive, send: Send) -> None:
        welcome = self._unwanted_host(scope) is None and not self._names_ignored_user(scope)
        served = scope["path"].startswith(GATEWAY) and welcome and not self._guard.refusal(scope)
        if self._gateway is None or not served:
            await send({"type": "websocket.close"})  # before the accept: 403
            return
        await serve_websocket(self._gateway, scope, receive, send)

    def _names_ignored_user(self, scope: Scope) -> bool:
        """Whether the certificate names a user. The gateway identifies callers only by token, so the client would act
        under the wrong name.
        """
        named = scope.get("state", {}).get("common_name", "")
        return bool(named) and scope["path"].startswith(GATEWAY) and self._auth_enabled()

    def _unwanted_host(self, scope: Scope) -> str | None:
        """The name in the Host header if the whitelist does not allow it. The whitelist applies to plain HTTP only."""
        if self._hosts is None or scope["scheme"] in ("https", "wss"):
            return None
        host = _host_name(_header(scope, b"host"))
        return None if host in self._hosts else host

    def _cors_headers(self, scope: Scope) -> list[Header]:
        is_guarded = scope["path"].startswith(GUARDED)
        if self._origins is None and not is_guarded:
            return [*CORS_HEADERS, (b"access-control-allow-origin", b"*")]
        origin = _header(scope, b"origin")
        if self._guard.may_read(origin.decode("latin-1")):
            return [*(GUARDED_CORS_HEADERS if is_guarded else CORS_HEADERS), (b"access-control-allow-origin", origin)]
        return []


class MetricsFront:
    """The ASGI application of --listen-metrics-urls. It serves only metrics and health."""

    def __init__(self, pages: App) -> None:
        self._pages = pages

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        path = scope.get("path", "")
        if scope["type"] == "http" and not path.startswith(METRICS_PAGES):
            await respond_text(send, 404, "404 page not found\n")
        elif scope["type"] == "websocket":
            await send({"type": "websocket.close"})
        else:
            await self._pages(_as_get(scope), receive, _client(send, []))


def _has_bad_escape(scope: Scope) -> bool:
    """Whether the path has a % without two hexadecimal digits. /v1 accepts it as the sign itself."""
    return BAD_ESCAPE.search(scope.get("raw_path", b"").partition(b"?")[0]) is not None


def _as_get(scope: Scope) -> Scope:
    """Turn HEAD into GET; the HTTP server leaves out the body. /v1 handles HEAD itself."""
    if scope.get("method") != "HEAD" or scope["path"].startswith(GUARDED):
        return scope
    return {**scope, "method": "GET"}


def _client(send: Send, headers: list[Header]) -> Send:
    """Wrap `send`: add headers to the response, and raise Disconnected if the client has disconnected.

    uvicorn ignores output to a disconnected client, unless the client had already sent the next request. Then uvloop
    rejects the write. This is not a fault, so it is not logged.
    """

    async def send_to_client(message: Message) -> None:
        if headers and message["type"] == "http.response.start":
            message["headers"] = [*message.get("headers", ()), *headers]
        try:
            await send(message)
        except RuntimeError as error:
            if "handler is closed" not in str(error):
                raise
            raise Disconnected from None

    return send_to_client


def _allowed(names: Iterable[str]) -> frozenset[str] | None:
    """The allowed names, or None if everything is allowed."""
    listed = frozenset(names)
    return None if not listed or ANY in listed else listed


def _header(scope: Scope, name: bytes) -> bytes:
    for present, value in scope["headers"]:
        if present == name:
            return bytes(value)
    return b""


def _host_name(host: bytes) -> str:
    """Remove the port from a host name, and the brackets from an IPv6 address."""
    text = host.decode("latin-1")
    if text.startswith("["):
        return text[1:].partition("]")[0]
    return text.partition(":")[0]


async def _refuse_host(send: Send, host: str) -> None:
    await respond_text(
        send,
        421,
        f"The Host header names {host!r}, which this member does not serve over plain HTTP.\n"
        "Use HTTPS, or add the name to --host-whitelist. The check prevents DNS rebinding (CVE-2018-5702).\n",
    )
