"""Serves everything below /v2 as Go's mux and etcd's pages do, in their order.

A path with empty or dotted parts is redirected to the clean one. Unknown paths are answered with 404 in plain text.
"""

from __future__ import annotations

import posixpath
from collections.abc import Awaitable, Callable
from html import escape
from typing import Final, TypeVar
from urllib.parse import quote, unquote_to_bytes

from quorate.api.http.asgi import App, BodyTooLarge, Receive, Scope, Send, read_body, respond
from quorate.api.http.v2 import answers
from quorate.api.http.v2.answers import Answer, GuardedPage, Page, V2HttpRequest, V2Refused
from quorate.node import logs
from quorate.wire.errors import CallFailed
from quorate.wire.v2 import V2Error

log = logs.named("v2")

KEYS: Final = "/v2/keys"
UNESCAPED: Final = "/$&+,:;=@~"  # in paths, by Go
WITH_BODY: Final = ("POST", "PUT")

T = TypeVar("T")


class V2Api:
    """The ASGI application for /v2."""

    def __init__(
        self,
        keys: App,
        pages: dict[str, Page],
        guarded: dict[str, GuardedPage],
        cluster_id: Callable[[], int],
        body_bytes_max: int,
    ) -> None:
        """A path that ends with / stands for everything below it. The `guarded` pages name the cluster."""
        self._keys = keys
        self._pages = pages
        self._guarded = guarded
        self._cluster_id = cluster_id
        self._body_bytes_max = body_bytes_max

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        path = decoded_path(scope)
        clean = clean_path(path)
        if clean != path:
            await _redirect(scope, send, clean)
            return
        if is_below(path, KEYS):
            await self._keys(scope, receive, send)
            return
        answer = await self._answer(path, scope, receive)
        if answer.status == 204:  # has no length, not even 0
            await send({"type": "http.response.start", "status": 204, "headers": answer.headers})
            await send({"type": "http.response.body", "body": b""})
        else:
            await respond(send, answer.status, answer.headers, answer.body)

    async def _answer(self, path: str, scope: Scope, receive: Receive) -> Answer:
        page = self._pages.get(path)
        patterns = self._guarded.items()
        guarded = next(
            (each for top, each in patterns if path == top or (top[-1] == "/" and path.startswith(top))), None
        )
        if page is None and guarded is None:
            return answers.NOT_FOUND
        method = scope["method"]
        try:
            body = await read_body(receive, self._body_bytes_max) if method in WITH_BODY else b""
        except BodyTooLarge:
            return answers.refusal(V2Refused(413, f"the body has more than {self._body_bytes_max} bytes"))
        except CallFailed as slow:
            return answers.refusal(V2Refused(408, slow.error.text))
        headers = {name: value.decode("latin-1") for name, value in reversed(scope["headers"])}
        content_type, authorization = headers.get(b"content-type", ""), headers.get(b"authorization", "")
        common_name = scope.get("state", {}).get("common_name", "")
        request = V2HttpRequest(method, path, body, content_type, authorization, common_name)
        if page is not None:
            return await _outcome(page(request), request)
        assert guarded is not None
        if (early := await _outcome(guarded.admit(request), request)) is not None:
            return early
        answer = await _outcome(guarded.answer(request), request)
        return answer._replace(headers=(*answer.headers, (b"x-etcd-cluster-id", b"%x" % self._cluster_id())))


async def _outcome(answering: Awaitable[T], request: V2HttpRequest) -> T | Answer:
    try:
        return await answering
    except V2Refused as refused:
        return answers.refusal(refused)
    except V2Error as error:
        return answers.store_error(error)
    except CallFailed as failed:
        log.warn("v2 response error", method=request.method, path=request.path, error=str(failed))
        return answers.refusal(V2Refused(500, answers.INTERNAL))


def decoded_path(scope: Scope) -> str:
    """The path of a request. Bytes that are not UTF-8 become surrogates."""
    return unquote_to_bytes(_raw_path(scope)).decode(errors="surrogateescape")


def _raw_path(scope: Scope) -> bytes:
    raw: bytes = scope["raw_path"].partition(b"?")[0]
    return raw


def clean_path(path: str) -> str:
    """The shortest path to the same place, as Go's mux redirects to it."""
    clean = posixpath.normpath("/" + path.lstrip("/"))
    return f"{clean}/" if path.endswith("/") and clean != "/" else clean


def is_below(path: str, top: str) -> bool:
    """Whether a path is `top` or below it."""
    return path.startswith(top) and path[len(top) :][:1] in ("", "/")


async def _redirect(scope: Scope, send: Send, path: str) -> None:
    query = scope.get("query_string", b"").decode("latin-1")
    place = quote(path.encode(errors="surrogateescape"), safe=UNESCAPED) + (f"?{query}" if query else "")
    is_page = scope["method"] in ("GET", "HEAD")
    kind = [(b"content-type", b"text/html; charset=utf-8")] if is_page else []
    body = f'<a href="{escape(place)}">Moved Permanently</a>.\n\n' if scope["method"] == "GET" else ""
    await respond(send, 301, [*kind, (b"location", place.encode("latin-1"))], body.encode("latin-1"))
