"""/v2/keys: one request to the store of the v2 API, or a wait for its next events."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Any, Final, Protocol

from quorate.api.http.asgi import (
    BodyTooLarge,
    BodyTooSlow,
    Header,
    Receive,
    Scope,
    Send,
    read_body,
    respond,
    until_gone,
)
from quorate.api.http.v2 import answers
from quorate.api.http.v2.access import V2Access
from quorate.api.http.v2.answers import JSON
from quorate.api.http.v2.forms import METHODS_WITH_FORM, Parameters, form_of
from quorate.api.http.v2.paths import KEYS as PREFIX
from quorate.api.http.v2.paths import decoded_path
from quorate.wire.v2 import KEYS, Ecode, Event, V2Error, V2Method, V2Request, Wait

METHODS: Final = ("HEAD", "GET", "PUT", "POST", "DELETE")
FORM_BYTES_MAX: Final = 10 << 20  # Go's limit of a form

_WRITES: Final = {"PUT": V2Method.PUT, "POST": V2Method.POST, "DELETE": V2Method.DELETE}
_WITHOUT_VALUE: Final = ("set", "compareAndSwap", "create", "update")  # what noValueOnSuccess concerns


class V2Calls(Protocol):
    """See `calls.v2.V2Store`."""

    is_stopping: asyncio.Event

    async def do(self, request: V2Request) -> Event: ...

    async def wait(self, wait: Wait) -> Event: ...


class KeysApp:
    """The ASGI application for /v2/keys and everything below it."""

    def __init__(self, store: V2Calls, access: V2Access, cluster_id: Callable[[], int]) -> None:
        self._store = store
        self._access = access
        self._cluster_id = cluster_id

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["method"] not in METHODS:
            answer = answers.wrong_method(METHODS)
            await respond(send, answer.status, answer.headers, answer.body)
            return
        cluster = (b"x-etcd-cluster-id", b"%x" % self._cluster_id())
        key = decoded_path(scope).removeprefix(PREFIX)
        try:
            form = await _form(scope, receive)
            request, wait = _request(scope["method"], key.encode(errors="surrogateescape"), form)
            await self._check_access(scope, key, request.recursive)
            if wait is not None:
                await self._follow(wait, form.flag(b"stream"), receive, send, cluster)
                return
            event = await self._store.do(request)
        except V2Error as error:
            answer = answers.store_error(error)
            await respond(send, answer.status, (cluster, *answer.headers), answer.body)
            return
        body = event.body
        if form.flag(b"noValueOnSuccess") and event.action in _WITHOUT_VALUE:
            body = b'{"action":"%b"}' % event.action.encode()
        await respond(send, 201 if event.is_created else 200, _headers(event, cluster), body + b"\n")

    async def _check_access(self, scope: Scope, key: str, recursive: bool) -> None:
        """V2Error unless the client may do this."""
        authorization = next((value for name, value in scope["headers"] if name == b"authorization"), b"")
        common_name = scope.get("state", {}).get("common_name", "")
        if not await self._access.may(scope["method"], key, recursive, authorization.decode("latin-1"), common_name):
            raise V2Error(Ecode.UNAUTHORIZED, b"Insufficient credentials")

    async def _follow(self, wait: Wait, is_stream: bool, receive: Receive, send: Send, cluster: Header) -> None:
        """Answer with the next event, or with all events as they happen.

        The head is sent at once: from then on a client knows that it misses nothing. An error can only end the answer.
        """
        now = await self._store.wait(wait)
        await send({"type": "http.response.start", "status": 200, "headers": _headers(now, cluster)})
        await send({"type": "http.response.body", "body": b"", "more_body": True})
        wait = wait._replace(since_index=wait.since_index or now.etcd_index + 1, start_index=now.etcd_index)
        gone = asyncio.ensure_future(until_gone(receive))
        stopping = asyncio.ensure_future(self._store.is_stopping.wait())
        try:
            with contextlib.suppress(V2Error):
                while (event := await self._next(wait, gone, stopping)) is not None:
                    await send({"type": "http.response.body", "body": event.body + b"\n", "more_body": True})
                    if not is_stream:
                        break
                    wait = wait._replace(since_index=event.etcd_index + 1)
            if not gone.done():
                await send({"type": "http.response.body", "body": b""})
        finally:
            gone.cancel()
            stopping.cancel()

    async def _next(self, wait: Wait, *ends: asyncio.Future[Any]) -> Event | None:
        """The next event, or None if one of the `ends` comes before."""
        answer = asyncio.ensure_future(self._store.wait(wait))
        try:
            await asyncio.wait({answer, *ends}, return_when=asyncio.FIRST_COMPLETED)
            return answer.result() if answer.done() else None
        finally:
            answer.cancel()


async def _form(scope: Scope, receive: Receive) -> Parameters:
    """The parameters of a request. Raises V2Error if they cannot be read."""
    body = b""
    if scope["method"] in METHODS_WITH_FORM:
        try:
            body = await read_body(receive, FORM_BYTES_MAX)
        except BodyTooLarge:
            raise V2Error(Ecode.INVALID_FORM, b"http: POST too large") from None
        except BodyTooSlow as slow:
            raise V2Error(Ecode.INVALID_FORM, slow.error.text.encode()) from None
    return form_of(scope["method"], scope["headers"], body, scope["query_string"])


def _request(method: str, path: bytes, form: Parameters) -> tuple[V2Request, Wait | None]:
    """The request of a form, checked in etcd's order. The Wait is there if the client waits for events."""
    prev_index = form.number(b"prevIndex", Ecode.INDEX_NAN)
    wait_index = form.number(b"waitIndex", Ecode.INDEX_NAN)
    recursive, is_sorted, waits, is_dir, has_quorum, _ = map(
        form.flag, (b"recursive", b"sorted", b"wait", b"dir", b"quorum", b"stream")
    )
    if waits and method != "GET":
        raise V2Error(Ecode.INVALID_FIELD, b'"wait" can only be used with GET requests')
    if b"prevValue" in form and not form.text(b"prevValue"):
        raise V2Error(Ecode.PREV_VALUE_REQUIRED, b'"prevValue" cannot be empty')
    form.flag(b"noValueOnSuccess")
    ttl = form.number(b"ttl", Ecode.TTL_NAN) if form.text(b"ttl") else None
    prev_exist = form.flag(b"prevExist", is_quoted=False) if b"prevExist" in form else None
    refresh = form.flag(b"refresh", is_quoted=False)
    if refresh and form.text(b"value"):
        raise V2Error(Ecode.REFRESH_VALUE, b"A value was provided on a refresh")
    if refresh and ttl is None:
        raise V2Error(Ecode.REFRESH_TTL_REQUIRED, b"No TTL value set")
    request = V2Request(
        _WRITES.get(method) or (V2Method.QGET if has_quorum and method == "GET" else V2Method.GET),
        KEYS + path.rstrip(b"/"),
        form.text(b"value"),
        is_dir=is_dir,
        ttl=ttl,
        prev_exist=prev_exist,
        prev_value=form.text(b"prevValue"),
        prev_index=prev_index,
        refresh=refresh,
        recursive=recursive,
        is_sorted=is_sorted,
    )
    is_wait = waits and not has_quorum  # a read through the log never waits
    return request, Wait(request.path, recursive, wait_index) if is_wait else None


def _headers(event: Event, cluster: Header) -> tuple[Header, ...]:
    return (
        cluster,
        JSON,
        (b"x-etcd-index", b"%d" % event.etcd_index),
        (b"x-raft-index", b"%d" % event.raft_index),
        (b"x-raft-term", b"%d" % event.raft_term),
    )
