"""Applies the translated entries on trial, to find those that etcd may have applied and Quorate would reject.

Quorate checks rights as strictly as the newest etcd. Earlier patch releases check less in transactions and for leases,
and the files do not name the patch release. etcd also lets a nested put pass the alarm NOSPACE, may keep two
permissions for one range, and in early patch releases accepts permissions for empty ranges.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from quorate.consensus.raft.messages import Entry, EntryKind
from quorate.proto import rpc_pb2
from quorate.storage.auth.permissions import is_valid_grant
from quorate.storage.machine.apply import Applier
from quorate.storage.machine.state import State
from quorate.swap.refusal import RUN_ETCD, SwapRefused
from quorate.wire.errors import CallFailed
from quorate.wire.messages import Op, chunks_of, commands_of
from quorate.wire.requests import txn_cost


def check(database: Path, entries: Sequence[Entry], is_guarded: bool) -> None:
    """Raise SwapRefused if the effect of an entry is in doubt. The database stays as it is.

    `is_guarded` says that the database has auth enabled or an alarm.
    """
    batches = [entry for entry in entries if entry.kind == EntryKind.BATCH]
    chunks = [(entry.index, chunk) for entry in batches for chunk in chunks_of(entry.payload)]
    ops = {op for _, chunk in chunks for op, _, _ in commands_of(chunk.commands)}
    has_checks = ops & {Op.TXN, Op.LEASE_REVOKE} and (is_guarded or ops & {Op.AUTH_ENABLE, Op.ALARM})
    if not (has_checks or Op.ROLE_GRANT_PERMISSION in ops):
        return
    with closing(State(database, lease_ttl_min=1, token_ttl_ms=0, now=0.0)) as state:
        applier = Applier(state)
        for index, chunk in chunks:
            if any(_is_in_doubt(state, *command) for command in commands_of(chunk.commands)):
                raise SwapRefused(f"versions of etcd differ in whether they allow log entry {index}", RUN_ETCD)
            applier.chunk(chunk)


def _is_in_doubt(state: State, op: int, identity: bytes, body: bytes) -> bool:
    if op == Op.ROLE_GRANT_PERMISSION:
        grant = rpc_pb2.AuthRoleGrantPermissionRequest.FromString(body)
        key, range_end = grant.perm.key, grant.perm.range_end
        ends = [each.range_end for each in state.auth.permissions_of(grant.name) if each.key == key]
        return not is_valid_grant(key, range_end) or (range_end in ends and len(ends) > 1)
    if op == Op.TXN:
        request = rpc_pb2.TxnRequest.FromString(body)
        operations = [*request.success, *request.failure]
        puts = [operation.request_put for operation in operations if operation.HasField("request_put")]
        if state.alarms.is_out_of_space and txn_cost(request) and not puts:
            return True
        oldest = _as_checked_by_all_versions(request).SerializeToString()
        return _is_denied(state, op, identity, body) and not _is_denied(state, op, identity, oldest)
    return op == Op.LEASE_REVOKE and _is_denied(state, op, identity, body)


def _as_checked_by_all_versions(request: rpc_pb2.TxnRequest) -> rpc_pb2.TxnRequest:
    """The transaction without nested ones, and its puts without leases and previous values."""
    checked = rpc_pb2.TxnRequest(compare=request.compare)
    for operation in (*request.success, *request.failure):
        if operation.HasField("request_put"):
            checked.success.add().request_put.key = operation.request_put.key
        elif not operation.HasField("request_txn"):
            checked.success.append(operation)
    return checked


def _is_denied(state: State, op: int, identity: bytes, body: bytes) -> bool:
    try:
        if state.auth.enabled:
            state.authorizer.check(op, identity, body)
    except CallFailed:
        return True
    return False
