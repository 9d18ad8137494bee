"""Protects /v1 from other sites' web pages, which could use a visitor's browser to read and write keys.

A browser sends any request that a page asks for, from inside its user's network. It names the page's origin in
`Origin`, at least for every write. So a write is refused unless its origin is the requested address or is listed in
--cors. Pages of other origins cannot read an answer.

A page can also make the name of its own site resolve to this member (DNS rebinding). Its origin then equals the
requested address. So over plain HTTP, a browser must use an IP address, a name of this member, or a name that nobody
can register. With TLS, the certificate prevents this attack. Programs other than browsers send no `Origin` and are not
affected.

A browser also presents its user's certificate to this member, whichever page made the request. So with a certificate
that names a user, pages of other origins may not even start a read, neither below /v1 nor below /v2 and /v3.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import Final
from urllib.parse import urlsplit

from quorate.api.http.asgi import Scope

GUARDED: Final = "/v1/"
APIS: Final = ("v1/", "v2/", "v3/")
READING: Final = frozenset({"GET", "HEAD", "OPTIONS"})
# A page can POST these to another origin without asking first.
UNASKED_TYPES: Final = frozenset({"", "text/plain", "application/x-www-form-urlencoded", "multipart/form-data"})
BROWSER: Final = b"Mozilla/"
# Nobody can register names below these (RFC 6761, 6762, 8375; ICANN's .internal), or only Kubernetes assigns them.
PRIVATE_SUFFIXES: Final = (".local", ".localhost", ".internal", ".home.arpa", ".test", ".svc", ".lan")
# Beginnings of the names of headers that proxies add.
FORWARDED: Final = (
    *(b"forwarded", b"x-forwarded-", b"x-original-forwarded-", b"x-envoy-"),
    *(b"x-real-ip", b"x-client-ip", b"true-client-ip", b"cf-connecting-ip"),
)


def certified_name(scope: Scope) -> str:
    """The user in the client's verified certificate. Empty for a forwarded request: a proxy does not lend its name.

    The v2 API follows etcd, where a proxy does.
    """
    name: str = scope.get("state", {}).get("common_name", "")
    return "" if name and _is_forwarded(scope) and not scope["path"].lstrip("/").startswith("v2/") else name


def _is_forwarded(scope: Scope) -> bool:
    """nginx adds no header by default, but it forwards with HTTP/1.0, which browsers and libraries no longer use."""
    headers = (name for name, _ in scope["headers"])
    return scope["http_version"] == "1.0" or any(name == b"via" or name.startswith(FORWARDED) for name in headers)


def _is_unasked_post(method: str, headers: dict[bytes, str]) -> bool:
    """Whether a page of another origin posts without a preflight, which a proxy that drops `Origin` could judge."""
    kind = headers.get(b"content-type", "").partition(";")[0].strip().lower()
    return method == "POST" and kind in UNASKED_TYPES and headers.get(b"sec-fetch-site") in ("cross-site", "same-site")


def _is_same_origin(headers: dict[bytes, str]) -> bool:
    """Whether a request over TLS comes from this member's own page, from the address bar, or from no browser."""
    own = "https://" + headers.get(b"host", "").lower()
    is_own_site = headers.get(b"sec-fetch-site", "none") in ("none", "same-origin")
    return is_own_site and headers.get(b"origin", own).lower() == own


class Guard:
    """Decides which requests of browsers to /v1 are allowed."""

    def __init__(self, origins: Iterable[str] = (), names: Iterable[str] = ()) -> None:
        """`origins` are those of --cors; "*" is ignored. `names` are host names of this member."""
        self._origins = frozenset(origin.lower() for origin in origins if origin != "*")
        hosts = (urlsplit(origin).hostname for origin in self._origins)
        self._names = frozenset(name.lower() for name in (*names, *hosts) if name)

    def refusal(self, scope: Scope) -> str:
        """The reason why a request is refused, and the remedy. Empty for an allowed request."""
        is_guarded = scope["path"].startswith(GUARDED)
        has_certificate = bool(certified_name(scope)) and scope["path"].lstrip("/").startswith(APIS)
        if not is_guarded and not has_certificate:
            return ""
        headers = {name: value.decode("latin-1") for name, value in scope["headers"]}
        origin, host = headers.get(b"origin", "").lower(), headers.get(b"host", "").lower()
        if origin in self._origins:
            return ""
        is_browser = headers.get(b"user-agent", "").startswith(BROWSER.decode())
        if not is_guarded and not is_browser and b"sec-fetch-site" not in headers:
            return ""  # libraries for WebSocket send an origin too
        if is_guarded and origin and scope["method"] not in READING and origin.partition("://")[2] != host:
            return f"the page of {origin} may not write here: add its origin to --cors if it is yours"
        if has_certificate and not _is_same_origin(headers):
            return "a page of another origin may not use your certificate: add its origin to --cors if it is yours"
        if is_guarded and not origin and _is_unasked_post(scope["method"], headers):
            return "a page of another origin may not write here: let the proxy pass Origin, and add it to --cors"
        if (origin or is_browser) and scope["scheme"] == "http" and not self._is_own(host):
            return f'"{host}" is no name of this member: add http://{host} to --cors if it is (DNS rebinding)'
        return ""

    def may_read(self, origin: str) -> bool:
        """Whether a page of this origin may read an answer."""
        return origin.lower() in self._origins

    def _is_own(self, host: str) -> bool:
        try:
            name = (urlsplit(f"//{host}").hostname or "").rstrip(".")
            if "." not in name or name in self._names or name.endswith(PRIVATE_SUFFIXES):
                return True
            ipaddress.ip_address(name)
        except ValueError:
            return False
        return True
