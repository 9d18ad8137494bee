"""/v1/keys: keys as text for curl, with GET, PUT, PATCH and DELETE on paths, conditions as If-Match, and pages.

Requests are calls of etcd's KV service. Revisions, linearizable reads, permissions and error texts are therefore
the same. A key is the rest of the path, where percent-encoding stands for any byte. A value is the unchanged body.
"""

import asyncio
import random
import time
from typing import Annotated, Any, Final

from fastapi import Query, Request
from fastapi.responses import JSONResponse, Response

from quorate.api.http.rest import deletion, json_text, models
from quorate.api.http.rest.conditions import ABSENT, ANY, Conditions, revisions_of, tag_of
from quorate.api.http.rest.models import Deleted, Page, Pair, Stored, Who
from quorate.api.http.rest.names import (
    Cursor,
    KeyOfPath,
    Prefix,
    RequiredPrefix,
    lease_id,
    lease_text,
    text_of,
)
from quorate.api.http.rest.problems import RestError
from quorate.api.http.rest.revisions import OR_TIME, PointOrZero, resolve
from quorate.api.http.rest.routing import LARGE_BODY, Conditional, api_router, check_json, precondition_failed
from quorate.api.http.rest.store import Reader, RestStore, Writer
from quorate.proto import kv_pb2
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.errors import CallFailed, Code
from quorate.wire.ranges import prefix_end

TAG: Final = "Keys"
_ANY_OBJECT: Final = {"type": "object", "additionalProperties": True}
LIMIT_DEFAULT: Final = 100
LIMIT_MAX: Final = 10_000
PATCH_S: Final = 10.0  # of new tries, while other clients change the same value
BACKOFF_S_MAX: Final = 0.1
TTL_MAX: Final = 9_000_000_000  # seconds; etcd's limit

Revision = Annotated[PointOrZero, Query(description=f"Read the state at this revision. 0: now. {OR_TIME}")]
Serializable = Annotated[bool, Query(description="Read this member's own state, which may be stale.")]

_ABSENT: Final[dict[int | str, dict[str, Any]]] = {404: {"model": models.Problem, "description": "No such key."}}
_CONFLICT: Final[dict[int | str, dict[str, Any]]] = {
    412: {"model": models.Problem, "description": "The condition does not hold."}
}

router = api_router(TAG)


@router.get("/keys", summary="List keys, a page at a time", response_model_exclude_none=True)
async def list_keys(
    store: Reader,
    prefix: Prefix,
    limit: Annotated[int, Query(ge=1, le=LIMIT_MAX, description="Maximum number of keys on the page.")] = LIMIT_DEFAULT,
    cursor: Annotated[str, Query(description="`next` of the previous page. Prefix and revision stay the same.")] = "",
    keys_only: Annotated[bool, Query(description="Omit the values.")] = False,
    revision: Revision = 0,
    serializable: Serializable = False,
) -> Page:
    if cursor:
        start = Cursor.parse(cursor)
    else:
        start = Cursor(await resolve(store, "revision", revision), prefix, prefix_end(prefix))
    wanted = rpc.RangeRequest(
        key=start.key or b"\0",
        range_end=start.range_end,
        limit=limit,
        revision=start.revision,
        keys_only=keys_only,
        serializable=serializable,
    )
    found = await store.page(wanted)
    pairs = [Pair.of(kv, without_value=keys_only) async for kv in store.budget.paced(found.kvs)]
    at = start.revision or found.header.revision
    following = Cursor(at, found.kvs[-1].key + b"\0", start.range_end).text() if found.more else None
    return Page(keys=pairs, revision=at, count=found.count, next=following)


@router.get(
    "/keys/{key:path}",
    summary="Read one key",
    responses={
        200: {
            "model": Pair,
            "content": {"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}},
        },
        304: {"description": "If-None-Match names the key's ETag."},
        **_ABSENT,
        **_CONFLICT,
    },
)
async def read_key(
    store: Reader,
    key: KeyOfPath,
    revision: Revision = 0,
    serializable: Serializable = False,
    raw: Annotated[bool, Query(description="Return only the bytes of the value.")] = False,
    who: Who = False,
) -> Response:
    at = await resolve(store, "revision", revision)
    kv = await _present(store, rpc.RangeRequest(key=key, revision=at, serializable=serializable))
    headers = {"ETag": tag_of(kv.mod_revision)}
    if raw:
        return Response(kv.value, media_type="application/octet-stream", headers=headers | RAW_HEADERS)
    pair = Pair.of(kv).model_dump(exclude_none=True)
    if store.understood:
        pair["understood"] = store.understood[0]
    if who:
        pair |= (await store.moments({kv.mod_revision: kv.key})).get(kv.mod_revision, {})
    return JSONResponse(pair, headers=headers)


RAW_HEADERS: Final = {"X-Content-Type-Options": "nosniff", "Content-Security-Policy": "sandbox; default-src 'none'"}


@router.put(
    "/keys/{key:path}",
    summary="Store a value",
    dependencies=LARGE_BODY,
    responses={**_CONFLICT, 200: {"model": Stored}, 201: {"model": Stored, "description": "The key is new."}},
    openapi_extra=models.VALUE_BODY,
)
async def store_key(
    request: Request,
    store: Writer,
    key: KeyOfPath,
    conditions: Conditional,
    lease: Annotated[str, Query(pattern="^[0-9a-fA-F]{1,16}$", description="Lease, hexadecimal.")] = "0",
    ttl: Annotated[int, Query(ge=0, le=TTL_MAX, description="Seconds to live, by a new lease for this key.")] = 0,
) -> Response:
    value = await request.body()
    if not value and not {"content-length", "transfer-encoding"} & set(request.headers):
        raise CallFailed.of(
            Code.INVALID_ARGUMENT, "the value is missing; send it as the body, an empty one with `curl -d ''`"
        )
    granted = 0
    if ttl:
        if int(lease, 16):
            raise CallFailed.of(Code.INVALID_ARGUMENT, "lease and ttl exclude each other")
        answer = await store.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=ttl), rpc.LeaseGrantResponse)
        granted = answer.ID
    put = rpc.PutRequest(key=key, value=value, lease=granted or lease_id(lease), prev_kv=True)
    try:
        stored = await _put(store, conditions, put)
    except CallFailed:
        if granted:
            await store.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=granted), rpc.LeaseRevokeResponse)
        raise
    stored.lease = lease_text(granted) if granted else None
    return _stored(stored)


@router.patch(
    "/keys/{key:path}",
    summary="Change a part of a JSON value",
    dependencies=LARGE_BODY,
    responses={**_ABSENT, **_CONFLICT, 200: {"model": Stored}},
    openapi_extra={
        "requestBody": {
            "description": "A merge patch (RFC 7396): fields to set, null for those to remove.",
            "required": True,
            "content": {"application/merge-patch+json": {"schema": _ANY_OBJECT, "example": {"replicas": 3}}},
        }
    },
)
async def patch_key(request: Request, store: Writer, key: KeyOfPath, conditions: Conditional) -> Response:
    """The change is atomic, and all other bytes of the value stay as they are."""
    if request.headers.get("content-type", "").lower().startswith("application/json-patch"):
        detail = 'a JSON Patch (RFC 6902) would replace the value: send a merge patch, such as {"replicas": 3}'
        raise RestError(415, "not-a-merge-patch", detail, Code.INVALID_ARGUMENT)
    patch = await request.body()
    await check_json(patch, store)
    began = time.monotonic()
    while (tried_s := time.monotonic() - began) < PATCH_S:
        if tried_s > PATCH_S / 1000:
            await asyncio.sleep(random.uniform(0, min(tried_s, BACKOFF_S_MAX)))  # noqa: S311 - only spreads the tries
        kv = await _present(store, rpc.RangeRequest(key=key))
        tag = tag_of(kv.mod_revision)
        if conditions.fails_match(tag) or conditions.fails_none_match(tag):
            raise precondition_failed(conditions, tag)
        store.budget.hold(len(patch))
        store.budget.charge(2 * len(kv.value))
        try:
            value = await json_text.merged(kv.value.decode(), patch.decode("utf-8-sig"), store.budget.pause)
        except ValueError as error:
            detail = f"the value of {text_of(key)} is no JSON: {error}"
            raise RestError(415, "not-json", detail, Code.INVALID_ARGUMENT) from None
        put = rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value.encode(), ignore_lease=True))
        unchanged = rpc.Compare(key=key, target=rpc.Compare.MOD, mod_revision=kv.mod_revision)
        answer = await store.txn(rpc.TxnRequest(compare=[unchanged], success=[put]))
        if answer.succeeded:
            return _stored(Stored.of(key, answer.header.revision, created=False))
    detail = f"others kept changing {text_of(key)} for {PATCH_S:g} s; the patch was not applied"
    raise RestError(409, "contended", detail, Code.ABORTED)


@router.delete(
    "/keys/{key:path}", summary="Delete one key", responses={200: {"model": Deleted}, **_ABSENT, **_CONFLICT}
)
async def delete_key(store: Writer, key: KeyOfPath, conditions: Conditional) -> Response:
    delete = rpc.DeleteRangeRequest(key=key)
    if conditions == Conditions():
        gone = await store.delete(delete)
        deleted, revision = gone.deleted, gone.header.revision
    else:
        answer = await _guarded(store, key, conditions, rpc.RequestOp(request_delete_range=delete))
        deleted, revision = answer.responses[0].response_delete_range.deleted, answer.header.revision
    if not deleted:
        raise _absent(key)
    return JSONResponse(Deleted(deleted=deleted, revision=revision).model_dump(exclude_none=True))


@router.delete("/keys", summary="Delete all keys with a prefix", responses=_CONFLICT, response_model_exclude_none=True)
async def delete_keys(
    store: Writer,
    prefix: RequiredPrefix,
    expect: Annotated[int | None, Query(ge=0, description="Delete only if there are exactly this many keys.")] = None,
    dry_run: Annotated[bool, Query(description="Only report how many keys there are, and the first ones.")] = False,
) -> Deleted:
    """The prefix `test` also matches `test2/a`. If there is a folder `test/` and such neighbours, the request deletes
    nothing unless `expect` gives the number of keys.
    """
    if dry_run:
        return await deletion.preview(store, prefix)
    return await deletion.delete_prefix(store, prefix, expect)


async def _guarded(store: RestStore, key: bytes, conditions: Conditions, operation: rpc.RequestOp) -> rpc.TxnResponse:
    """Run the operation in one transaction with the conditions. Raises CallFailed if they are false."""
    read = rpc.RangeRequest(key=key, keys_only=True)

    def compare(result: rpc.Compare.CompareResult.ValueType, revision: int) -> rpc.Compare:
        return rpc.Compare(key=key, target=rpc.Compare.MOD, result=result, mod_revision=revision)  # 0 if it is absent

    compares = [compare(rpc.Compare.NOT_EQUAL, each) for each in revisions_of(conditions.none_match or ())]
    if conditions.none_match == ANY or conditions.match == ABSENT:
        compares.append(compare(rpc.Compare.EQUAL, 0))
    if conditions.match == ANY:
        compares.append(compare(rpc.Compare.GREATER, 0))
    elif conditions.match and conditions.match != ABSENT:
        revisions = revisions_of(conditions.match)
        if len(revisions) > 1:  # a transaction has no "or"
            revisions = [kv.mod_revision for kv in (await store.range(read)).kvs if kv.mod_revision in revisions]
        compares.append(compare(rpc.Compare.EQUAL, revisions[0] if revisions else -1))
    answer = await store.txn(
        rpc.TxnRequest(compare=compares, success=[operation], failure=[rpc.RequestOp(request_range=read)])
    )
    if answer.succeeded:
        return answer
    if found := answer.responses[0].response_range.kvs:
        raise precondition_failed(conditions, tag_of(found[0].mod_revision))
    # RFC 9110, 13.2.1: conditions do not apply to a request that fails without them.
    raise precondition_failed(conditions, None, exists=False) if operation.HasField("request_put") else _absent(key)


def _absent(key: bytes) -> CallFailed:
    return CallFailed.of(Code.NOT_FOUND, f"no key {text_of(key)}")


async def _present(store: RestStore, request: rpc.RangeRequest) -> kv_pb2.KeyValue:
    found = await store.range(request)
    if not found.kvs:
        raise _absent(request.key)
    return found.kvs[0]


async def _put(store: RestStore, conditions: Conditions, put: rpc.PutRequest) -> Stored:
    if conditions == Conditions():
        stored = await store.put(put)
        revision = stored.header.revision
    else:
        answer = await _guarded(store, put.key, conditions, rpc.RequestOp(request_put=put))
        stored, revision = answer.responses[0].response_put, answer.header.revision
    return Stored.of(put.key, revision, created=not stored.HasField("prev_kv"))


def _stored(stored: Stored) -> Response:
    status = 201 if stored.created else 200
    return JSONResponse(stored.model_dump(exclude_none=True), status, {"ETag": tag_of(stored.mod_revision)})
