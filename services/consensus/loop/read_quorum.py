"""Asks only a quorum to confirm a round of reads: the followers that answered first the last time.

Raft sends the round's heartbeat to every voter, but needs only the answers of a majority. The heartbeats for the other
voters are held, and dropped when the round is confirmed. If a chosen follower is slow or down, they are sent after
`delays.HOLD_SECONDS`. The core still counts the answers, so a wrong choice can only cost time.
"""

from __future__ import annotations

from collections.abc import Mapping

from quorate.consensus.loop.delays import Held, Later
from quorate.consensus.loop.replica import Network
from quorate.consensus.raft.messages import Heartbeat
from quorate.consensus.raft.progress import Progress


class ReadQuorum:
    """Filters the heartbeats that a leader sends over `network`."""

    def __init__(self, network: Network, later: Later) -> None:
        self._network = network
        self._held: Held[Heartbeat] = Held(later, network.send, network.flush)
        self._spare: list[int] = []  # members without whom the last round was confirmed

    def send(self, heartbeat: Heartbeat) -> None:
        """Send a heartbeat, or hold it if its answer is probably not needed."""
        if heartbeat.to_id in self._spare:
            self._held.add(heartbeat)
        else:
            self._network.send(heartbeat)

    def confirmed(self, seq: int, members: Mapping[int, Progress]) -> None:
        """A quorum of `members` has confirmed the rounds up to `seq`."""
        self._spare = [member_id for member_id, progress in members.items() if progress.read_seq < seq]
        for heartbeat in list(self._held.messages.values()):
            if heartbeat.read_seq <= seq:
                self._held.drop(heartbeat.to_id)

    def tick(self) -> None:
        """Call before the tick's heartbeats are sent. All members get them and the next round, and may be chosen."""
        self._spare = []
