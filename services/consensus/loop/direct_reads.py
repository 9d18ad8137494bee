"""Direct reads: in a cluster of one member, storage answers linearizable reads without consensus.

In such a cluster this storage, or an earlier run of it, has applied every acknowledged write. Its answers are therefore
current while three rules hold:

1. The permission comes from a leader that has committed in its own term and is alone in the configuration, including
   appended changes. The permission carries the commit index: a storage that restarted from an older database catches
   up to it first.
2. The permission ends before a membership change is proposed, because another member could acknowledge writes from then
   on. Storage acknowledges the end.
3. The permission holds between one run of consensus and one run of storage. If storage has not yet connected to this
   run of consensus, it may still use the permission of the previous run. A change waits for that connection.
"""

from __future__ import annotations

from typing import Final

from quorate.consensus.raft.core import RaftCore
from quorate.consensus.raft.messages import Role
from quorate.wire.messages import DIRECT, Kind
from quorate.wire.sockets import Channel

PAUSE_TICKS: Final = 20  # without a new permission after a change was requested


class DirectReads:
    """The permission of this member's storage to answer direct reads."""

    def __init__(self, core: RaftCore, member_id: int, incarnation: int, storage: Channel) -> None:
        """`incarnation` identifies this run of consensus."""
        self._core = core
        self._member_id = member_id
        self._incarnation = incarnation
        self._storage = storage
        self._given = (0, 0)  # incarnation of storage and term of the permission; zeros once its end is acknowledged
        self._number = 0  # of the last message to storage; the acknowledgement repeats it
        self._pause = 0  # ticks

    def tick(self, is_open: bool) -> None:
        """Permit direct reads if that is safe. `is_open` is True while storage receives entries."""
        if self._pause:
            self._pause -= 1
            return
        core, storage = self._core, self._storage
        if not (is_open and storage.knows_direct_reads and self._is_alone):
            return
        if core.role is Role.LEADER and not core.awaits_commit:
            given = (storage.peer_incarnation, core.term)
            if given != self._given:
                self._given = given
                self._tell(core.commit_index)

    def have_ended(self) -> bool:
        """End direct reads; True once none can be answered any more.

        Call this again while it returns False. Propose the membership change in the same turn in which it returns True.
        """
        self._pause = PAUSE_TICKS
        storage = self._storage
        if not self._is_alone:
            return True
        if not storage.opened:
            return False
        if self._given[0] != storage.peer_incarnation:
            return True
        self._tell(0)
        return False

    def acknowledge(self, body: bytes) -> None:
        """Storage acknowledged the end of its permission. Ignored if a newer permission was sent since."""
        if DIRECT.unpack(body)[1] == self._number:
            self._given = (0, 0)

    def _tell(self, index: int) -> None:
        self._number += 1
        self._storage.send(Kind.DIRECT, DIRECT.pack(self._incarnation, self._number, index))

    @property
    def _is_alone(self) -> bool:
        return self._core.conf_state.members() == {self._member_id}
