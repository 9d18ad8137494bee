"""/v1/watch: changes as server-sent events, as JSON lines, or in one answer at a time.

A client that reconnects with the last complete revision misses nothing. Only the last event of a revision has an id. A
revision that was cut in the middle is therefore sent again as a whole.
"""

import json
import time
from collections.abc import AsyncIterator, Iterable
from typing import Annotated, Any, Final

from fastapi import Header, Query, Request
from fastapi.responses import JSONResponse, Response, StreamingResponse

from quorate.api.calls.protocols import Failed
from quorate.api.http.rest import models
from quorate.api.http.rest.following import Watcher, ended
from quorate.api.http.rest.moments import Who, moments_of
from quorate.api.http.rest.names import Prefix, lease_text, query_bytes, split
from quorate.api.http.rest.problems import TYPE, Problem
from quorate.api.http.rest.routing import api_router
from quorate.api.http.rest.store import Reader, Store
from quorate.proto import explore_pb2 as explore
from quorate.proto import kv_pb2
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.errors import Code
from quorate.wire.ranges import prefix_end

PROGRESS_S: Final = 15.0  # interval of progress events, which keep a connection alive and `since` current
ANSWER_S: Final = 5.0  # for the answer to a progress request
PAGE: Final = 500
SSE: Final = "text/event-stream"
LINES: Final = "application/x-ndjson"

router = api_router("Keys")

Event = dict[str, Any]
HELLO: Final[Event] = {"type": "hello"}


@router.get(
    "/watch",
    summary="Follow changes of keys",
    response_class=Response,
    responses={
        200: {
            "description": "Changes. `Accept` chooses the form; `application/json` answers after the first changes.",
            "content": {
                "application/json": {
                    "example": {
                        "revision": 8,
                        "events": [{"type": "put", "revision": 8, "key": "a", "value": "1", "end": True}],
                    }
                },
                SSE: {"example": 'id: 8\ndata: {"type":"put","revision":8,"key":"a","value":"1","end":true}\n\n'},
                LINES: {"example": '{"type":"put","revision":8,"key":"a","value":"1","end":true}\n'},
            },
        },
        410: {"model": models.Problem, "description": "Changes since that revision were compacted: read anew."},
    },
)
async def watch(
    request: Request,
    store: Reader,
    prefix: Prefix,
    key: Annotated[str, Query(description="Only this key.")] = "",
    since: Annotated[
        int | None, Query(ge=0, le=2**38, description="Send changes after this revision. Default: from now on.")
    ] = None,
    initial: Annotated[bool, Query(description="Begin with all existing keys, as `put` events.")] = False,
    previous: Annotated[bool, Query(description="Include the previous version with each change.")] = False,
    values: Annotated[bool, Query(description="Include the values.")] = True,
    who: Who = False,
    wait: Annotated[
        float, Query(ge=0, le=300, description="For `application/json`: maximum seconds to wait for changes.")
    ] = 10.0,
    last_event_id: Annotated[
        str | None, Header(description="Continue after this event. Browsers send it by themselves.")
    ] = None,
) -> Response:
    """Each event has a `type`: `put`, `delete`, `progress` (all changes up to `revision` were sent) or `problem`.

    `end` marks the last change of a revision. To continue, set `since` to this revision.
    """
    if last_event_id is not None:
        if not (last_event_id.isascii() and last_event_id.isdigit() and len(last_event_id) < 13):
            raise Failed(Code.INVALID_ARGUMENT, "Last-Event-ID has to be a revision")
        since, initial = int(last_event_id), False
    only = query_bytes(request, "key")
    first, end = (only, b"") if only else (prefix or b"\0", prefix_end(prefix))
    following = Following(store, first, end, previous, values, who)
    if since is not None:
        await _check_compaction(store, since)
    accept = request.headers.get("accept", "")
    if SSE in accept:
        return await _streamed(following, since, initial, SSE, _sse)
    if LINES in accept:
        return await _streamed(following, since, initial, LINES, _line)
    events, revision = await following.once(since, initial, wait)
    return JSONResponse({"revision": revision, "events": events}, headers={"Cache-Control": "no-store"})


class Following:
    """The changes of a range of keys for one client."""

    def __init__(
        self, store: Store, key: bytes, range_end: bytes, previous: bool, values: bool, who: bool = False
    ) -> None:
        self._store = store
        self._key = key
        self._range_end = range_end
        self._previous = previous
        self._values = values
        self._who = who

    async def events(self, since: int | None, initial: bool) -> AsyncIterator[Event]:
        """Endless events, beginning with `hello` once the caller's permission is checked. Raises Failed when the watch
        ends.
        """
        is_welcome = False
        if initial:
            async for event in self._present():
                if not is_welcome:
                    yield HELLO
                    is_welcome = True
                since = event["revision"] if event["type"] == "progress" else since
                yield event
        async with Watcher(self._store, self._request(since)) as watcher:
            if not is_welcome:
                yield HELLO
            if since is None:  # else a client that is disconnected before the first change could not resume
                yield {"type": "progress", "revision": watcher.since}
            while True:
                response = await watcher.next(PROGRESS_S)
                if response is None:
                    watcher.ask_progress()
                    response = await watcher.next(ANSWER_S)
                    if response is None:
                        continue
                for event in await self._told(response):
                    yield event

    async def once(self, since: int | None, initial: bool, wait_s: float) -> tuple[list[Event], int]:
        """The first changes, or none within the time, and the revision to continue from."""
        if initial:
            found = [event async for event in self._present()]
            return found[:-1], found[-1]["revision"]
        async with Watcher(self._store, self._request(since)) as watcher:
            ends_at = time.monotonic() + wait_s
            while True:
                response = await watcher.next(max(0.0, ends_at - time.monotonic()))
                if response is None:
                    watcher.ask_progress()
                    response = await watcher.next(ANSWER_S)
                    if response is None:
                        return [], watcher.since
                events = await self._told(response)
                changes = [event for event in events if event["type"] != "progress"]
                if changes:
                    return changes, changes[-1]["revision"]
                if events:
                    return [], events[-1]["revision"]

    def _request(self, since: int | None) -> rpc.WatchCreateRequest:
        return rpc.WatchCreateRequest(
            key=self._key,
            range_end=self._range_end,
            start_revision=0 if since is None else since + 1,
            prev_kv=self._previous,
        )

    async def _present(self) -> AsyncIterator[Event]:
        """All present keys, then a progress event with their revision."""
        request = rpc.RangeRequest(key=self._key, range_end=self._range_end, limit=PAGE)
        while True:
            page = await self._store.range(request)
            request.revision = request.revision or page.header.revision
            events = [{**self._change("put", kv), "initial": True} for kv in page.kvs]
            if self._who:
                await self._add_moments(events, page.kvs)
            for event in events:
                yield event
            if not page.more:
                break
            request.key = page.kvs[-1].key + b"\0"
        yield {"type": "progress", "revision": request.revision}

    async def _told(self, response: rpc.WatchResponse) -> list[Event]:
        if response.canceled:
            raise ended(response)
        if response.created:
            return []
        if not response.events:
            return [{"type": "progress", "revision": response.header.revision}]
        events = []
        for position, event in enumerate(response.events, 1):
            told = self._change("delete" if event.type == kv_pb2.Event.DELETE else "put", event.kv)
            if event.HasField("prev_kv"):
                told["before"] = {"mod_revision": event.prev_kv.mod_revision, **self._value(event.prev_kv)}
            following = response.events[position].kv.mod_revision if position < len(response.events) else 0
            if following != event.kv.mod_revision:
                told["end"] = True
            events.append(told)
        if self._who:
            await self._add_moments(events, (event.kv for event in response.events))
        return events

    async def _add_moments(self, events: list[Event], pairs: Iterable[kv_pb2.KeyValue]) -> None:
        """Add time, user and cause to the events of these pairs."""
        found = await moments_of(self._store, {kv.mod_revision: kv.key for kv in pairs})
        for event in events:
            event |= found.get(event["revision"], {})

    def _change(self, kind: str, kv: kv_pb2.KeyValue) -> Event:
        event: Event = {"type": kind, "revision": kv.mod_revision, **split("key", kv.key)}
        if kind == "put":
            event |= {"version": kv.version, "create_revision": kv.create_revision, **self._value(kv)}
            if kv.lease:
                event["lease"] = lease_text(kv.lease)
        return event

    def _value(self, kv: kv_pb2.KeyValue) -> dict[str, Any]:
        return {"size": len(kv.value), **(split("value", kv.value) if self._values else {})}


async def _check_compaction(store: Store, since: int) -> None:
    try:
        answer = await store.explore(rights=explore.Rights())
    except Problem:  # an older storage process: the watch itself will report it
        return
    if since + 1 < answer.compact_revision:
        raise await store.compacted()


async def _streamed(following: Following, since: int | None, initial: bool, media_type: str, write: Any) -> Response:
    """The events as a stream. An error before the first event gets its own HTTP status."""
    events = following.events(since, initial)
    hello = await anext(events)

    async def lines() -> AsyncIterator[bytes]:
        yield write(hello)
        try:
            async for event in events:
                yield write(event)
        except Failed as failed:
            kind = failed.kind if isinstance(failed, Problem) else Code(failed.code).name.lower().replace("_", "-")
            yield write({"type": "problem", "problem": TYPE + kind, "detail": failed.message})
        finally:
            await events.aclose()  # type: ignore[attr-defined]  # it is a generator

    headers = {"Cache-Control": "no-store", "X-Accel-Buffering": "no"}  # the second header is for nginx
    return StreamingResponse(lines(), media_type=media_type, headers=headers)


def _line(event: Event) -> bytes:
    return b"" if event["type"] == "hello" else json.dumps(event, ensure_ascii=False).encode() + b"\n"


def _sse(event: Event) -> bytes:
    if event["type"] == "hello":
        return b": following\n\n"  # shows proxies and browsers that the stream has begun
    head = ""
    if event["type"] in ("progress", "problem"):
        head = f"event: {event['type']}\n"
    if event.get("end") or event["type"] == "progress":
        head = f"id: {event['revision']}\n{head}"
    return f"{head}data: {json.dumps(event, ensure_ascii=False)}\n\n".encode()
