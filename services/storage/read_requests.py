"""Requests that change nothing. Each sees the state at its place in the stream.

Small ranges are answered at once. A large one is answered later: `scans` prepares it and a reader thread (`readers`)
completes it. Compaction waits for scans that need the records it would delete.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from google.protobuf.message import DecodeError, Message

from quorate.proto import rpc_pb2
from quorate.storage.backup import sender
from quorate.storage.db.database import DiskFull
from quorate.storage.db.records import integer_field
from quorate.storage.db.schema import DamagedDatabase
from quorate.storage.explore.dispatch import Explorer
from quorate.storage.machine import txn
from quorate.storage.machine.alarms import alarm_response
from quorate.storage.machine.headers import MALFORMED, UNKNOWN, OutOfSpace, answered, failed
from quorate.storage.machine.state import State
from quorate.storage.mvcc import ranges
from quorate.storage.mvcc.ranges import KeyList
from quorate.storage.reads.readers import range_buckets
from quorate.storage.reads.scans import ChunkScan, DeferredAnswer, KeyScan, LargePage, Scan, Task
from quorate.wire import errors, system
from quorate.wire.backups import unpack_order
from quorate.wire.errors import CallFailed
from quorate.wire.identity import NODE, Caller
from quorate.wire.messages import DIRECT, TOMBSTONE, Chunk, Op, commands_of
from quorate.wire.requests import plain_range_key
from quorate.wire.sockets import Channel
from quorate.wire.v2 import Event, V2Error, V2Request, Wait

DISK_FULL: Final = "quorate: the disk of this member is full"
COUNT_OF_ONE: Final = integer_field(ranges.COUNT_TAG, 1)
HASH_TAG: Final = b"\x10"  # in HashResponse


class Defragment:
    """An answer that is sent when all free space was returned."""

    __slots__ = ()


class Compacting:
    """An answer that is sent when everything compacted up to `revision` is deleted from the disk."""

    __slots__ = ("revision",)

    def __init__(self, revision: int) -> None:
        self.revision = revision


Answer = bytes | OutOfSpace | DeferredAnswer | Defragment | Compacting | Wait


class ReadHandler:
    """Answers chunks of reads. Results are in order; a DeferredAnswer stands in the place of a later answer."""

    def __init__(self, state: State, commit: Callable[[], None] = lambda: None) -> None:
        """`commit` writes the pending rows, if it can do so without a wait."""
        self._state = state
        self._commit = commit
        self._store = state.store
        self._headers = state.headers
        self._explorer = Explorer(state)
        self.ranges = self.txns = 0
        # A read of one key takes about as long as measuring it, so it counts as zero in the lowest bucket.
        self.timed_ranges = 0  # in `range_seconds`, or finished by a reader thread
        self.range_seconds, self.failed_range_seconds = range_buckets(), range_buckets()
        self.damage: DamagedDatabase | None = None  # found by a backup
        self._commands: dict[int, Callable[[bytes], Answer]] = {
            Op.RANGE: self.range,
            Op.RANGE_CHUNK: lambda body: self._timed(self.range_chunk, body),
            Op.TXN: self.txn,
            Op.LEASE_TIME_TO_LIVE: self.time_to_live,
            Op.LEASE_LEASES: self.leases,
            Op.ALARM: self.alarms,
            Op.STATUS: self.status,
            Op.HASH: self.hash,
            Op.HASH_KV: self.hash_kv,
            Op.DEFRAGMENT: self.defragment,
            Op.COMPACTED: lambda body: Compacting(int.from_bytes(body, "little")),
            Op.BACKUP: self.backup,
            Op.CREDENTIALS: self.credentials,
            Op.TOKEN: self.token,
            Op.PERMISSION: lambda _body: b"",
            Op.OUT_OF_SPACE: self.out_of_space,
            Op.V2: self.v2,
            Op.V2_WAIT: self.v2_wait,
            Op.V2_STATISTICS: self.v2_statistics,
        }
        auth = state.auth
        self._auth_reads: dict[int, Callable[[Caller | None, bytes], Message]] = {
            Op.AUTH_STATUS: lambda caller, _body: auth.status(caller),
            Op.USER_GET: auth.user,
            Op.USER_LIST: lambda caller, _body: auth.users(caller),
            Op.ROLE_GET: auth.role,
            Op.ROLE_LIST: lambda caller, _body: auth.roles(caller),
        }

    def chunk(self, chunk: Chunk, is_current: bool = True) -> list[Answer]:
        """Answer the commands of a chunk in order. A store that is not current refuses ranges."""
        commands = self._commands
        state = self._state
        is_checked = state.auth.enabled
        results: list[Answer] = []
        for op, identity, body in commands_of(chunk.commands):
            command = commands.get(op)
            try:
                if not is_current and op == Op.RANGE:
                    raise CallFailed(errors.NOT_CURRENT)
                if is_checked and identity != NODE:
                    state.authorizer.check(op, identity, body)
                if command is not None:
                    answer = command(body)
                elif op == Op.EXPLORE:
                    answer = self._explorer.read(identity, body)
                elif op in self._auth_reads:
                    answer = self._read_auth(op, identity, body)
                else:
                    results.append(UNKNOWN)
                    continue
            except CallFailed as failure:
                results.append(failed(failure.error))
            except DecodeError:
                results.append(MALFORMED)
            except DiskFull:  # pending rows could not be written, so they could not be read
                self._state.space.on_disk_full()
                results.append(OutOfSpace())
            else:
                results.append(answered(answer) if isinstance(answer, bytes) else answer)
        return results

    def range(self, body: bytes) -> bytes | DeferredAnswer:
        """Range. A request for one key without options, serializable or not, is read without a protobuf message."""
        key = plain_range_key(body)
        if key:
            store = self._store
            self.ranges += 1
            record = store.index.newest.get(key, TOMBSTONE)
            header = self._headers.at(store.revision)
            return header if record & TOMBSTONE else header + store.blob(record) + COUNT_OF_ONE
        return self._timed(self._range_message, body)

    def _timed(self, range_: Callable[[bytes], bytes | DeferredAnswer], body: bytes) -> bytes | DeferredAnswer:
        """Answer a range and record how long it took. The readers record it for a deferred answer."""
        began = system.clock.perf_counter()
        try:
            answer = range_(body)
        except CallFailed:
            self.failed_range_seconds.add(system.clock.perf_counter() - began)
            raise
        self.timed_ranges += 1
        if isinstance(answer, bytes):
            self.range_seconds.add(system.clock.perf_counter() - began)
        return answer

    def _range_message(self, body: bytes) -> bytes | DeferredAnswer:
        request = rpc_pb2.RangeRequest.FromString(body)
        store = self._store
        revision = store.check_revision(request.revision)
        self.ranges += 1
        header = self._headers.at(store.revision)
        if (
            request.keys_only
            and not request.count_only
            and revision == store.revision
            and ranges.is_whole_and_plain(store, request)
        ):
            return self._key_list(request, revision, header)
        if ranges.is_large(store, request, revision):
            return DeferredAnswer(Scan(store, request, revision, header))
        selected = ranges.select(store, request, revision)
        try:
            fetch = ranges.fetch_inline(store)
            return b"".join(ranges.respond(request, selected.records, selected.count, header, fetch))
        except ranges.TooMuch:
            if ranges.is_plain(request) and not request.keys_only:
                return DeferredAnswer(LargePage(store, request, revision, header, selected))
            return DeferredAnswer(Scan(store, request, revision, header))

    def _key_list(self, request: rpc_pb2.RangeRequest, revision: int, header: bytes) -> bytes | DeferredAnswer:
        store = self._store
        if not ranges.is_large(store, request, revision):
            keys = store.keys(request.key, request.range_end)
            list_ = KeyList(store)
            list_.add(list(map(store.index.newest.__getitem__, keys)))
            with suppress(ranges.TooMuch):
                if list_.missing:
                    list_.fill(ranges.fetch_inline(store)(list_.missing))
                    store.remember_rows(list_.learned)
                return b"".join((header, *list_.pack(), integer_field(ranges.COUNT_TAG, len(keys))))
        return DeferredAnswer(KeyScan(store, request, revision, header))

    def range_chunk(self, body: bytes) -> bytes | DeferredAnswer:
        """A part of a range for RangeStream."""
        request = rpc_pb2.RangeRequest.FromString(body)
        store = self._store
        revision = store.check_revision(request.revision)
        self.ranges += 1
        header = self._headers.at(store.revision)
        if not ranges.is_large_chunk(store, request, revision):
            with suppress(ranges.TooMuch):
                selected = store.select(request.key, request.range_end, revision, request.limit + 1)
                fetch = ranges.fetch_inline(store)
                return ranges.chunk(request, selected.records, store.revision, header, fetch).pack()
        return DeferredAnswer(ChunkScan(store, request, revision, header))

    def txn(self, body: bytes) -> bytes:
        """A transaction of compares and ranges."""
        request = rpc_pb2.TxnRequest.FromString(body)
        store = self._store
        fields = txn.run(store, self._state.lessor, request)
        assert not store.sub, "a transaction that writes has its place in the log"
        self.txns += 1
        return self._headers.at(store.revision) + fields

    # --- the v2 API --------------------------------------------------------------------------------------------------

    def v2(self, body: bytes) -> bytes:
        """A read of the v2 API's store."""
        try:
            return self._placed(self._state.v2.do(V2Request.unpack(body)))
        except V2Error as error:
            return error.pack()

    def v2_wait(self, body: bytes) -> bytes | Wait:
        """The first event that a client waits for; the Wait itself if there is none yet."""
        wait = Wait.unpack(body)
        try:
            event = self._state.v2.wait(wait)
        except V2Error as error:
            return error.pack()
        return wait if event is None else self._placed(event)

    def v2_statistics(self, _body: bytes) -> bytes:
        """The counters for /v2/stats/store."""
        store = self._state.v2
        return store.statistics.text(len(store.waits)).encode()

    def _placed(self, event: Event) -> bytes:
        """Pack an event with this member's place in the log."""
        marks = self._store.database.marks
        return event._replace(raft_index=marks.applied_index, raft_term=self._headers.term).pack()

    # --- auth --------------------------------------------------------------------------------------------------------

    def credentials(self, body: bytes) -> bytes:
        """The data that api needs to check a password."""
        return self._state.auth.credentials(body.decode()).pack()

    def token(self, body: bytes) -> bytes:
        """The caller that a token stands for; empty while auth is disabled."""
        caller = self._state.auth.caller_of(body.decode(), int(self._state.now * 1000))
        return caller.pack() if caller else b""

    def _read_auth(self, op: int, identity: bytes, body: bytes) -> bytes:
        response = self._auth_reads[op](self._state.authorizer.caller(identity), body)
        return self._headers.at(self._store.revision) + response.SerializeToString()

    # --- leases and alarms -------------------------------------------------------------------------------------------

    def time_to_live(self, body: bytes) -> bytes:
        """LeaseTimeToLive, measured by this member's clock."""
        request = rpc_pb2.LeaseTimeToLiveRequest.FromString(body)
        header = self._headers.at(self._store.revision)
        lessor = self._state.lessor
        lease = lessor.leases.get(request.ID)
        response = rpc_pb2.LeaseTimeToLiveResponse(ID=request.ID, TTL=-1)
        if lease is not None:
            response.TTL = max(0, int(lease.remaining(self._state.now)))
            response.grantedTTL = lease.granted_ttl
            if request.keys:
                response.keys.extend(lessor.keys_of(request.ID))
        return header + response.SerializeToString()

    def leases(self, _body: bytes) -> bytes:
        """LeaseLeases."""
        response = rpc_pb2.LeaseLeasesResponse()
        for lease_id in self._state.lessor.by_remaining_time():
            response.leases.add(ID=lease_id)
        return self._headers.at(self._store.revision) + response.SerializeToString()

    def alarms(self, body: bytes) -> bytes:
        """Alarm GET. The other actions are commands."""
        request = rpc_pb2.AlarmRequest.FromString(body)
        if request.action != rpc_pb2.AlarmRequest.GET:
            raise CallFailed(errors.UNKNOWN_METHOD)
        return self._headers.at(self._store.revision) + alarm_response(self._state.alarms.get(request.alarm))

    def out_of_space(self, body: bytes) -> OutOfSpace:
        """An api worker refuses a change for lack of space.

        Raise the alarm only if the change does not fit under the quota, not if the disk is full.
        """
        if not body or int.from_bytes(body, "little") >= self._state.space.left_bytes:
            self._state.space.on_quota_reached()
        return OutOfSpace()

    # --- maintenance -------------------------------------------------------------------------------------------------

    def status(self, _body: bytes) -> bytes:
        """The fields of Status that storage knows. The sizes include the changes so far."""
        self._commit()
        database = self._store.database
        response = rpc_pb2.StatusResponse(
            dbSize=database.size_bytes,
            dbSizeInUse=database.size_in_use_bytes,
            dbSizeQuota=self._state.space.quota_bytes or 0,
            raftAppliedIndex=database.marks.applied_index,
        )
        for kind, member_id in self._state.alarms.get(rpc_pb2.NONE):
            response.errors.append(f"memberID:{member_id} alarm:{rpc_pb2.AlarmType.Name(kind)} ")  # type: ignore[arg-type]
        if self._state.space.disk_is_full:
            response.errors.append(DISK_FULL)
        return self._headers.at(self._store.revision) + response.SerializeToString()

    def defragment(self, _body: bytes) -> Defragment:
        """Defragment. Answered when no page is free."""
        return Defragment()

    def backup(self, body: bytes) -> DeferredAnswer:
        """Snapshot. The answer is empty once a process sends the backup to the api worker's socket. Otherwise it is the
        reason for the failure.
        """
        path = self._store.database.path
        target, members = unpack_order(body)

        def work() -> bytes:
            try:
                sender.begin(path, target, members, self._note_damage)
            except sender.NoBackup as finding:
                return str(finding).encode()
            return b""

        return DeferredAnswer(Task(max(0, self._store.compact_revision), work))

    def _note_damage(self, damage: str) -> None:
        self.damage = DamagedDatabase(damage)

    def hash(self, _body: bytes) -> DeferredAnswer:
        """Hash of the whole history table."""
        revision, hashes = self._store.revision, self._state.hashes
        header = self._headers.at(revision)
        return DeferredAnswer(Task(0, lambda: header + integer_field(HASH_TAG, hashes.whole(revision))))

    def hash_kv(self, body: bytes) -> DeferredAnswer:
        """HashKV of the state at a revision."""
        request = rpc_pb2.HashKVRequest.FromString(body)
        store = self._store
        revision = store.check_revision(request.revision)
        header = self._headers.at(store.revision)
        compact_revision = store.compact_revision

        def work() -> bytes:
            value = self._state.hashes.up_to(revision, compact_revision)
            response = rpc_pb2.HashKVResponse(hash=value, compact_revision=compact_revision, hash_revision=revision)
            return header + response.SerializeToString()

        return DeferredAnswer(Task(max(0, compact_revision), work))


class DirectReadPermit:
    """Whether this member may answer linearizable reads without asking consensus. `consensus/loop/reads.py` has the
    reasons.
    """

    def __init__(self, consensus: Channel) -> None:
        self._consensus = consensus
        self._given_by = 0  # the run of consensus that gave it
        self._index = 0  # log index that must be applied first; 0 without a permission

    def receive(self, body: bytes) -> bool:
        """Store a permission or its withdrawal. True for a withdrawal, which has to be acknowledged."""
        self._given_by, _number, self._index = DIRECT.unpack(body)
        return not self._index

    def end(self) -> None:
        """Drop the permission: the stream of entries starts anew, or this member is no longer leader."""
        self._index = 0

    @property
    def is_given(self) -> bool:
        """There is a permission. It may still require entries to be applied."""
        return self._index > 0 and self._given_by == self._consensus.peer_incarnation

    def are_allowed(self, applied_index: int) -> bool:
        """Whether a read that is answered now sees every acknowledged write."""
        return self.is_given and self._index <= applied_index
