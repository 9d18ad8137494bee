"""/v1/tree, search, history, diff, revision, usage and hot: explore keys, their versions and their space."""

import time
from typing import Annotated, Final, Literal

from fastapi import Query
from pydantic import Field

from quorate.api.http.rest import past, revisions
from quorate.api.http.rest.models import NEXT, PARTIAL, REVISION, UNDERSTOOD, Difference, Model, Named, Version
from quorate.api.http.rest.names import Delimiter, KeyOfPath, Prefix, pack_start, start_of, text_of
from quorate.api.http.rest.revisions import OR_TIME, Point, PointOrZero, resolve
from quorate.api.http.rest.routing import api_router
from quorate.api.http.rest.store import Reader, RestStore
from quorate.keyfiles.writing import field_of
from quorate.node import times
from quorate.proto import explore_pb2 as explore
from quorate.wire.errors import CallFailed, Code

TAG: Final = "Explore"
CHILDREN_MAX: Final = 5000
SEARCH_S_MAX: Final = 30.0
USAGE_S: Final = 30.0
WORDS_MAX: Final = 16  # each is one pass over the keys or values

router = api_router(TAG)

Cursor = Annotated[str, Query(description="`next` of the previous page.")]


class Child(Model):
    """A key, or a folder with all keys in it."""

    name: str = Field(description="The path without the prefix, for display.", examples=["prod/"])
    path: str | None = Field(default=None, description="The key, or the prefix of a folder.", examples=["/app/prod/"])
    path_base64: str | None = Field(default=None, description="The path in base64, if it is not text.")
    folder: bool = Field(description="Whether it has keys below it.")
    keys: int = Field(description="Exact number of keys in it.", examples=[12])
    deleted: int | None = Field(
        default=None, description="Number of deleted keys that can be restored, with deleted=true."
    )
    mod_revision: int | None = Field(default=None, description="For a key: revision of its last change.")


class Tree(Model):
    """Folders and keys directly below a prefix. A folder with a single subfolder is merged with it."""

    revision: int = Field(description=REVISION)
    total: int = Field(description="Number of keys below the prefix.")
    partial: bool = Field(description=PARTIAL)
    children: list[Child] = Field(description="Folders and keys in byte order.")
    next: str | None = Field(default=None, description=NEXT)
    understood: str | None = Field(default=None, description=UNDERSTOOD)


class Hit(Named):
    """A key that matches the search."""

    mod_revision: int = Field(description="Revision of its last change.")


class Hits(Model):
    """The hits of a search so far, and the number of keys searched."""

    revision: int = Field(description=REVISION)
    hits: list[Hit] = Field(description="The keys that were found.")
    searched: int | None = Field(default=None, description="Number of keys searched so far.")
    total: int = Field(description="Number of keys to search.")
    partial: bool = Field(description=PARTIAL)
    complete: bool = Field(description="Whether the search is complete. Otherwise, continue with `next`.")
    next: str | None = Field(default=None, description=NEXT)


class KeyHistory(Named):
    """The versions of a key that were not compacted, newest first."""

    revision: int = Field(description=REVISION)
    oldest_revision: int = Field(description="The oldest revision that can be read.")
    versions: list[Version] = Field(description="The versions, newest first.")
    next: int | None = Field(default=None, description="`before` of the following page; missing on the last one.")
    understood: str | None = Field(default=None, description=UNDERSTOOD)


class Differences(Model):
    """The keys that differ between two revisions."""

    since: int = Field(description="The earlier revision.")
    until: int = Field(description="The later revision.")
    partial: bool = Field(description=PARTIAL)
    differences: list[Difference] = Field(description="Each key that differs, in byte order.")
    next: str | None = Field(default=None, description=NEXT)
    understood: str | None = Field(default=None, description=UNDERSTOOD)


class RevisionAt(Model):
    """The revision of the store at a time."""

    revision: int = Field(description="The last revision that was made in that second or before.", examples=[812])
    time: str = Field(description="The time as it was understood.", examples=["2026-03-01T14:05:00+01:00"])
    described: str = Field(description="The same for people.", examples=["2026-03-01 14:05:00 +01:00 (Europe/Berlin)"])


class Share(Model):
    """The space of one folder or key below the prefix."""

    name: str = Field(description="The path without the prefix, for display.")
    path: str | None = Field(default=None, description="The key, or the prefix of a folder.")
    path_base64: str | None = Field(default=None, description="The path in base64, if it is not text.")
    folder: bool = Field(description="Whether it has keys below it.")
    keys: int = Field(description="Number of keys in it.")
    bytes: int = Field(description="Bytes of the current versions, including keys.")
    history_bytes: int = Field(description="Bytes of older versions, which compaction frees.")
    changes: int = Field(description="Number of stored versions.")


class Usage(Model):
    """The space of each folder, the largest first. On a large store, an answer is reused for up to five minutes."""

    revision: int = Field(description="Revision of the figures.")
    partial: bool = Field(description=PARTIAL)
    complete: bool = Field(
        description="Whether the figures are complete. Otherwise, the limit of 30 seconds was reached."
    )
    bytes: int = Field(description="Of all current values below the prefix, also in children that are not listed.")
    history_bytes: int = Field(description="The same for old versions.")
    children: list[Share] = Field(description="Folders and keys, the largest first.")


class HotKey(Named):
    """The number of writes of a key."""

    changes: int = Field(description="Number of writes.")
    bytes: int = Field(description="Bytes of these writes.")
    mod_revision: int = Field(description="Revision of the last write.")


class Hot(Model):
    """The keys with the most writes among the newest changes."""

    revision: int = Field(description=REVISION)
    looked_at: int = Field(description="Number of changes examined.")
    partial: bool = Field(description=PARTIAL)
    keys: list[HotKey] = Field(description="The keys, the most written first.")


@router.get(
    "/tree", summary="List folders and keys below a prefix, with exact counts", response_model_exclude_none=True
)
async def read_tree(
    store: Reader,
    prefix: Prefix,
    delimiter: Delimiter = "/",
    limit: Annotated[int, Query(ge=1, le=CHILDREN_MAX, description="Maximum number of children.")] = 1000,
    cursor: Cursor = "",
    deleted: Annotated[bool, Query(description="Include deleted keys that can be restored.")] = False,
    revision: Annotated[
        PointOrZero, Query(description=f"The tree as of this revision; slow for a large, old one. 0: now. {OR_TIME}")
    ] = 0,
) -> Tree:
    question = explore.Tree(prefix=prefix, delimiter=delimiter.encode(), start=start_of(cursor), deleted=deleted)
    children: list[Child] = []
    if revision:
        if deleted:
            raise CallFailed.of(
                Code.INVALID_ARGUMENT, "deleted=true lists keys that are missing now: leave out revision"
            )
        question.limit = limit
        revision = await resolve(store, "revision", revision)
        async with store.alone(store.services.summing):
            answer = await past.tree(store, question, revision)
        children = [_child(prefix, child, deleted) async for child in store.budget.paced(answer.children)]
        return Tree(
            revision=revision,
            total=answer.total,
            partial=answer.partial,
            children=children,
            next=pack_start(answer.next),
        )
    while True:
        question.limit = limit - len(children)
        answer = await store.explore("local" if children else "current", tree=question)
        children += [_child(prefix, child, deleted) async for child in store.budget.paced(answer.children)]
        question.start = answer.next
        if not answer.next or len(children) >= limit or store.budget.has_page:
            break
    return Tree(
        revision=answer.revision,
        total=answer.total,
        partial=answer.partial,
        children=children,
        next=pack_start(answer.next),
    )


@router.get("/search", summary="Find keys by words in their names or values", response_model_exclude_none=True)
async def search(
    store: Reader,
    q: Annotated[
        str, Query(min_length=1, max_length=1000, description="Words that must all occur.", examples=["nginx"])
    ],
    prefix: Prefix,
    where: Annotated[Literal["keys", "values"], Query(alias="in", description="Search in keys or in values.")] = "keys",
    limit: Annotated[int, Query(ge=1, le=1000, description="Maximum number of hits.")] = 100,
    seconds: Annotated[float, Query(alias="time", gt=0, le=SEARCH_S_MAX, description="Time limit in seconds.")] = 1.0,
    cursor: Cursor = "",
) -> Hits:
    words = [word.encode(errors="replace") for word in dict.fromkeys(q.split())]
    if not 0 < len(words) <= WORDS_MAX:
        raise CallFailed.of(Code.INVALID_ARGUMENT, f"q has {len(words)} words: give 1 to {WORDS_MAX}")
    find = _search_values if where == "values" else _search_keys
    return await find(store, words, prefix, limit, seconds, start_of(cursor))


async def _search_keys(
    store: RestStore, words: list[bytes], prefix: bytes, limit: int, seconds: float, start: bytes
) -> Hits:
    ends_at = time.monotonic() + seconds
    question = explore.Find(prefix=prefix, words=words, start=start)
    hits: list[Hit] = []
    searched = 0
    while True:
        question.limit = limit - len(hits)
        answer = await store.explore("local" if searched else "current", find=question)
        hits += await _hits(store, answer)
        searched += answer.searched
        question.start = answer.next
        if not answer.next or len(hits) >= limit or time.monotonic() > ends_at or store.budget.has_page:
            break
    return Hits(
        revision=answer.revision,
        hits=hits,
        searched=searched,
        total=answer.total,
        partial=answer.partial,
        complete=not answer.next,
        next=pack_start(answer.next),
    )


async def _search_values(
    store: RestStore, words: list[bytes], prefix: bytes, limit: int, seconds: float, start: bytes
) -> Hits:
    if start and not (start.isdigit() and len(start) <= 19 and int(start) < 2**63):
        raise CallFailed.of(
            Code.INVALID_ARGUMENT, "cursor is not from a search in values: use `next` of the last answer"
        )
    question = explore.FindValues(
        prefix=prefix, words=words, limit=limit, time_ms=max(1, int(seconds * 1000)), below=int(start or b"0")
    )
    answer = await store.explore(way="heavy", find_values=question)
    return Hits(
        revision=answer.revision,
        hits=await _hits(store, answer),
        total=answer.total,
        partial=answer.partial,
        complete=not answer.next,
        next=pack_start(answer.next),
    )


@router.get(
    "/history/{key:path}", summary="List the versions of a key, including deletions", response_model_exclude_none=True
)
async def read_history(
    store: Reader,
    key: KeyOfPath,
    limit: Annotated[int, Query(ge=1, le=1000, description="Maximum number of versions.")] = 100,
    before: Annotated[
        PointOrZero, Query(description="Only versions before this revision, or up to this time. 0: all.")
    ] = 0,
    values: Annotated[bool, Query(description="Include the values.")] = False,
) -> KeyHistory:
    if isinstance(before, str):
        before = await resolve(store, "before", before) + 1
    answer = await store.explore(history=explore.History(key=key, below=before, limit=limit, values=values))
    if not answer.versions and not before:
        raise CallFailed.of(Code.NOT_FOUND, f"no history of key {text_of(key)}")
    return KeyHistory(
        **field_of("key", key),
        revision=answer.revision,
        oldest_revision=max(1, answer.compact_revision),
        versions=[Version.of(version, values) async for version in store.budget.paced(answer.versions)],
        next=int(answer.next) if answer.next else None,
    )


@router.get("/diff", summary="Compare the keys at two revisions", response_model_exclude_none=True)
async def compare(
    store: Reader,
    since: Annotated[Point, Query(description=f"The earlier revision. {OR_TIME}")],
    prefix: Prefix,
    until: Annotated[PointOrZero, Query(description=f"The later revision. 0: now. {OR_TIME}")] = 0,
    limit: Annotated[int, Query(ge=1, le=1000, description="Maximum number of keys.")] = 100,
    values: Annotated[bool, Query(description="Include the values.")] = False,
    cursor: Cursor = "",
) -> Differences:
    since, until = await resolve(store, "since", since), await resolve(store, "until", until)
    if until and since > until:
        raise CallFailed.of(Code.INVALID_ARGUMENT, f"since={since} has to be before until={until}")
    question = explore.Differences(
        key=prefix, prefix=True, since=since, until=until, limit=limit, values=values, start=start_of(cursor)
    )
    answer = await store.explore(differences=question)
    return Differences(
        since=since,
        until=until or answer.revision,
        partial=answer.partial,
        differences=[Difference.of(each, values) async for each in store.budget.paced(answer.differences)],
        next=pack_start(answer.next),
    )


@router.get("/revision", summary="Find the revision at a time")
async def find_revision(
    store: Reader,
    at: Annotated[str, Query(description=f"A past time, such as {times.EXAMPLES}.", examples=["10m"])],
    zone: Annotated[str, Query(description="For a time without a zone: `Europe/Berlin` or `-05:00`.")] = "UTC",
) -> RevisionAt:
    """The members have to record changes (--record-changes)."""
    try:
        default_zone = times.zone_named(zone.replace(" ", "+"))  # a query turns a plus into a space
    except times.BadTime as reason:
        raise revisions.bad_time("zone", str(reason)) from None
    found = await revisions.find(store, "at", at, default_zone)
    return RevisionAt(revision=found.revision, time=found.instant.isoformat(), described=times.describe(found.instant))


@router.get("/usage", summary="Sum up bytes by folder", response_model_exclude_none=True)
async def read_usage(store: Reader, prefix: Prefix, delimiter: Delimiter = "/") -> Usage:
    question = explore.Usage(prefix=prefix, delimiter=delimiter.encode(), time_ms=int(USAGE_S * 1000))
    answer = await store.explore(way="heavy", usage=question)
    shares = [
        Share(
            name=_name(prefix, child.path),
            **field_of("path", child.path),
            folder=child.folder,
            keys=child.keys,
            bytes=child.bytes,
            history_bytes=child.history_bytes,
            changes=child.changes,
        )
        async for child in store.budget.paced(answer.children)
    ]
    return Usage(
        revision=answer.revision,
        partial=answer.partial,
        complete=not answer.interrupted,
        bytes=answer.bytes,
        history_bytes=answer.history_bytes,
        children=shares,
    )


@router.get("/hot", summary="List the most written keys", response_model_exclude_none=True)
async def read_hot(
    store: Reader,
    prefix: Prefix,
    last: Annotated[int, Query(ge=1, le=100_000, description="Number of newest changes to examine.")] = 10_000,
    limit: Annotated[int, Query(ge=1, le=1000, description="Maximum number of keys.")] = 20,
) -> Hot:
    answer = await store.explore(way="heavy", hot=explore.Hot(prefix=prefix, last=last, limit=limit))
    keys = [
        HotKey(**field_of("key", child.path), changes=child.changes, bytes=child.bytes, mod_revision=child.mod_revision)
        async for child in store.budget.paced(answer.children)
    ]
    return Hot(revision=answer.revision, looked_at=answer.total, partial=answer.partial, keys=keys)


async def _hits(store: RestStore, answer: explore.Answer) -> list[Hit]:
    children = store.budget.paced(answer.children)
    return [Hit(**field_of("key", child.path), mod_revision=child.mod_revision) async for child in children]


def _child(prefix: bytes, child: explore.Child, with_deleted: bool) -> Child:
    return Child(
        name=_name(prefix, child.path),
        **field_of("path", child.path),
        folder=child.folder,
        keys=child.keys,
        deleted=child.deleted if with_deleted else None,
        mod_revision=child.mod_revision or None,
    )


def _name(prefix: bytes, path: bytes) -> str:
    return text_of(path[len(prefix) :] or path)
