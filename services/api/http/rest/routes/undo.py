"""/v1/undo: restores earlier values of keys, unless they were changed since.

The changes to make are the reversed difference between two revisions. They are written in transactions that compare
each key with the state in that difference, so that no concurrent change is lost. The values are read for one
transaction at a time.
"""

import asyncio
from bisect import bisect_right
from typing import Final, Self

from pydantic import Field, model_validator

from quorate.api.http.rest.budget import PAGE_BYTES, json_bytes
from quorate.api.http.rest.models import PARTIAL, UNDERSTOOD, Body, Difference, Model, Named, Problem
from quorate.api.http.rest.names import joined, text_of
from quorate.api.http.rest.problems import RestError, kind_of
from quorate.api.http.rest.revisions import OR_TIME, Point, resolve_for_write
from quorate.api.http.rest.routing import LARGE_BODY, api_router
from quorate.api.http.rest.store import TXN_BYTES_MAX, Reader, RestStore
from quorate.keyfiles import bulk
from quorate.keyfiles.writing import field_of
from quorate.proto import explore_pb2 as explore
from quorate.proto import kv_pb2
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import CallFailed, Code, http_status
from quorate.wire.ranges import OPEN_END

KEYS_MAX: Final = 10_000  # restored by one request
MEBIBYTES_MAX: Final = 256  # of their old and new values
SCOPE: Final = ("key", "key_base64", "prefix", "prefix_base64")

router = api_router("Explore")

Batch = list[explore.Difference]


class Undo(Body):
    """Either `revision`, to undo one change, or `to`, to restore a key or all keys below a prefix to a revision."""

    model_config = Model.model_config | {
        "json_schema_extra": {"examples": [{"prefix": "/app/", "to": 800, "dry_run": True}]}
    }

    revision: int | None = Field(default=None, ge=2, le=2**38, description="Undo the changes of this revision.")
    to: Point | None = Field(default=None, description=f"Restore the state at this revision. {OR_TIME}")
    key: str | None = Field(default=None, description="Only this key.")
    key_base64: str | None = Field(default=None, description="The key in base64, if it is not text.")
    prefix: str | None = Field(default=None, description="All keys with this prefix; an empty text means all keys.")
    prefix_base64: str | None = Field(default=None, description="The prefix in base64, if it is not text.")
    dry_run: bool = Field(default=False, description="Change nothing; only report what would be restored.")
    previewed: int | None = Field(
        default=None, ge=1, le=2**38, description="`revision` of the dry run: fail with 409 if that is outdated."
    )

    @model_validator(mode="after")
    def _is_one(self) -> Self:
        if (self.revision is None) == (self.to is None):
            raise ValueError("give either revision or to")
        self.reject_null(*SCOPE)
        self.reject_null("previewed")
        if self.to is not None and self.model_fields_set.isdisjoint(SCOPE):
            raise ValueError("with `to`, give a key or a prefix")
        return self


class LeftOut(Named):
    """A key that was not restored."""

    reason: str = Field(description="`leased`: the key is or was attached to a lease.", examples=["leased"])


class Undone(Model):
    """The result of an undo."""

    restored: int = Field(description="Number of restored keys; with dry_run, of keys to restore.")
    revision: int = Field(description="Revision of the store afterwards; with dry_run, the value for `previewed`.")
    differences: list[Difference] | None = Field(
        default=None, description="With dry_run: each key with its present and its restored version."
    )
    left_out: list[LeftOut] = Field(description="Keys that were not restored, with the reason.")
    partial: bool = Field(description=PARTIAL)
    values_cut: bool | None = Field(default=None, description="With dry_run: later versions lack their `value`.")
    to: int | None = Field(default=None, description="If `to` was a time: its revision.")
    understood: str | None = Field(default=None, description=UNDERSTOOD)


@router.post(
    "/undo",
    summary="Undo a change, or restore a key or folder",
    dependencies=LARGE_BODY,
    response_model_exclude_none=True,
    responses={409: {"model": Problem, "description": "Keys were changed since; `changed` names them."}},
)
async def undo(store: Reader, wanted: Undo) -> Undone:
    if not wanted.dry_run:
        store.check_writing()
    if isinstance(wanted.to, str) and wanted.previewed is not None:  # `10m` would be another revision by now
        raise CallFailed.of(Code.INVALID_ARGUMENT, "with `previewed`, `to` has to be the `to` of the dry run's answer")
    since = (wanted.revision or 2) - 1 if wanted.to is None else await resolve_for_write(store, "to", wanted.to)
    found, revision, partial = await _changes(store, wanted, since)
    undone = Undone(restored=0, revision=revision, left_out=[], partial=partial)
    undone.to = since if store.understood else None
    pending = []
    async for each in store.budget.paced(found):
        if each.before.lease or each.after.lease:
            undone.left_out.append(LeftOut(**field_of("key", each.key), reason="leased"))
        else:
            pending.append(each)
    undone.restored = len(pending)
    batches = list(bulk.batches(pending, _size, store.services.txn_ops_max, TXN_BYTES_MAX))
    if wanted.dry_run:
        await _preview(store, batches, since, undone)
        return undone
    if partial and wanted.revision is not None and wanted.previewed is None:
        detail = "this revision also changed keys that you may not read: send `previewed` to undo only your part of it"
        raise RestError(403, "partial", detail, Code.PERMISSION_DENIED, partial=True)
    await _check(store, wanted, batches, revision)
    # An undo that has begun is finished, even if its client disconnects. Its comparisons protect newer writes.
    undone.revision = await asyncio.shield(_restore(store, batches, since, revision))
    return undone


async def _changes(store: RestStore, wanted: Undo, since: int) -> tuple[Batch, int, bool]:
    """The changes to undo, without values; the revision at which they were read; whether some may be hidden."""
    key = joined("key", wanted.key, wanted.key_base64)
    prefix = joined("prefix", wanted.prefix, wanted.prefix_base64)
    if key is not None and prefix is not None:
        raise CallFailed.of(Code.INVALID_ARGUMENT, "key and prefix exclude each other")
    if key == b"":
        raise CallFailed(errors.EMPTY_KEY)
    question = explore.Differences(
        key=key or prefix or b"", prefix=key is None, since=since, until=wanted.revision or 0
    )
    found: Batch = []
    size, partial = 0, False
    while True:
        answer = await store.explore(differences=question)
        found += answer.differences
        partial |= answer.partial
        question.until = question.until or answer.revision
        size += sum(each.before.size + each.after.size for each in answer.differences)
        if len(found) > KEYS_MAX or size > MEBIBYTES_MAX << 20:
            detail = f"more than {KEYS_MAX} keys or {MEBIBYTES_MAX} MiB differ: restore a longer prefix"
            raise RestError(400, "too-many-keys", detail, Code.INVALID_ARGUMENT)
        if not answer.next:
            break
        question.start = answer.next
    if partial and found and wanted.revision is not None:  # a version has the number of keys in its revision
        history = await store.explore(history=explore.History(key=found[0].key, below=wanted.revision + 1, limit=1))
        partial = not history.versions or history.versions[0].changes > len(found)
    return found, question.until, partial


async def _preview(store: RestStore, batches: list[Batch], since: int, undone: Undone) -> None:
    """Add the differences to the answer, with a page of values."""
    undone.differences = []
    room = PAGE_BYTES
    for batch in batches:
        has_values = room > 0
        if has_values:
            old, new = await _read(store, batch, since), await _read(store, batch, undone.revision)
            size = sum(json_bytes(pair.value) for pair in (*old, *new))
            store.budget.charge(size)
            room -= size
        else:
            undone.values_cut = True
        async for position, each in store.budget.paced(enumerate(batch)):
            turned = _reversed(each)
            if has_values:
                turned.after.value = old[position].value
                if turned.HasField("before"):
                    turned.before.value = new[position].value
            undone.differences.append(Difference.of(turned, has_values))


async def _check(store: RestStore, wanted: Undo, batches: list[Batch], revision: int) -> None:
    """Raise CallFailed for all that would stop the undo halfway, as far as it is known before."""
    pending = [each for batch in batches for each in batch]
    if wanted.to is not None and wanted.previewed is not None:
        if wanted.previewed > revision:
            raise CallFailed(errors.FUTURE_REV)
        if newer := [each.key for each in pending if each.after.revision > wanted.previewed]:
            raise _refused(newer, 0)
    if len(batches) < 2:  # one transaction is whole by itself
        return
    grants = (await store.explore(rights=explore.Rights())).grants
    firsts = [each.key for each in grants.writable]
    async for each in store.budget.paced(() if grants.root else pending):
        position = bisect_right(firsts, each.key)
        if not position or OPEN_END != grants.writable[position - 1].range_end <= each.key:
            raise CallFailed(errors.PERMISSION_DENIED)
    if newer := [key for batch in batches for key in await _changed(store, batch)]:
        raise _refused(newer, 0)


async def _restore(store: RestStore, batches: list[Batch], since: int, revision: int) -> int:
    """Restore the keys. Returns the revision afterwards, which is `revision` if there are none."""
    restored = 0
    for batch in batches:
        try:
            answer = await store.txn(_restoring(batch, await _read(store, batch, since)))
            newer = [] if answer.succeeded else await _changed(store, batch)
        except CallFailed as failed:
            if not restored:
                raise
            detail = f"{failed.error.text}; at least {restored} keys were put back before that"
            facts = {"partial": True, "restored": restored}
            raise RestError(
                http_status(failed.error.code), kind_of(failed), detail, failed.error.code, **facts
            ) from None
        if not answer.succeeded:
            raise _refused(newer or [each.key for each in batch], restored)
        restored += len(batch)
        revision = answer.header.revision
    return revision


async def _read(store: RestStore, batch: Batch, revision: int, keys_only: bool = False) -> list[kv_pb2.KeyValue]:
    """The pair of each key at a revision; an empty one for an absent key."""
    reads = [rpc.RangeRequest(key=each.key, revision=revision, keys_only=keys_only) for each in batch]
    answer = await store.txn(rpc.TxnRequest(success=[rpc.RequestOp(request_range=read) for read in reads]))
    return [next(iter(each.response_range.kvs), kv_pb2.KeyValue()) for each in answer.responses]


async def _changed(store: RestStore, batch: Batch) -> list[bytes]:
    """The keys that are no longer as their difference left them."""
    pairs = zip(batch, await _read(store, batch, 0, keys_only=True), strict=True)
    return [each.key for each, now in pairs if now.mod_revision != _mod_revision(each)]


def _size(change: explore.Difference) -> int:
    return max(change.before.size, change.after.size) + 2 * len(change.key)  # the key is compared and written


def _mod_revision(change: explore.Difference) -> int:
    """The key's revision as the change left it."""
    return 0 if change.after.deleted else change.after.revision


def _restoring(batch: Batch, old: list[kv_pb2.KeyValue]) -> rpc.TxnRequest:
    return bulk.guarded(
        bulk.Write(each.key, pair.value if each.HasField("before") else None, _mod_revision(each))
        for each, pair in zip(batch, old, strict=True)
    )


def _reversed(difference: explore.Difference) -> explore.Difference:
    """The difference that leads from the present state to the restored one."""
    turned = explore.Difference(key=difference.key)
    if not difference.after.deleted:
        turned.before.CopyFrom(difference.after)
    if difference.HasField("before"):
        turned.after.CopyFrom(difference.before)
    else:
        turned.after.deleted = True
    return turned


def _refused(keys: list[bytes], restored: int) -> RestError:
    shown = ", ".join(text_of(key) for key in keys[:3]) + (" and others" if len(keys) > 3 else "")
    done = f"{restored} other keys were put back before that" if restored else "nothing was put back"
    detail = f"changed since by somebody else: {shown}; {done}"
    changed = [field_of("key", key) for key in keys[:100]]
    return RestError(
        409, "changed-since", detail, Code.ABORTED, changed=changed, restored=restored, partial=restored > 0
    )
