"""Applies commands in log order. Revisions are assigned here and nowhere else.

The api worker that received a request has already checked everything that depends on the request alone. Those checks
are not repeated here. Applying depends only on the state and the command, so every member gets the same store and the
same errors. There are two exceptions, both from etcd. A member whose database is full answers NOSPACE although it made
the change, and it raises the alarm. The minimum TTL of a lease is a setting.
"""

from __future__ import annotations

from collections.abc import Callable
from struct import Struct, pack
from struct import error as StructError  # noqa: N812 - it is one
from typing import Final

from google.protobuf.message import DecodeError

from quorate.node.process.lifecycle import OperatorError
from quorate.proto import rpc_pb2
from quorate.storage.db.records import VALUE_TAG, integer_field
from quorate.storage.machine import audit, txn
from quorate.storage.machine.alarms import alarm_response
from quorate.storage.machine.corruption import REPORT
from quorate.storage.machine.headers import MALFORMED, UNKNOWN, OutOfSpace, failed
from quorate.storage.machine.state import State
from quorate.wire import errors
from quorate.wire.errors import CallFailed
from quorate.wire.identity import TokenGrant
from quorate.wire.messages import RESULT, STORAGE_WORKER, Chunk, Op, commands_of, split_stamp
from quorate.wire.requests import LEASE_COST_BYTES, plain_put_end, put_cost, txn_cost
from quorate.wire.v2 import V2Error, V2Method, V2Request
from quorate.wire.versions import CLUSTER_VERSION_OF_LEVEL_0

AUTH_COMMANDS: Final = frozenset(audit.AUTH_LINES)
OPS: Final = frozenset(Op)
EXPIRE: Final = Struct("<qQ")  # lease id, log index of the last renewal seen
CHECKPOINT: Final = Struct("<qQI")  # lease id, log index of the last renewal seen, seconds left

LEASE_ID_TAG: Final = b"\x10"  # in LeaseGrantResponse and LeaseKeepAliveResponse
TTL_TAG: Final = b"\x18"
_pack_result: Final = RESULT.pack


class UnknownCommand(OperatorError):
    """The log has a command of a newer version. Skipping it would make this member differ from the others."""

    def __init__(self, op: int, index: int) -> None:
        super().__init__(
            f"log entry {index} has a command of a newer version of Quorate (number {op}): "
            "start this member with the version that the other members run"
        )


class QuotaReached(CallFailed):
    """The change was made, and with it the database reached its quota."""

    def __init__(self) -> None:
        super().__init__(errors.NO_SPACE)


class Applier:
    """Applies commands to the state of one member."""

    def __init__(self, state: State) -> None:
        self.store = state.store
        self.lessor = state.lessor
        self.alarms = state.alarms
        self.auth = state.auth
        self.v2_store = state.v2
        self.authorizer = state.authorizer
        self.headers = state.headers
        self.is_awaited = True  # False: the chunk is of another member, and its results are dropped
        self.counts = dict.fromkeys(("put", "delete", "txn"), 0)
        self.put_bytes = 0  # keys and values
        self.index = state.database.marks.applied_index  # of the entry being applied
        self.data_checks: list[tuple[int, int, int]] = []  # log index, revision, compact revision: still to be hashed
        self.data_reports: list[bytes] = []  # in the order in which they were applied
        self._state = state
        self._space = state.space
        self._marks = state.database.marks
        self._guarded = False  # an alarm is active, or the chunk might reach the quota
        self._commands: dict[int, Callable[[bytes], bytes]] = {
            Op.PUT: self.put,
            Op.DELETE_RANGE: self.delete_range,
            Op.TXN: self.txn,
            Op.COMPACT: self.compact,
            Op.LEASE_GRANT: self.grant,
            Op.LEASE_INHERIT: self.inherit,
            Op.LEASE_REVOKE: self.revoke,
            Op.LEASE_KEEP_ALIVE: self.keep_alive,
            Op.LEASE_RENEW: self.renew,
            Op.LEASE_EXPIRE: self.expire,
            Op.LEASE_CHECKPOINT: self.checkpoint,
            Op.CORRUPT_CHECK: self.corrupt_check,
            Op.CORRUPT_REPORT: self.corrupt_report,
            Op.ALARM: self.alarm,
            Op.AUTHENTICATE: self.authenticate,
            Op.V2: self.v2,
        }

    def chunk(self, chunk: Chunk) -> list[bytes | OutOfSpace]:
        """Apply a chunk of the next entry. Returns the results in order, which are complete only if `is_awaited`."""
        self.index = self._marks.applied_index + 1
        self.is_awaited = chunk.origin.member_id == self.headers.member_id
        alarms = self.alarms
        self._guarded = alarms.is_out_of_space or alarms.is_corrupt or self._may_reach_quota(chunk)
        commands = self._commands
        is_checked = self.auth.enabled and chunk.origin.worker != STORAGE_WORKER
        results: list[bytes | OutOfSpace] = []
        store = self.store
        unix_s, packed = split_stamp(chunk.commands)
        records = unix_s > 0 or store.moments.is_on
        revision = store.revision
        for op, identity, body in commands_of(packed):
            command = commands.get(op)
            try:
                if is_checked:
                    self.authorizer.check(op, identity, body)
                if command is not None:
                    answer = command(body)
                elif op in AUTH_COMMANDS:
                    answer = self._change_auth(op, identity, body)
                    is_checked = self.auth.enabled and chunk.origin.worker != STORAGE_WORKER
                elif op in OPS:
                    results.append(UNKNOWN)
                    continue
                else:
                    raise UnknownCommand(op, self.index)
            except QuotaReached:
                results.append(OutOfSpace())
            except CallFailed as failure:
                assert not self.store.sub, "a command that fails has changed nothing"
                results.append(failed(failure.error))
            except (DecodeError, StructError, ValueError):  # malformed protobuf, row of numbers, text or base64
                assert not self.store.sub, "a command that cannot be read has changed nothing"
                results.append(MALFORMED)
            else:
                if self.is_awaited:
                    results.append(_pack_result(0, len(answer)) + answer)
            if records and store.revision != revision:
                user = self.authorizer.caller(identity).name if is_checked else ""
                store.moments.note(revision + 1, unix_s, user, op)
                revision = store.revision
        return results

    def follow_cluster_version(self, version: str) -> None:
        """Apply the next entries by the rules of this cluster version (see `authorizer`)."""
        self.authorizer.follows_first_release = version == CLUSTER_VERSION_OF_LEVEL_0

    # --- keys --------------------------------------------------------------------------------------------------------

    def put(self, body: bytes) -> bytes:
        """Put. The usual request (only key and value) is read without a protobuf message."""
        end = plain_put_end(body)
        if not end:
            return self._put_message(body)
        value_field = VALUE_TAG + body[end + 1 :] if len(body) > end + 2 else b""  # an empty value has no field
        key = body[2:end]
        if self._guarded:
            self.alarms.check_write(put_cost(key, value_field))
        store = self.store
        revision_field = store.mod_field
        store.put(key, body[:end], value_field, b"")
        lessor = self.lessor
        if lessor.lease_of and key in lessor.lease_of:
            lessor.attach(key, 0)
        store.finish()
        self.counts["put"] += 1
        self.put_bytes += len(body)
        if self._guarded:
            self._check_space()
        return self.headers.of_change(revision_field) if self.is_awaited else b""

    def _put_message(self, body: bytes) -> bytes:
        request = rpc_pb2.PutRequest.FromString(body)
        if not request.key:  # api rejects an empty key; a record without a key could not be read back
            raise CallFailed(errors.EMPTY_KEY)
        self.alarms.check_write(put_cost(request.key, request.value))
        store = self.store
        self.lessor.check(request.lease)
        if (request.ignore_value or request.ignore_lease) and not store.alive(request.key):
            raise CallFailed(errors.KEY_NOT_FOUND)
        previous = txn.put(store, self.lessor, request)
        store.finish()
        self.counts["put"] += 1
        self.put_bytes += len(body)
        self._check_space()
        return self.headers.at(store.revision) + previous

    def delete_range(self, body: bytes) -> bytes:
        """DeleteRange."""
        request = rpc_pb2.DeleteRangeRequest.FromString(body)
        self.alarms.check_write(0)
        store = self.store
        if store.count(request.key, request.range_end) > txn.DELETIONS_MAX:
            raise CallFailed(errors.REQUEST_TOO_LARGE)
        fields = txn.delete_range(store, self.lessor, request)
        self.counts["delete"] += store.sub
        store.finish()
        return self.headers.at(store.revision) + fields

    def txn(self, body: bytes) -> bytes:
        """Txn."""
        request = rpc_pb2.TxnRequest.FromString(body)
        if self._guarded:
            self.alarms.check_write(txn_cost(request))
        store = self.store
        fields = txn.run(store, self.lessor, request)
        store.finish()
        self.counts["txn"] += 1
        if self._guarded and txn_cost(request):
            self._check_space()
        return self.headers.at(store.revision) + fields

    def compact(self, body: bytes) -> bytes:
        """Compact. The compact revision moves now; the records are deleted later, in slices."""
        request = rpc_pb2.CompactionRequest.FromString(body)
        self.alarms.check_write(0)
        store = self.store
        if request.revision <= store.compact_revision:
            raise CallFailed(errors.COMPACTED)
        if request.revision > store.revision:
            raise CallFailed(errors.FUTURE_REV)
        store.compact_revision = request.revision
        self._marks.scheduled_compact_revision = request.revision
        return self.headers.at(store.revision)

    # --- leases ------------------------------------------------------------------------------------------------------

    def grant(self, body: bytes) -> bytes:
        """LeaseGrant, with the id already chosen."""
        request = rpc_pb2.LeaseGrantRequest.FromString(body)
        self.alarms.check_write(LEASE_COST_BYTES)
        lease = self.lessor.grant(request.ID, request.TTL, self._state.now, self.index)
        self._check_space()
        header = self.headers.at(self.store.revision)
        return header + integer_field(LEASE_ID_TAG, lease.lease_id) + integer_field(TTL_TAG, lease.granted_ttl)

    def inherit(self, body: bytes) -> bytes:
        """A grant that etcd ordered. Another member may have this lease from etcd's database, which does not name the
        index of the grant. So the index is 0 here too, or an expiry would act on only one of the two.
        """
        request = rpc_pb2.LeaseGrantRequest.FromString(body)
        self.alarms.check_write(LEASE_COST_BYTES)
        self.lessor.grant(request.ID, request.TTL, self._state.now, 0)
        return b""

    def revoke(self, body: bytes) -> bytes:
        """LeaseRevoke. All keys of the lease are deleted in one revision."""
        request = rpc_pb2.LeaseRevokeRequest.FromString(body)
        self.alarms.check_write(0)
        self._delete_leased(self.lessor.revoke(request.ID))
        return self.headers.at(self.store.revision)

    def keep_alive(self, body: bytes) -> bytes:
        """LeaseKeepAlive. The answer for an unknown lease has no TTL."""
        request = rpc_pb2.LeaseKeepAliveRequest.FromString(body)
        (ttl,) = self.lessor.renew(pack("<q", request.ID), self._state.now, self.index)
        fields = integer_field(LEASE_ID_TAG, request.ID) + integer_field(TTL_TAG, ttl)
        return self.headers.at(self.store.revision) + fields

    def renew(self, body: bytes) -> bytes:
        """LEASE_RENEW: renews many leases at once."""
        if len(body) % 8:
            raise DecodeError("not a row of leases")
        ttls = self.lessor.renew(body, self._state.now, self.index)
        return self.headers.at(self.store.revision) + pack(f"<{len(ttls)}q", *ttls)

    def expire(self, body: bytes) -> bytes:
        """Expire a lease that the leader found overdue. No effect if the lease was renewed since, or while the CORRUPT
        alarm is active.
        """
        if self.alarms.is_corrupt:
            return b""
        self._delete_leased(self.lessor.expire(*EXPIRE.unpack(body)))
        return b""

    def checkpoint(self, body: bytes) -> bytes:
        """Store the remaining time of long leases."""
        for lease_id, renewed_index, remaining_ttl in CHECKPOINT.iter_unpack(body):
            self.lessor.checkpoint(lease_id, renewed_index, remaining_ttl, self._state.now)
        return b""

    def _delete_leased(self, keys: list[bytes]) -> None:
        for key in keys:
            if self.store.sub == txn.DELETIONS_MAX:  # one revision cannot number millions of keys
                self.store.finish()
            self.store.delete(key)
        self.counts["delete"] += len(keys)
        self.store.finish()

    # --- the v2 API --------------------------------------------------------------------------------------------------

    def v2(self, body: bytes) -> bytes:
        """A change of the v2 API's store. SYNC has no effect while the CORRUPT alarm is active, like the expiry of a
        lease.
        """
        request = V2Request.unpack(body)
        if request.method == V2Method.SYNC:
            if not self.alarms.is_corrupt:
                self.v2_store.expire(request.time_ns)
            return b""
        cost = 0 if request.method == V2Method.DELETE else put_cost(request.path, request.value)
        self.alarms.check_write(cost)
        try:
            event = self.v2_store.do(request)
        except V2Error as error:
            return error.pack()
        if cost:
            self._check_space()
        return event._replace(raft_index=self.index, raft_term=self.headers.term).pack()

    # --- auth --------------------------------------------------------------------------------------------------------

    def authenticate(self, body: bytes) -> bytes:
        """Authenticate. The api worker has already checked the password."""
        response = self.auth.authenticate(TokenGrant.unpack(body), self.index, int(self._state.now * 1000))
        return self.headers.at(self.store.revision) + response.SerializeToString()

    def _change_auth(self, op: int, identity: bytes, body: bytes) -> bytes:
        caller = self.authorizer.caller(identity)
        response = self.auth.apply(op, caller, body)
        audit.auth_changed(op, body, caller.name if caller else "")
        return self.headers.at(self.store.revision) + response.SerializeToString()

    # --- alarms and quota --------------------------------------------------------------------------------------------

    def alarm(self, body: bytes) -> bytes:
        """Alarm: list, activate or deactivate."""
        request = rpc_pb2.AlarmRequest.FromString(body)
        match request.action:
            case rpc_pb2.AlarmRequest.GET:
                listed = self.alarms.get(request.alarm)
            case rpc_pb2.AlarmRequest.ACTIVATE:
                listed = self.alarms.activate(request.memberID, request.alarm)
                self._guarded = True  # applies from the next command of this chunk on
            case rpc_pb2.AlarmRequest.DEACTIVATE:
                listed = self.alarms.deactivate(request.memberID, request.alarm)
            case _:
                raise CallFailed(errors.UNKNOWN_METHOD)
        return self.headers.at(self.store.revision) + alarm_response(listed)

    def corrupt_check(self, _body: bytes) -> bytes:
        """Request a hash of the history as of this entry. All members do so; the loop starts the computation."""
        self.data_checks.append((self.index, self.store.revision, self.store.compact_revision))
        return b""

    def corrupt_report(self, body: bytes) -> bytes:
        """Record the hash that a member reported. The loop compares the reports."""
        REPORT.unpack(body)
        self.data_reports.append(body)
        return b""

    def drain_checks(self) -> tuple[list[tuple[int, int, int]], list[bytes]]:
        """Remove and return `data_checks` and `data_reports`."""
        drained = self.data_checks, self.data_reports
        self.data_checks, self.data_reports = [], []
        return drained

    def _may_reach_quota(self, chunk: Chunk) -> bool:
        return len(chunk.commands) + chunk.size * 256 >= self._space.left_bytes

    def _check_space(self) -> None:
        """NoRoom if the database has reached its quota. The change was made nevertheless."""
        if self._space.left_bytes <= 0:
            self._space.on_quota_reached()
            raise QuotaReached
