"""/v1/export and import: keys in the files of `quoratectl export` and `import`, with the caller's rights."""

import asyncio
import re
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractContextManager, aclosing, nullcontext
from io import StringIO
from typing import Annotated, Final, Literal

from fastapi import Query, Request
from fastapi.responses import StreamingResponse
from pydantic import Field

from quorate.api.http.asgi import Disconnected
from quorate.api.http.rest import models
from quorate.api.http.rest.budget import VALUES_PER_REQUEST
from quorate.api.http.rest.models import Model, Named
from quorate.api.http.rest.names import REVISION_MAX, Prefix, query_bytes
from quorate.api.http.rest.problems import RestError, kind_of
from quorate.api.http.rest.revisions import OR_TIME, PointOrZero, resolve
from quorate.api.http.rest.routing import FILE_BODY, api_router
from quorate.api.http.rest.store import Reader, RestStore
from quorate.keyfiles import changes, outcome, reading
from quorate.keyfiles.changes import ImportPlan, KeyChanged, Newer, Outdated
from quorate.keyfiles.documents import BadFile
from quorate.keyfiles.reading import CannotPrune, KeyFile
from quorate.keyfiles.writing import WRITERS
from quorate.node import text_files
from quorate.proto import rpc_pb2 as rpc
from quorate.proto.kv_pb2 import KeyValue
from quorate.wire import errors
from quorate.wire.errors import CallFailed, Code
from quorate.wire.ranges import prefix_end

KEYS_MAX: Final = outcome.UNDO_KEYS_MAX  # in a file, and below a prefix that is pruned
STEPS_MAX: Final = 2 * KEYS_MAX + 100  # a map takes two for each key; a file may also repeat one key without end
EXPANSION_MAX: Final = 4  # of the largest body; aliases of YAML repeat a value
NAME_CHARACTERS_MAX: Final = 60
UNKNOWN_OUTCOMES: Final = (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED, Code.CANCELLED)
EXPORT: Final = {"schema": {"type": "object"}}
FILE: Final = {
    "text/plain": {"schema": {"type": "string"}, "example": '{"app/color": "blue"}'},
    "application/octet-stream": {"schema": {"type": "string", "format": "binary"}},
}

router = api_router("Keys")


class ImportedKey(Named):
    """A key that differs between the file and the store."""

    change: str = Field(description="`added`, `changed` or `deleted`.")
    newer: bool | None = Field(default=None, description="Whether the key was changed after the file was made.")


class Imported(Model):
    """The result of an import, or with dry_run its effect."""

    added: int = Field(description="Number of new keys.")
    changed: int = Field(description="Number of keys with another value.")
    deleted: int = Field(description="Number of keys that `prune` deletes.")
    unchanged: int = Field(description="Number of keys that are as in the file already.")
    left_out: int = Field(description="Number of keys that are skipped because of a lease.")
    newer: int = Field(description="Number of differing keys that were written or deleted after the file was made.")
    warnings: list[str] | None = Field(default=None, description="Effects that the file may not be meant to have.")
    revision: int = Field(description="Revision of the last change; with dry_run, the value for `previewed`.")
    revision_before: int | None = Field(default=None, description="If keys were changed: `to` for `/v1/undo`.")
    undo: str | None = Field(default=None, description="If keys were changed: a command that takes the import back.")
    differences: list[ImportedKey] | None = Field(default=None, description="With dry_run: each key to change.")


@router.get(
    "/export",
    summary="Download the keys below a prefix as a file",
    response_class=StreamingResponse,
    responses={
        200: {
            "description": "The file. After a later error, the connection ends before it.",
            "content": {"application/json": EXPORT, "application/yaml": EXPORT},
        }
    },
)
async def export_keys(
    request: Request,
    store: Reader,
    prefix: Prefix,
    revision: Annotated[PointOrZero, Query(description=f"The keys as of this revision. 0: now. {OR_TIME}")] = 0,
    syntax: Annotated[Literal["json", "yaml"], Query(alias="format", description="The syntax of the file.")] = "json",
) -> StreamingResponse:
    """Any number of keys, all of one revision. The caller needs the permission to read the whole prefix."""
    wanted = await resolve(store, "revision", revision)
    counted = await store.range(_range(prefix, wanted, count_only=True))
    at = wanted or counted.header.revision
    name = "-".join(re.findall(r"[A-Za-z0-9_]+", prefix.decode("latin-1")))[:NAME_CHARACTERS_MAX] or "keys"
    headers = {"Cache-Control": "no-store", "Content-Disposition": f'attachment; filename="{name}-{at}.{syntax}"'}
    content = () if request.state.is_head else _file(store, prefix, at, syntax)
    return StreamingResponse(content, headers=headers, media_type=f"application/{syntax}")


@router.post(
    "/import",
    summary="Write the keys of a file",
    dependencies=FILE_BODY,
    response_model_exclude_none=True,
    responses={409: {"model": models.Problem, "description": "A key is newer than the file or the dry run."}},
    openapi_extra={"requestBody": {"required": True, "content": FILE}},
)
async def import_keys(
    request: Request,
    store: Reader,
    _prefix: Annotated[
        str | None,
        Query(alias="prefix", min_length=1, description="All keys have to be below it. Default: that of an export."),
    ] = None,
    prune: Annotated[bool, Query(description="Delete the keys below the prefix that the file lacks.")] = False,
    leased: Annotated[bool, Query(description="Also write and delete keys that are on a lease.")] = False,
    newer: Annotated[
        Newer | None, Query(description="For keys that were written after the file was made. Default: fail.")
    ] = None,
    dry_run: Annotated[bool, Query(description="Change nothing; only list the keys that would change.")] = False,
    previewed: Annotated[
        int | None, Query(ge=1, le=REVISION_MAX, description="`revision` of the dry run: fail if that is outdated.")
    ] = None,
) -> Imported:
    """The body is an export, a map or list of keys and values, an answer of `/v1/keys`, or the output of
    `etcdctl get -w json` or `consul kv export`. It may have 10,000 keys and the size of one request, 2 MiB by default.
    A bad or outdated file changes nothing.
    """
    if not dry_run:
        store.check_writing()
    await store.check_login()
    keys = _Keys(store)
    async with store.alone(store.services.importing):
        try:
            file = await _read(store, await request.body())
            plan = await changes.compare(keys, file, file.scope(query_bytes(request, "prefix"), prune, "%s"), leased)
            await changes.review(keys, file, plan, newer)
            if dry_run:
                return Imported.model_validate({**outcome.answer(plan), "differences": outcome.differences(plan)})
            if newer is None:
                changes.check_newer(plan, "%s")
            await _check_preview(keys, plan, previewed)
            batches = list(changes.batches(plan.changes, keys.writes_max))
            await changes.dry_run(keys, batches, has_user=True)
            # An import that has begun is finished, even if its client disconnects.
            await asyncio.shield(_write(keys, plan, batches))
        except BadFile as fault:
            raise _bad_file(str(fault)) from None
        except Outdated as reason:
            raise RestError(409, "file-outdated", f"{reason} (nothing was changed)", Code.ABORTED) from None
        except CannotPrune as reason:
            raise RestError(400, "bad-parameter", str(reason), Code.INVALID_ARGUMENT) from None
    return Imported(**outcome.answer(plan))


class _Keys:
    """The store of a request, for an import (`keyfiles.changes.KeyStore`)."""

    def __init__(self, store: RestStore) -> None:
        self._store = store
        self.writes_max = store.services.txn_ops_max
        self.reads_max = min(self.writes_max, VALUES_PER_REQUEST)  # the stored values may have any size

    async def count(self, prefix: bytes) -> tuple[int, int]:
        answer = await self._store.range(_range(prefix, 0, count_only=True))
        if answer.count > KEYS_MAX:
            raise _too_many(f"the prefix to prune has more than {KEYS_MAX} keys")
        return answer.count, answer.header.revision

    async def below(self, prefix: bytes, revision: int) -> AsyncIterator[Sequence[KeyValue]]:
        async with aclosing(self._store.parts(_range(prefix, revision))) as parts:
            async for part in parts:
                await self._store.budget.pause()
                yield part.kvs

    async def write(self, request: rpc.TxnRequest) -> rpc.TxnResponse:
        try:
            return await self._store.txn(request)
        except CallFailed as failed:
            changes.raise_if_too_large(failed.error.code, failed.error.text)
            raise

    read = write

    def progress(self, label: str, total: int) -> AbstractContextManager[Callable[[int], None]]:
        return nullcontext(lambda _steps: None)


def _range(prefix: bytes, revision: int, count_only: bool = False) -> rpc.RangeRequest:
    key, range_end = prefix or b"\0", prefix_end(prefix)
    return rpc.RangeRequest(key=key, range_end=range_end, revision=revision, count_only=count_only)


async def _file(store: RestStore, prefix: bytes, revision: int, syntax: str) -> AsyncIterator[bytes]:
    text = StringIO()

    def written() -> bytes:
        data = text.getvalue().encode()
        text.seek(0)
        text.truncate()
        return data

    writer = WRITERS[syntax](text)
    try:
        async with aclosing(store.parts(_range(prefix, revision))) as parts:
            async for part in parts:
                async for pair in store.budget.paced(part.kvs):
                    writer.add(pair)
                yield written()
                store.budget.renew_time()
    except CallFailed:  # the status is sent; an answer without its end is a failed download for every client
        raise Disconnected from None
    writer.end(prefix, revision)
    yield written()


async def _read(store: RestStore, body: bytes) -> KeyFile:
    try:
        text = text_files.decode(body)
    except ValueError as error:
        raise _bad_file(str(error)) from None
    file, bytes_max = KeyFile(), EXPANSION_MAX * store.services.value_bytes_max
    async for step, count in store.budget.paced(enumerate(reading.steps(file, text))):
        if count > KEYS_MAX or step > STEPS_MAX:
            raise _too_many(f"the file has more than {KEYS_MAX} keys")
        if file.size_bytes > bytes_max:
            raise _too_many(f"the keys and values of the file have more than {bytes_max} bytes")
    store.budget.charge(file.size_bytes)
    return file


async def _check_preview(keys: _Keys, plan: ImportPlan, previewed: int | None) -> None:
    if previewed is None:
        return
    if previewed > plan.revision:
        raise CallFailed(errors.FUTURE_REV)
    newer, _ = await changes.changed_since(keys, plan, previewed)
    if newer:
        detail = f"{reading.shown(newer[0].key)} was changed since the preview; nothing was changed"
        raise RestError(409, "import-outdated", detail, Code.ABORTED)


async def _write(keys: _Keys, plan: ImportPlan, batches: list[list[changes.KeyWrite]]) -> None:
    """Write all changes. A Problem says how far the import came."""
    try:
        await changes.write(keys, plan, batches)
        return
    except KeyChanged as error:
        failure: CallFailed = RestError(409, "import-outdated", str(error), Code.ABORTED)
    except BadFile as fault:
        failure = (
            RestError(400, "bad-file", str(fault), Code.INVALID_ARGUMENT) if plan.written else _bad_file(str(fault))
        )
    except CallFailed as failed:
        failure = failed
    cause, is_unknown = failure.error, failure.error.code in UNKNOWN_OUTCOMES
    if not plan.written and not is_unknown:
        raise failure
    detail = f"{cause.text}. {outcome.interruption(plan, is_unknown)}"
    facts = {"partial": True, "written": plan.done, "revision_before": plan.revision_before, "cause": kind_of(failure)}
    raise RestError(cause.http_status, "import-stopped", detail, cause.code, **facts)


def _bad_file(reason: str) -> RestError:
    return RestError(400, "bad-file", f"{reason} (nothing was changed)", Code.INVALID_ARGUMENT)


def _too_many(reason: str) -> RestError:
    return RestError(413, "file-too-large", f"{reason}; `quoratectl import` has no limit", Code.RESOURCE_EXHAUSTED)
