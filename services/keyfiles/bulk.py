"""Writing many keys for an import, an undo or a mirror: split them into transactions, and guard each key."""

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple, TypeVar

from quorate.proto.rpc_pb2 import Compare, TxnRequest

Item = TypeVar("Item")


class Write(NamedTuple):
    """The wanted state of a key."""

    key: bytes
    value: bytes | None  # None deletes the key
    mod_revision: int  # the key's when the write was planned; 0 if it did not exist


def batches(items: Iterable[Item], size: Callable[[Item], int], ops_max: int, bytes_max: int) -> Iterator[list[Item]]:
    """Split items into transactions, in order. None is empty, and an item above `bytes_max` has one of its own."""
    batch: list[Item] = []
    room = bytes_max
    for item in items:
        item_bytes = size(item)
        if batch and (len(batch) == ops_max or room < item_bytes):
            yield batch
            batch, room = [], bytes_max
        batch.append(item)
        room -= item_bytes
    if batch:
        yield batch


def guarded(writes: Iterable[Write]) -> TxnRequest:
    """A transaction that makes all writes, or none if one of their keys has changed. The keys get no lease."""
    request = TxnRequest()
    for key, value, mod_revision in writes:
        request.compare.add(key=key, target=Compare.MOD, mod_revision=mod_revision)
        operation = request.success.add()
        if value is None:
            operation.request_delete_range.key = key
        else:
            operation.request_put.key, operation.request_put.value = key, value
    return request
