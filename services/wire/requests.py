"""Checks of a KV request that need nothing but the request.

`api` runs them before a command enters the log. `storage` relies on them and checks only what depends on its state. The
operation limit is a setting of one member. It must not influence how the log is applied, so it is checked only in api.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from typing import NamedTuple

from quorate.proto import rpc_pb2
from quorate.wire import errors
from quorate.wire.errors import CallFailed

PUT_COST_BYTES = 256  # the rest of a put, beside key and value
LEASE_COST_BYTES = 64
Deletes = list[tuple[bytes, bytes]]


class Branch(NamedTuple):
    """The changes in one branch of a transaction."""

    puts: list[bytes]  # keys
    deletes: Deletes
    nested: list[tuple[Branch, Branch]]


def is_plain_range(body: bytes) -> bool:
    """Whether an encoded RangeRequest names one key and nothing else; it is then valid and linearizable. Does not
    decode it.
    """
    size = len(body)
    return size > 2 and body[0] == 0x0A and body[1] == size - 2 < 0x80


def plain_range_key(body: bytes) -> bytes:
    """The key of a RangeRequest for one key, serializable or not, with nothing else; empty for any other request."""
    size = len(body)
    if size < 3 or body[0] != 0x0A or body[1] >= 0x80:
        return b""
    end = body[1] + 2
    return body[2:end] if end == size or (end + 2 == size and body.endswith(b"\x38\x01")) else b""


def is_plain_put(body: bytes) -> bool:
    """Whether an encoded PutRequest holds a key, a value and nothing else; it is then valid. Also returns False for
    some such requests: with a long key or value, or with fields in another order.
    """
    return plain_put_end(body) > 0


def plain_put_end(body: bytes) -> int:
    """Where the key ends in a request for which `is_plain_put` is true; 0 for any other. The key begins at 2. Behind it
    comes the field of the value, or nothing.
    """
    size = len(body)
    if size < 3 or body[0] != 0x0A or not 0 < body[1] < 0x80:
        return 0
    end = body[1] + 2
    if end == size:
        return end
    if end + 1 >= size or body[end] != 0x12:
        return 0
    length = body[end + 1]
    start = end + 2
    if length >= 0x80:
        if start == size or not 0 < body[start] < 0x80:  # a length of more bytes, or a non-minimal varint
            return 0
        length += (body[start] << 7) - 0x80
        start += 1
    return end if start + length == size else 0


def check_range(request: rpc_pb2.RangeRequest) -> None:
    """CallFailed for a range that is invalid in any state of the store."""
    if not request.key:
        raise CallFailed(errors.EMPTY_KEY)
    if not 0 <= request.sort_order <= 2 or not 0 <= request.sort_target <= 4:
        raise CallFailed(errors.INVALID_SORT_OPTION)


def check_put(request: rpc_pb2.PutRequest) -> None:
    """CallFailed for a put whose fields contradict each other."""
    if not request.key:
        raise CallFailed(errors.EMPTY_KEY)
    if request.ignore_value and request.value:
        raise CallFailed(errors.VALUE_PROVIDED)
    if request.ignore_lease and request.lease:
        raise CallFailed(errors.LEASE_PROVIDED)


def check_delete(request: rpc_pb2.DeleteRangeRequest) -> None:
    """CallFailed for a deletion without a key."""
    if not request.key:
        raise CallFailed(errors.EMPTY_KEY)


def check_txn(request: rpc_pb2.TxnRequest, operations_max: int | None = None) -> None:
    """CallFailed for a transaction that is invalid in any state of the store; the first failure wins."""
    for branch in _check_operations(request, operations_max):
        _check_duplicates(branch)


def is_read_only(request: rpc_pb2.TxnRequest) -> bool:
    """Whether the transaction can skip the log: it has only ranges, in both branches."""
    return all(operation.WhichOneof("request") == "request_range" for operation in request.success) and all(
        operation.WhichOneof("request") == "request_range" for operation in request.failure
    )


def put_cost(key: bytes, value: bytes) -> int:
    """The size with which a put counts against the quota."""
    return PUT_COST_BYTES + len(key) + len(value)


def txn_cost(request: rpc_pb2.TxnRequest) -> int:
    """The size with which a transaction counts against the quota: that of its larger branch, nested ones included."""
    return max(_branch_cost(request.success), _branch_cost(request.failure))


def _branch_cost(operations: Iterable[rpc_pb2.RequestOp]) -> int:
    cost = 0
    for operation in operations:
        if operation.HasField("request_put"):
            cost += put_cost(operation.request_put.key, operation.request_put.value)
        elif operation.HasField("request_txn"):
            cost += txn_cost(operation.request_txn)
    return cost


def _check_operations(request: rpc_pb2.TxnRequest, operations_max: int | None) -> tuple[Branch, Branch]:
    compares, success, failure = request.compare, request.success, request.failure
    if operations_max is not None:
        widest = max(len(compares), len(success), len(failure))
        if widest > operations_max:
            raise CallFailed(errors.TOO_MANY_OPS)
        operations_max -= widest
    for compare in compares[:]:  # a slice is cheaper than an iterator, which ends with an exception
        if not compare.key:
            raise CallFailed(errors.EMPTY_KEY)
    return _check_branch(success[:], operations_max), _check_branch(failure[:], operations_max)


def _check_branch(operations: list[rpc_pb2.RequestOp], operations_max: int | None) -> Branch:
    branch = Branch([], [], [])
    for operation in operations:
        match operation.WhichOneof("request"):
            case "request_put":
                put = operation.request_put
                check_put(put)
                branch.puts.append(put.key)
            case "request_range":
                check_range(operation.request_range)
            case "request_delete_range":
                delete = operation.request_delete_range
                check_delete(delete)
                branch.deletes.append((delete.key, delete.range_end))
            case "request_txn":
                branch.nested.append(_check_operations(operation.request_txn, operations_max))
            case _:
                raise CallFailed(errors.KEY_NOT_FOUND)
    return branch


def _check_duplicates(branch: Branch) -> tuple[set[bytes], Deletes]:
    """Keys put and intervals deleted by a branch; CallFailed if a put and another change concern the same key.

    As in etcd, a put in an earlier nested transaction and a deletion in a later one are allowed. So is a put beside a
    deletion of everything from a key on, because etcd compares the end of that range as if it were a key.
    """
    deletes = branch.deletes
    puts: set[bytes] = set()
    for success, failure in branch.nested:
        success_puts, success_deletes = _check_duplicates(success)
        failure_puts, failure_deletes = _check_duplicates(failure)
        inner_puts = success_puts | failure_puts
        if not puts.isdisjoint(inner_puts):
            raise CallFailed(errors.DUPLICATE_KEY)
        _refuse_overlap(inner_puts, deletes)
        puts |= inner_puts
        deletes += success_deletes + failure_deletes
    own_puts = set(branch.puts)
    if len(own_puts) < len(branch.puts) or not puts.isdisjoint(own_puts):
        raise CallFailed(errors.DUPLICATE_KEY)
    _refuse_overlap(own_puts, deletes)
    return puts | own_puts, deletes


def _refuse_overlap(puts: set[bytes], deletes: Deletes) -> None:
    if not deletes or not puts:
        return
    ordered = sorted(puts)
    for key, range_end in deletes:
        if not range_end:
            overlaps = key in puts
        else:
            first = bisect_left(ordered, key)
            overlaps = first < len(ordered) and ordered[first] < range_end
        if overlaps:
            raise CallFailed(errors.DUPLICATE_KEY)
