"""Deletes all keys with a prefix. The caller can fix their number, and keys beside a folder are not deleted by
accident.
"""

from typing import Final

from quorate.api.http.rest.models import Deleted, Named
from quorate.api.http.rest.names import text_of
from quorate.api.http.rest.problems import RestError
from quorate.api.http.rest.store import RestStore
from quorate.keyfiles.writing import field_of
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.errors import CallFailed, Code
from quorate.wire.ranges import prefix_end

SHOWN: Final = 10


async def preview(store: RestStore, prefix: bytes) -> Deleted:
    """The number of keys that would be deleted, and the first of them."""
    wanted = rpc.RangeRequest(key=prefix, range_end=prefix_end(prefix), limit=SHOWN, keys_only=True)
    found = await store.range(wanted)
    keys = [Named(**field_of("key", kv.key)) for kv in found.kvs]
    return Deleted(deleted=found.count, revision=found.header.revision, keys=keys)


async def delete_prefix(store: RestStore, prefix: bytes, expect: int | None) -> Deleted:
    """Delete all keys with this prefix. Raises RestError if their number is not `expect`."""
    delete = rpc.DeleteRangeRequest(key=prefix, range_end=prefix_end(prefix))
    if expect is None:
        await _refuse_neighbours(store, prefix)
        gone = await store.delete(delete)
        return Deleted(deleted=gone.deleted, revision=gone.header.revision)
    found = await store.range(rpc.RangeRequest(key=prefix, range_end=delete.range_end, count_only=True))
    if found.count != expect:
        raise _another_number(prefix, expect, found.count)
    # Fails if a key was created after the count, so that no new key is deleted.
    unchanged = rpc.Compare(
        key=prefix,
        range_end=delete.range_end,
        target=rpc.Compare.CREATE,
        result=rpc.Compare.LESS,
        create_revision=found.header.revision + 1,
    )
    answer = await store.txn(rpc.TxnRequest(compare=[unchanged], success=[rpc.RequestOp(request_delete_range=delete)]))
    if not answer.succeeded:
        raise _another_number(prefix, expect, None)
    return Deleted(deleted=answer.responses[0].response_delete_range.deleted, revision=answer.header.revision)


async def _refuse_neighbours(store: RestStore, prefix: bytes) -> None:
    """Raise RestError if the prefix is the name of a folder, and keys outside the folder begin with it too."""
    if prefix.endswith(b"/"):
        return
    folder = prefix + b"/"

    def count(key: bytes, range_end: bytes) -> rpc.RequestOp:
        return rpc.RequestOp(request_range=rpc.RangeRequest(key=key, range_end=range_end, count_only=True))

    try:
        counted = await store.txn(
            rpc.TxnRequest(
                success=[count(prefix, prefix_end(prefix)), count(folder, prefix_end(folder)), count(prefix, b"")]
            )
        )
    except CallFailed as failed:
        if failed.error.code == Code.PERMISSION_DENIED:  # a caller who may only write learns no key counts
            return
        raise
    total, inside, itself = (response.response_range.count for response in counted.responses)
    if inside and total > inside + itself:
        name = text_of(prefix)
        detail = (
            f"{total} keys begin with {name}, but the folder {name}/ has only {inside}: "
            f"write {name}/ for the folder, or add expect={total} to delete all"
        )
        raise RestError(412, "neighbours", detail, count=total, folder=inside)


def _another_number(prefix: bytes, expect: int, count: int | None) -> RestError:
    now = "changed meanwhile" if count is None else f"is {count}, not {expect}"
    detail = f"the number of keys below {text_of(prefix)} {now}; nothing was deleted"
    return RestError(412, "another-number", detail, **({} if count is None else {"count": count}))
