"""/v1/watch: changes as server-sent events, as JSON lines, or in one answer at a time.

A client that reconnects with the last complete revision misses nothing. Only the last event of a revision has an id. A
revision that was cut in the middle is therefore sent again as a whole.
"""

import json
import time
from collections.abc import AsyncIterator, Iterable
from typing import Annotated, Any, Final

from fastapi import Header, Query, Request
from fastapi.responses import Response, StreamingResponse
from pydantic import Field

from quorate.api.http.rest import models
from quorate.api.http.rest.budget import json_bytes
from quorate.api.http.rest.models import Model, Who
from quorate.api.http.rest.names import Prefix, lease_text, query_bytes
from quorate.api.http.rest.problems import TYPE, RestError
from quorate.api.http.rest.revisions import OR_TIME, PointOrZero, resolve
from quorate.api.http.rest.routing import api_router, paced_json
from quorate.api.http.rest.store import PAIR_BYTES, Reader, RestStore, readable_parts
from quorate.api.http.rest.watchers import ended, watching
from quorate.keyfiles.writing import field_of
from quorate.proto import explore_pb2 as explore
from quorate.proto import kv_pb2
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.errors import CallFailed, Code
from quorate.wire.ranges import prefix_end

PROGRESS_S: Final = 15.0  # interval of progress events, which keep a connection alive and `since` current
ANSWER_S: Final = 5.0  # for the answer to a progress request
PAGE: Final = 500
RANGES_MAX: Final = 64  # separate ranges that one request follows, each with its own watcher
SSE: Final = "text/event-stream"
LINES: Final = "application/x-ndjson"
TEXT: Final = {"schema": {"type": "string"}}

router = api_router("Keys")

Event = dict[str, Any]
HELLO: Final[Event] = {"type": "hello"}


class Change(models.Named):
    """A change of a key. Only the document uses this model: an `Event` is cheaper to make."""

    type: str = Field(description="`put` or `delete`.", examples=["put"])
    revision: int = Field(description="Revision of the change.")
    value: str | None = Field(default=None, description="The new value, unless values=false.")
    value_base64: str | None = Field(default=None, description=models.VALUE_BASE64)
    size: int | None = Field(default=None, description="Bytes of the value.")
    version: int | None = Field(default=None, description="Changes since the key was created.")
    create_revision: int | None = Field(default=None, description="Revision at which the key was created.")
    lease: str | None = Field(default=None, description="Lease that the key is attached to, hexadecimal.")
    before: dict[str, Any] | None = Field(default=None, description="With previous: `mod_revision`, `size` and value.")
    initial: bool | None = Field(default=None, description="Whether the key existed before the watch began.")
    end: bool | None = Field(default=None, description="Whether this is the last change of its revision.")
    time: str | None = Field(default=None, description=models.TIME)
    user: str | None = Field(default=None, description=models.USER)
    cause: str | None = Field(default=None, description=models.CAUSE)


class Changes(Model):
    """The answer for `application/json`."""

    revision: int = Field(description="`since` of the next request.")
    events: list[Change] = Field(description="The changes, oldest first; none if `wait` has passed.")
    partial: bool | None = Field(default=None, description=models.PARTIAL)


@router.get(
    "/watch",
    summary="Follow changes of keys",
    response_class=Response,
    responses={
        200: {
            "model": Changes,
            "description": "Changes. `Accept` chooses the form; `application/json` answers after the first changes.",
            "content": {
                "application/json": {
                    "example": {
                        "revision": 8,
                        "events": [{"type": "put", "revision": 8, "key": "a", "value": "1", "end": True}],
                    }
                },
                SSE: {
                    **TEXT,
                    "example": 'id: 8\ndata: {"type":"put","revision":8,"key":"a","value":"1","end":true}\n\n',
                },
                LINES: {**TEXT, "example": '{"type":"put","revision":8,"key":"a","value":"1","end":true}\n'},
            },
        },
        410: {"model": models.Problem, "description": "Changes since that revision were compacted: read anew."},
    },
)
async def watch(
    request: Request,
    store: Reader,
    prefix: Prefix,
    key: Annotated[str | None, Query(description="Only this key.")] = None,
    since: Annotated[
        PointOrZero | None, Query(description=f"Send changes after this revision. Default: from now on. {OR_TIME}")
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

    `end` marks the last change of a revision. To continue, set `since` to this revision. A caller who may read
    only some keys below the prefix gets their changes, and `partial`.
    """
    if last_event_id is not None:
        if not (last_event_id.isascii() and last_event_id.isdigit() and len(last_event_id) < 13):
            raise CallFailed.of(Code.INVALID_ARGUMENT, "Last-Event-ID has to be a revision")
        since, initial = int(last_event_id), False
    if since is not None:
        since = await resolve(store, "since", since)
    only = query_bytes(request, "key")
    if only == b"" and query_bytes(request, "prefix") is None:  # clients generated up to 0.3.0 always send both
        raise CallFailed.of(Code.INVALID_ARGUMENT, "key is empty: name a key, or leave it out to follow all keys")
    whole = (only, b"") if only else (prefix or b"\0", prefix_end(prefix))
    ranges = await _readable(store, whole, since)
    following = Following(store, ranges, ranges != [whole], previous, values, who)
    accept = request.headers.get("accept", "")
    if request.state.is_head:
        return StreamingResponse((), media_type=next((t for t in (SSE, LINES) if t in accept), "application/json"))
    if SSE in accept:
        return await _streamed(following, since, initial, SSE, _sse)
    if LINES in accept:
        return await _streamed(following, since, initial, LINES, _line)
    events, revision = await following.once(since, initial, wait)
    answer = await paced_json(
        Changes.model_construct(revision=revision, events=events, partial=following.marks.get("partial")), store.budget
    )
    answer.headers["Cache-Control"] = "no-store"
    return answer


class Following:
    """The changes of some ranges of keys for one client."""

    def __init__(
        self,
        store: RestStore,
        ranges: list[tuple[bytes, bytes]],
        partial: bool,
        previous: bool,
        values: bool,
        who: bool,
    ) -> None:
        self.marks = {"partial": True} if partial else {}
        self._store = store
        self._ranges = ranges
        self._previous = previous
        self._values = values
        self._who = who

    async def events(self, since: int | None, initial: bool) -> AsyncIterator[Event]:
        """Endless events, beginning with `hello` once the caller's permission is checked. Raises CallFailed when the
        watch ends.
        """
        is_welcome = False
        if initial:
            async for event in self._present():
                self._store.budget.renew()
                if not is_welcome:
                    yield HELLO
                    is_welcome = True
                since = event["revision"] if event["type"] == "progress" else since
                yield event
        async with watching(self._store, self._requests(since)) as watcher:
            if not is_welcome:
                yield HELLO
            if since is None:  # else a client that is disconnected before the first change could not resume
                yield self._progress(watcher.since)
            while True:
                self._store.budget.renew()
                response = await watcher.next(PROGRESS_S)
                if response is None:
                    watcher.request_progress()
                    response = await watcher.next(ANSWER_S)
                    if response is None:
                        continue
                async for event in self._store.budget.paced(await self._events(response)):
                    yield event

    async def once(self, since: int | None, initial: bool, wait_s: float) -> tuple[list[Event], int]:
        """The first changes, or none within the time, and the revision to continue from."""
        if initial:
            found = [event async for event in self._present()]
            return found[:-1], found[-1]["revision"]
        async with watching(self._store, self._requests(since)) as watcher:
            ends_at = time.monotonic() + wait_s
            while True:
                response = await watcher.next(max(0.0, ends_at - time.monotonic()))
                if response is None:
                    watcher.request_progress()
                    response = await watcher.next(ANSWER_S)
                    if response is None:
                        return [], watcher.since
                events = await self._events(response, is_page=True)
                changes = [event for event in events if event["type"] != "progress"]
                if changes:
                    return changes, changes[-1]["revision"]
                if events:
                    return [], events[-1]["revision"]

    def _requests(self, since: int | None) -> list[rpc.WatchCreateRequest]:
        start = 0 if since is None else since + 1
        return [
            rpc.WatchCreateRequest(key=key, range_end=end, start_revision=start, prev_kv=self._previous)
            for key, end in self._ranges
        ]

    def _progress(self, revision: int) -> Event:
        return {"type": "progress", "revision": revision, **self.marks}

    async def _present(self) -> AsyncIterator[Event]:
        """All present keys, then a progress event with their revision."""
        request = rpc.RangeRequest(limit=PAGE)
        for request.key, request.range_end in self._ranges:
            while True:
                page = await self._store.page(request)
                request.revision = request.revision or page.header.revision
                pairs = self._store.budget.paced(page.kvs)
                events = [{**self._change("put", kv), "initial": True} async for kv in pairs]
                await self._add_moments(events, page.kvs)
                for event in events:
                    yield event
                if not page.more:
                    break
                request.key = page.kvs[-1].key + b"\0"
        yield self._progress(request.revision)

    async def _events(self, response: rpc.WatchResponse, is_page: bool = False) -> list[Event]:
        """The events of a response. A page ends with the revision that fills it."""
        if response.canceled:
            raise ended(response)
        if response.created:
            return []
        if not response.events:
            return [self._progress(response.header.revision)]
        budget = self._store.budget
        budget.note_wait()
        events = []
        async for position, event in budget.paced(enumerate(response.events, 1)):
            change = self._change("delete" if event.type == kv_pb2.Event.DELETE else "put", event.kv)
            if event.HasField("prev_kv"):
                change["before"] = {"mod_revision": event.prev_kv.mod_revision, **self._value(event.prev_kv)}
            events.append(change)
            if is_page:
                values = event.kv.value + event.prev_kv.value if self._values else b""
                budget.charge(PAIR_BYTES + json_bytes(event.kv.key + values))
            following = response.events[position].kv.mod_revision if position < len(response.events) else 0
            if following != event.kv.mod_revision:
                change["end"] = True
                if is_page and budget.has_page:
                    break
        await self._add_moments(events, (event.kv for event in response.events[: len(events)]))
        return events

    async def _add_moments(self, events: list[Event], pairs: Iterable[kv_pb2.KeyValue]) -> None:
        """Add time, user and cause to the events of these pairs, if the client wants them."""
        if self._who:
            found = await self._store.moments({kv.mod_revision: kv.key for kv in pairs})
            for event in events:
                event |= found.get(event["revision"], {})

    def _change(self, kind: str, kv: kv_pb2.KeyValue) -> Event:
        event: Event = {"type": kind, "revision": kv.mod_revision, **field_of("key", kv.key)}
        if kind == "put":
            event |= {"version": kv.version, "create_revision": kv.create_revision, **self._value(kv)}
            if kv.lease:
                event["lease"] = lease_text(kv.lease)
        return event

    def _value(self, kv: kv_pb2.KeyValue) -> dict[str, Any]:
        return {"size": len(kv.value), **(field_of("value", kv.value) if self._values else {})}


async def _readable(store: RestStore, whole: tuple[bytes, bytes], since: int | None) -> list[tuple[bytes, bytes]]:
    """The ranges to watch for this caller. Each watcher's permission is checked again when it is created."""
    try:
        answer = await store.explore("local" if since is None else "current", rights=explore.Rights())
    except RestError:  # an older storage process
        return [whole]
    if since is not None and since + 1 < answer.compact_revision:
        raise await store.compacted()
    parts = readable_parts(answer.grants, whole) if whole[1] else []
    if len(parts) > RANGES_MAX:
        detail = f"you may read {len(parts)} separate ranges here, a watch follows {RANGES_MAX}: use a longer prefix"
        raise RestError(400, "too-much", detail, Code.RESOURCE_EXHAUSTED)
    return parts or [whole]


async def _streamed(following: Following, since: int | None, initial: bool, media_type: str, write: Any) -> Response:
    """The events as a stream. An error before the first event gets its own HTTP status."""
    events = following.events(since, initial)
    hello = await anext(events)

    async def lines() -> AsyncIterator[bytes]:
        yield write(hello)
        try:
            async for event in events:
                yield write(event)
        except CallFailed as failed:
            kind = (
                failed.kind if isinstance(failed, RestError) else Code(failed.error.code).name.lower().replace("_", "-")
            )
            yield write({"type": "problem", "problem": TYPE + kind, "detail": failed.error.text})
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
