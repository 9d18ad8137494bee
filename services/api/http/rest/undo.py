"""/v1/undo: restores earlier values of keys, unless they were changed since.

The changes to make are the reversed difference between two revisions. They are written in transactions that compare
each key with the state in that difference, so that no concurrent change is lost.
"""

import asyncio
from typing import Final, Self

from pydantic import Field, model_validator

from quorate.api.calls.protocols import Failed
from quorate.api.http.rest.models import Difference, Model, Named, Problem
from quorate.api.http.rest.names import joined, split, text_of
from quorate.api.http.rest.problems import Problem as Refusal
from quorate.api.http.rest.routing import api_router
from quorate.api.http.rest.store import TXN_BYTES_MAX, Reader, Store
from quorate.proto import explore_pb2 as explore
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.errors import Code

KEYS_MAX: Final = 10_000  # restored by one request
MEBIBYTES_MAX: Final = 256  # of their old and new values, which are in memory together

router = api_router("Explore")


class Undo(Model):
    """Either `revision`, to undo one change, or `to`, to restore a key or all keys below a prefix to a revision."""

    model_config = Model.model_config | {
        "json_schema_extra": {"examples": [{"prefix": "/app/", "to": 800, "dry_run": True}]}
    }

    revision: int | None = Field(default=None, ge=2, le=2**38, description="Undo the changes of this revision.")
    to: int | None = Field(default=None, ge=1, le=2**38, description="Restore the state at this revision.")
    key: str | None = Field(default=None, description="Only this key.")
    key_base64: str | None = Field(default=None, description="The key in base64, if it is not text.")
    prefix: str | None = Field(default=None, description="All keys with this prefix; an empty text means all keys.")
    prefix_base64: str | None = Field(default=None, description="The prefix in base64, if it is not text.")
    dry_run: bool = Field(default=False, description="Change nothing; only report what would be restored.")

    @model_validator(mode="after")
    def _is_one(self) -> Self:
        if (self.revision is None) == (self.to is None):
            raise ValueError("give either revision or to")
        if self.to is not None and all(
            each is None for each in (self.key, self.key_base64, self.prefix, self.prefix_base64)
        ):
            raise ValueError("with `to`, give a key or a prefix")
        return self


class LeftOut(Named):
    """A key that was not restored."""

    reason: str = Field(description="`leased`: the key is or was attached to a lease.", examples=["leased"])


class Undone(Model):
    """The result of an undo."""

    restored: int = Field(description="Number of restored keys; with dry_run, of keys to restore.")
    revision: int = Field(description="Revision of the store afterwards.")
    differences: list[Difference] | None = Field(
        default=None, description="With dry_run: each key with its present and its restored version."
    )
    left_out: list[LeftOut] = Field(description="Keys that were not restored, with the reason.")


@router.post(
    "/undo",
    summary="Undo a change, or restore a key or folder",
    response_model_exclude_none=True,
    responses={409: {"model": Problem, "description": "Keys were changed since; `changed` names them."}},
)
async def undo(store: Reader, wanted: Undo) -> Undone:
    if not wanted.dry_run:
        store.check_writing()
    since = wanted.to if wanted.to is not None else (wanted.revision or 2) - 1
    found, revision = await _changes(store, wanted, since)
    left_out, pending = [], []
    for each in found:
        if each.before.lease or each.after.lease:
            left_out.append(LeftOut(**split("key", each.key), reason="leased"))
        else:
            pending.append(each)
    if wanted.dry_run:
        differences = [Difference.of(_reversed(each), with_values=True) for each in pending]
        return Undone(restored=len(pending), revision=revision, differences=differences, left_out=left_out)
    if wanted.revision is not None and (newer := await _changed_since(store, pending, wanted.revision)):
        raise _refused(newer, 0)
    # An undo that has begun is finished, even if its client disconnects. Its comparisons protect newer writes.
    revision = await asyncio.shield(_restore(store, pending, revision))
    return Undone(restored=len(pending), revision=revision, left_out=left_out)


async def _restore(store: Store, pending: list[explore.Difference], revision: int) -> int:
    """Restore the keys. Returns the revision afterwards, which is `revision` if there are none."""
    restored = 0
    for batch in _batches(pending, store.services.txn_ops_max):
        answer = await store.txn(_restoring(batch))
        if not answer.succeeded:
            raise _refused([each.key for each in batch], restored)
        restored += len(batch)
        revision = answer.header.revision
    return revision


async def _changes(store: Store, wanted: Undo, since: int) -> tuple[list[explore.Difference], int]:
    """The changes to undo, with their values, and the revision at which they were read."""
    key = joined("key", wanted.key, wanted.key_base64)
    prefix = joined("prefix", wanted.prefix, wanted.prefix_base64)
    if key is not None and prefix is not None:
        raise Failed(Code.INVALID_ARGUMENT, "key and prefix exclude each other")
    question = explore.Differences(
        key=key or prefix or b"", prefix=key is None, since=since, until=wanted.revision or 0, values=True
    )
    found: list[explore.Difference] = []
    size = 0
    while True:
        answer = await store.explore(differences=question)
        found += answer.differences
        question.until = question.until or answer.revision
        size += answer.ByteSize()
        if len(found) > KEYS_MAX or size > MEBIBYTES_MAX << 20:
            detail = f"more than {KEYS_MAX} keys or {MEBIBYTES_MAX} MiB differ: restore a longer prefix"
            raise Refusal(400, "too-many-keys", detail, Code.INVALID_ARGUMENT)
        if not answer.next:
            return found, question.until
        question.start = answer.next


async def _changed_since(store: Store, changes: list[explore.Difference], revision: int) -> list[bytes]:
    """The keys that were changed again after the revision."""
    newer = []
    for each in changes:
        answer = await store.explore(history=explore.History(key=each.key, limit=1))
        if answer.versions and answer.versions[0].revision != revision:
            newer.append(each.key)
    return newer


def _batches(changes: list[explore.Difference], size: int) -> list[list[explore.Difference]]:
    batches: list[list[explore.Difference]] = []
    room = 0
    for each in changes:
        cost = each.before.size + 2 * len(each.key)  # the key is compared and written
        if not batches or len(batches[-1]) >= size or room < cost:
            batches.append([])
            room = TXN_BYTES_MAX
        batches[-1].append(each)
        room -= cost
    return batches


def _restoring(batch: list[explore.Difference]) -> rpc.TxnRequest:
    txn = rpc.TxnRequest()
    for each in batch:
        if each.after.deleted:
            txn.compare.add(key=each.key, target=rpc.Compare.VERSION, version=0)
        else:
            txn.compare.add(key=each.key, target=rpc.Compare.MOD, mod_revision=each.after.revision)
        operation = txn.success.add()
        if each.HasField("before"):
            operation.request_put.key, operation.request_put.value = each.key, each.before.value
        else:
            operation.request_delete_range.key = each.key
    return txn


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


def _refused(keys: list[bytes], restored: int) -> Refusal:
    shown = ", ".join(text_of(key) for key in keys[:3]) + (" and others" if len(keys) > 3 else "")
    done = f"{restored} other keys were put back before that" if restored else "nothing was put back"
    detail = f"changed since by somebody else: {shown}; {done}"
    changed = [split("key", key) for key in keys[:100]]
    return Refusal(409, "changed-since", detail, Code.ABORTED, changed=changed, restored=restored)
