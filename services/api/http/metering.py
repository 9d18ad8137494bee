"""Counts each HTTP request for its client, and admits it by the limit of its user.

A request is admitted as a whole. The calls that it makes inside the node are not limited, so a limit never stops a
request of /v1 between two of its steps.
"""

from __future__ import annotations

import asyncio
import base64
import re
from contextlib import suppress
from functools import cache
from typing import Final
from urllib.parse import unquote_to_bytes

from quorate.api.calls.dispatch import Context, NodeCalls
from quorate.api.calls.identities import NAME_LETTERS_MAX, user_of
from quorate.api.calls.limiter import OVER_LIMIT, PROBES
from quorate.api.clients.connections import ClientConnection, Clients
from quorate.api.clients.prefixes import prefix_of
from quorate.api.clients.usage import ClientIdentity
from quorate.api.http.asgi import App, BodyTooLarge, Message, Receive, Scope, Send, read_body
from quorate.api.http.gateway.answers import respond_error
from quorate.api.http.gateway.application import metadata_of
from quorate.api.http.gateway.json_codec import BadJson
from quorate.api.http.gateway.routes import PATHS, ROUTES, Codec
from quorate.api.http.origins import GUARDED
from quorate.wire.errors import CallFailed

LOOKUP_S: Final = 0.5  # for a token that is new to this worker; after it the request counts as one without a user
PROBE_BYTES_MAX: Final = 4_096  # of the body of a health check or a renewal
SAMPLED_CALLS: Final = 31  # of a client in one period: the key is sought in each at first, then in one of so many
SEARCHED_BYTES: Final = 1_024  # of a body, for its first key

_FREE_IN_V1: Final = re.compile(
    r"\w+ /v1/(limits|clients|session|me|watch)(/|$)|GET /v1/(status|members)$|PUT /v1/leases/"
)
_PROBED_PATHS: Final = frozenset(  # monitoring polls them, which makes no quiet client
    ("/v1/status", "/v1/members", *(path for path, method in PATHS.items() if method in PROBES and "KV" not in method))
)
_KEY_IN_PATH: Final = re.compile(rb"/v1/(?:keys|history)/(.+)|/v2/keys(/.*)")
_KEY_IN_QUERY: Final = re.compile(rb"(?:^|&)(?:key|prefix)=([^&]+)")
_KEY_IN_JSON: Final = re.compile(rb'"key"\s*:\s*"([^"\\]+)')
_WAITS: Final = re.compile(rb"(?:^|&)wait=true(?:&|$)")
_REFRESHES: Final = re.compile(rb"(?:^|&)refresh=true(?:&|$)")


class Metered:
    """An ASGI application around that of one `api`: `gateway`, `v2`, or `http` for the pages, which include /v1."""

    def __init__(self, calls: NodeCalls, clients: Clients, api: str, app: App) -> None:
        self._app = app
        self._api = api
        self._calls = calls
        self._clients = clients
        self._now = asyncio.get_running_loop().time

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        connection: ClientConnection = scope["state"]["connection"]
        api = "v1" if scope["path"].startswith(GUARDED) else self._api
        user = scope["state"]["common_name"][:NAME_LETTERS_MAX]
        if self._calls.callers.state.enabled and api in ("gateway", "v1"):
            user = await self._signed_in(scope) or user
        client = connection.client
        if client is None or client.user != user or client.api != api:
            client = connection.client = ClientIdentity(connection.address, user, api)
            self._clients.connections.add(connection)
        usage_of, now = self._clients.usages.of, self._now
        usage = usage_of(client, now())
        usage.calls += 1
        if api != "http" and scope["path"] not in _PROBED_PATHS:
            self._clients.shares.note_quiet(now())
        usage.received_bytes += (head_bytes := len(scope["raw_path"]) + len(scope["query_string"]))
        weight = 1 if usage.calls <= SAMPLED_CALLS else 0 if usage.calls % SAMPLED_CALLS else SAMPLED_CALLS
        key = _key_in_url(scope) if weight and api in ("v1", "v2") else b""
        if key:
            connection.prefix = prefix_of(key)
            usage.count_prefix(connection.prefix, weight)
        is_watch = _is_watch(scope, api)
        allowance = self._calls.limiter.allowances.get(user)
        if allowance is not None and (is_watch or self._is_free(scope, api)):
            allowance = None
        if allowance is not None and (exceeded := allowance.admit(head_bytes)):
            if (again := await _if_vital(scope, api, receive)) is None:
                usage_of(client, now()).refused += 1
                self._calls.limiter.refused[exceeded] += 1
                await self._refuse(scope, api, allowance.wait_s, receive, send)
                return
            receive = again
        is_key_sought = weight > 0 and not key and api in ("gateway", "v1")

        async def receive_counted() -> Message:
            nonlocal is_key_sought
            message = await receive()
            if body := message.get("body"):
                usage = usage_of(client, now())
                usage.received_bytes += len(body)
                if allowance is not None:
                    allowance.charge(len(body))
                if is_key_sought and (key := _key_in_body(body, api)):
                    connection.prefix = prefix_of(key)
                    usage.count_prefix(connection.prefix, weight)
                is_key_sought = False
            return message

        async def send_counted(message: Message) -> None:
            if body := message.get("body"):
                usage_of(client, now()).sent_bytes += len(body)
                if allowance is not None:
                    allowance.charge(len(body))
            await send(message)

        connection.watches += is_watch
        try:
            await self._app(scope, receive_counted, send_counted)
        finally:
            connection.watches -= is_watch

    async def _signed_in(self, scope: Scope) -> str:
        """The user of the request's token; empty if there is no valid one."""
        callers = self._calls.callers
        with suppress(CallFailed):  # the application reports a bad header or token
            context = Context(metadata_of(scope["headers"])[0])
            if not callers.recognize(context):
                known = asyncio.Event()
                callers.look_up(context, lambda _error: known.set())
                with suppress(TimeoutError):
                    await asyncio.wait_for(known.wait(), LOOKUP_S)
            return user_of(context)
        return ""

    def _is_free(self, scope: Scope, api: str) -> bool:
        """Whether no limit applies to requests of this method and path."""
        path = scope["path"]
        if api == "v1":
            return _FREE_IN_V1.match(f"{scope['method']} {path}") is not None
        if api == "gateway":
            route, stream = self._calls.routes.get(PATHS.get(path, "")), self._calls.streams.get(PATHS.get(path, ""))
            return bool((route and route.is_open) or (stream and stream.is_lasting))
        return not path.startswith("/v2/keys")

    async def _refuse(self, scope: Scope, api: str, wait_s: int, receive: Receive, send: Send) -> None:
        if api == "v1":  # has its own form of errors; see `rest.routing`
            await self._app({**scope, "state": {**scope["state"], "retry_after_s": wait_s}}, receive, send)
        else:
            await respond_error(send, OVER_LIMIT, [(b"retry-after", b"%d" % wait_s)])


def _is_watch(scope: Scope, api: str) -> bool:
    if api == "v2":
        return scope["method"] == "GET" and _WAITS.search(scope["query_string"]) is not None
    return scope["path"] in ("/v3/watch", "/v1/watch")


async def _if_vital(scope: Scope, api: str, receive: Receive) -> Receive | None:
    """For a health check, and for the renewal of a key of the v2 API, a `receive` that gives the body again."""
    is_probe = PROBES.get(PATHS.get(scope["path"], ""))
    if is_probe is None and (api, scope["method"]) != ("v2", "PUT"):
        return None
    try:
        body = await read_body(receive, PROBE_BYTES_MAX)
        if is_probe is None:
            is_vital = _REFRESHES.search(body + b"&" + scope["query_string"]) is not None
        else:
            is_vital = is_probe(_codec(scope["path"]).read.message(body).SerializeToString())
    except (BodyTooLarge, BadJson, CallFailed):
        return None
    unread: list[Message] = [{"type": "http.request", "body": body}]

    async def again() -> Message:
        return unread.pop() if unread else await receive()

    return again if is_vital else None


@cache
def _codec(path: str) -> Codec:
    return Codec.of(ROUTES[path])


def _key_in_url(scope: Scope) -> bytes:
    found = _KEY_IN_PATH.match(scope["raw_path"]) or _KEY_IN_QUERY.search(scope["query_string"])
    return unquote_to_bytes(found[found.lastindex or 0][:SEARCHED_BYTES]) if found else b""


def _key_in_body(body: bytes, api: str) -> bytes:
    found = _KEY_IN_JSON.search(body, 0, SEARCHED_BYTES)
    if found is None or api != "gateway":
        return found[1] if found else b""
    try:
        return base64.urlsafe_b64decode(found[1] + b"==")
    except ValueError:
        return b""
