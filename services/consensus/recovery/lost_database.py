"""Recovery of a lost database while the log is intact. The member continues to vote and acknowledge.

The log stays as it is. If it reaches back to its first entry, storage replays it. Otherwise the member requests an
image from the leader. A leader that needs an image hands over first. The image must reach the beginning of the log: the
leader may still have an older image, made for another member, which is of no use.
"""

from __future__ import annotations

from typing import Final

from quorate.consensus.cluster.calls import INDEX_BYTES
from quorate.consensus.cluster.handover import hand_over, successor
from quorate.consensus.loop.replica import Replica
from quorate.consensus.loop.storage_stream import StorageStream
from quorate.consensus.peers.frames import Call
from quorate.consensus.raft.messages import NOBODY
from quorate.node import logs
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.advice import RESTORE_BACKUP
from quorate.wire.messages import ClusterOp

log = logs.named("healing")

ASK_S: Final = 3.0  # repeat after this time, because a request is lost if the leader changes
AILMENT: Final = "quorate: this member lost its database and is getting it back"


class Rebuilding:
    """Requests an image until storage has one, and counts recoveries."""

    def __init__(self, replica: Replica, stream: StorageStream) -> None:
        self.rebuilt = 0  # since the start of this process
        self._replica = replica
        self._stream = stream
        self._next_ask = 0.0
        self._asked = (NOBODY, 0)  # leader and term of the last request
        self._is_told = False
        self._goal: int | None = None  # commit index when the loss was detected; the recovery ends there

    @property
    def is_waiting(self) -> bool:
        """True until storage has recovered the lost data."""
        return self._goal is not None or self._stream.is_anew or self._stream.lacks_image

    def advance(self, now: float) -> None:
        """Called once a tick."""
        stream = self._stream
        if self._goal is None and self.is_waiting:
            self._goal = self._replica.core.commit_index or None  # 0 means that the commit index is unknown yet
        if stream.lacks_image:
            self._maybe_request_image(now)
            return
        self._is_told = False
        if self._goal is not None and stream.has(self._goal):
            self._goal = None
            stream.on_rebuilt()
            self.rebuilt += 1
            log.warn("the database is whole again", applied_index=stream.applied_index)

    def _maybe_request_image(self, now: float) -> None:
        replica = self._replica
        others = [number for number in replica.membership.members if number != replica.id]
        if not others:
            raise OperatorError(
                f"the database was lost and the log does not reach back to its beginning (it starts at index "
                f"{replica.core.first_index}): {RESTORE_BACKUP}; what was damaged is "
                "in the directory quarantine beside the database"
            )
        if not self._is_told:
            self._is_told = True
            log.error("the database is lost; asking the others for an image", others=[f"{one:x}" for one in others])
        leader = (replica.core.leader_id, replica.core.term)
        if leader[0] != NOBODY and (now >= self._next_ask or leader != self._asked):
            self._next_ask, self._asked = now + ASK_S, leader
            self._ask()

    def _ask(self) -> None:
        replica = self._replica
        core = replica.core
        if replica.is_leader:
            hand_over(replica, successor(replica))
        else:
            since = (core.first_index - 1).to_bytes(INDEX_BYTES, "little")
            call = Call(replica.id, core.leader_id, core.term, 0, ClusterOp.IMAGE, since)
            replica.network.send(call)
        replica.schedule()
