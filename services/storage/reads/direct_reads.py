"""Whether this member may answer linearizable reads without asking consensus. `consensus/loop/direct_reads.py` has the
reasons.
"""

from __future__ import annotations

from quorate.wire.messages import DIRECT
from quorate.wire.sockets import Channel


class DirectReads:
    """The permission that one run of consensus gave."""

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
