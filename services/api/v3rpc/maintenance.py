"""etcdserverpb.Maintenance: alarms go through the log, storage computes hashes, and consensus changes the leader. Both
contribute to the status.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from quorate.api.calls.dispatch import Context, Responses, Route, StreamRoute
from quorate.api.calls.identities import Callers
from quorate.api.calls.protocols import CallStream, Cancel, Done, StreamDone
from quorate.api.calls.ring import Ring
from quorate.api.v3rpc.permission import PermissionCheck
from quorate.api.v3rpc.snapshot import SnapshotCall
from quorate.node.process import scoreboard
from quorate.proto.rpc_pb2 import (
    AlarmRequest,
    DefragmentRequest,
    HashKVRequest,
    HashRequest,
    StatusRequest,
    StatusResponse,
)
from quorate.wire import errors
from quorate.wire.errors import EtcdError
from quorate.wire.identity import NODE, Need
from quorate.wire.messages import ClusterOp, Op


class MaintenanceService:
    """The service. `version` is the etcd release whose API is implemented."""

    def __init__(self, ring: Ring, version: str, callers: Callers, database: Path | None = None) -> None:
        self._ring = ring
        self._database = database
        self._callers = callers
        self._permission = PermissionCheck(ring)
        self._version = version

    def routes(self) -> dict[str, Route]:
        service = "/etcdserverpb.Maintenance"
        return {
            f"{service}/Alarm": Route(self.alarm),
            f"{service}/Status": Route(self.status, serves_learner=True),
            f"{service}/Defragment": Route(self.defragment),
            f"{service}/Hash": Route(self.hash),
            f"{service}/HashKV": Route(self.hash_kv),
            f"{service}/MoveLeader": Route(self.move_leader),
            f"{service}/Downgrade": Route(self.downgrade),
        }

    def streams(self) -> dict[str, StreamRoute]:
        return {"/etcdserverpb.Maintenance/Snapshot": StreamRoute(self.snapshot, serves_learner=True)}

    def snapshot(self, context: Context, responses: Responses, done: StreamDone) -> CallStream:
        return SnapshotCall(self._ring, self._callers, context, responses, done)

    def alarm(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> Cancel | None:
        AlarmRequest.FromString(body)
        return self._ring.add(self._ring.writes, Op.ALARM, body, done, expires_at, context.identity)

    def defragment(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> None:
        DefragmentRequest.FromString(body)
        self._ring.add(self._ring.slow_reads, Op.DEFRAGMENT, body, done, expires_at, context.identity)

    def hash(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> None:
        HashRequest.FromString(body)
        self._ring.add(self._ring.slow_reads, Op.HASH, body, done, expires_at, context.identity)

    def hash_kv(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> None:
        HashKVRequest.FromString(body)
        self._ring.add(self._ring.slow_reads, Op.HASH_KV, body, done, expires_at, context.identity)

    def move_leader(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> None:
        self._forward(ClusterOp.MOVE_LEADER, body, context, done, expires_at)

    def downgrade(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> None:
        self._forward(ClusterOp.DOWNGRADE, body, context, done, expires_at)

    def _forward(self, op: ClusterOp, body: bytes, context: Context, done: Done, expires_at: float | None) -> None:
        self._permission.check(
            Need.ADMIN, context, done, expires_at, lambda: self._ring.call(op, body, done, expires_at)
        )

    def status(self, body: bytes, context: Context, done: Done, expires_at: float | None) -> None:
        """Ask storage and consensus at once. Answer with both results merged, or with the first error.

        A process that hangs is not asked, but named among the errors.
        """
        StatusRequest.FromString(body)
        hung = self._ring.hung
        is_open = self._ring.storage.opened and not self._callers.state.enabled
        if "storage" in hung and not is_open and context.identity != NODE:
            # Only storage can check the permission.
            done(EtcdError.of(errors.Code.UNAVAILABLE, scoreboard.hang_message("storage")), b"")
            return
        shares: list[bytes] = []
        is_over = False

        def collect(error: EtcdError | None, share: bytes) -> None:
            nonlocal is_over
            if is_over:
                return
            if error:
                is_over = True
                done(error, b"")
                return
            shares.append(share)
            if len(shares) == 2:
                is_over = True
                done(None, self._composed(shares))

        if "storage" in hung:
            collect(None, self._without_storage())
        else:
            lane = self._ring.probes if context.identity == NODE else self._ring.local
            self._ring.add(lane, Op.STATUS, body, collect, expires_at, context.identity)
        if "consensus" in hung:
            collect(None, StatusResponse(errors=[errors.NO_LEADER.text]).SerializeToString())
        else:
            self._ring.call(ClusterOp.STATUS, body, collect, expires_at)

    def _without_storage(self) -> bytes:
        """Replace the share of storage by the size of its file. It is never 0, because etcdctl divides by it."""
        size_bytes = 1
        with suppress(OSError):
            if self._database is not None:
                size_bytes = self._database.stat().st_size or 1
        return StatusResponse(dbSize=size_bytes, dbSizeInUse=size_bytes).SerializeToString()

    def _composed(self, shares: list[bytes]) -> bytes:
        """Merge the answers of storage and consensus. Add an error without a leader."""
        status = StatusResponse(version=self._version)
        for share in shares:
            applied_index = status.raftAppliedIndex
            status.MergeFromString(share)
            status.raftAppliedIndex = max(status.raftAppliedIndex, applied_index)  # consensus learns it later
        status.raftIndex = max(status.raftIndex, status.raftAppliedIndex)  # consensus may have answered first
        status.errors.extend(map(scoreboard.hang_message, self._ring.hung))
        status.errors.extend(
            scoreboard.down_message(each) for each in scoreboard.down() if each not in scoreboard.OPTIONAL
        )
        status.downgradeInfo.SetInParent()  # always sent since etcd 3.6; Go clients read its fields
        return status.SerializeToString()
