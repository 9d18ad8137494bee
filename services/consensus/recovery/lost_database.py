"""Recovery of a lost database while the log is intact. The member continues to vote and acknowledge.

The log stays as it is. If it reaches back to its first entry, storage replays it. Otherwise the member requests a
snapshot from the leader. A leader that needs a snapshot hands over first. The snapshot must reach the beginning of the
log: the leader may still have an older snapshot, made for another member, which is of no use.
"""

from __future__ import annotations

from typing import Final

from quorate.consensus.cluster.calls import INDEX_BYTES
from quorate.consensus.cluster.handover import successor, transfer_leadership
from quorate.consensus.loop.replica import Replica
from quorate.consensus.loop.storage_stream import StorageStream
from quorate.consensus.peers.frames import ForwardedCall
from quorate.consensus.raft.messages import NOBODY
from quorate.node import logs
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.advice import RESTORE_BACKUP
from quorate.wire.messages import ClusterOp

log = logs.named("healing")

RETRY_S: Final = 3.0  # repeat after this time, because a request is lost if the leader changes
PROBLEM: Final = "quorate: this member lost its database and is getting it back"


class Rebuilding:
    """Requests a snapshot until storage has one, and counts recoveries."""

    def __init__(self, replica: Replica, stream: StorageStream) -> None:
        self.rebuilt = 0  # since the start of this process
        self._replica = replica
        self._stream = stream
        self._next_request_at = 0.0
        self._requested_of = (NOBODY, 0)  # leader and term of the last request
        self._is_logged = False
        self._goal: int | None = None  # commit index when the loss was detected; the recovery ends there

    @property
    def is_waiting(self) -> bool:
        """True until storage has recovered the lost data."""
        return self._goal is not None or self._stream.is_rebuilding or self._stream.lacks_snapshot

    def advance(self, now: float) -> None:
        """Called once a tick."""
        stream = self._stream
        if self._goal is None and self.is_waiting:
            self._goal = self._replica.core.commit_index or None  # 0 means that the commit index is unknown yet
        if stream.lacks_snapshot:
            self._maybe_request_snapshot(now)
            return
        self._is_logged = False
        if self._goal is not None and stream.has(self._goal):
            self._goal = None
            stream.on_rebuilt()
            self.rebuilt += 1
            log.warn("the database is whole again", applied_index=stream.applied_index)

    def _maybe_request_snapshot(self, now: float) -> None:
        replica = self._replica
        others = [member_id for member_id in replica.membership.members if member_id != replica.id]
        if not others:
            raise OperatorError(
                f"the database was lost and the log does not reach back to its beginning (it starts at index "
                f"{replica.core.first_index}): {RESTORE_BACKUP}; what was damaged is "
                "in the directory quarantine beside the database"
            )
        if not self._is_logged:
            self._is_logged = True
            log.error("the database is lost; asking the others for an image", others=[f"{one:x}" for one in others])
        leader = (replica.core.leader_id, replica.core.term)
        if leader[0] != NOBODY and (now >= self._next_request_at or leader != self._requested_of):
            self._next_request_at, self._requested_of = now + RETRY_S, leader
            self._request()

    def _request(self) -> None:
        replica = self._replica
        core = replica.core
        if replica.is_leader:
            transfer_leadership(replica, successor(replica))
        else:
            since = (core.first_index - 1).to_bytes(INDEX_BYTES, "little")
            call = ForwardedCall(replica.id, core.leader_id, core.term, 0, ClusterOp.SNAPSHOT, since)
            replica.network.send(call)
        replica.schedule()
