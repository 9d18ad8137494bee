"""Delays Commit messages to followers, unless a client of the follower waits for the commit.

A separate Commit to each follower costs a message, two wake-ups and an apply per write, just while the leader answers
its own client. With one client at a time this takes a third of a small machine. The next Append carries the commit
index anyway. Commits are therefore held for a moment. They are sent at once to a member that forwarded a write or
requested a read index. Raft does not depend on these messages: they may be lost.
"""

from __future__ import annotations

from quorate.consensus.loop.delays import Held, Later
from quorate.consensus.loop.replica import Network
from quorate.consensus.raft.messages import Append, Commit, Message, ReadResp


class CommitNews:
    """Filters the messages that a leader sends over `network`."""

    def __init__(self, network: Network, later: Later) -> None:
        self._send = network.send
        self._held: Held[Commit] = Held(later, self._tell, network.flush)
        self._told: dict[int, int] = {}  # by member: the last commit index sent
        self._awaited: dict[int, int] = {}  # by member: the highest index for which it waits

    def expect(self, member_id: int, index: int) -> None:
        """A client of this member waits until the entry at `index` is committed."""
        self._awaited[member_id] = index

    def send(self, message: Message) -> None:
        """Send a message, or hold it if it is a Commit that nobody waits for."""
        to_id = message.to_id
        if type(message) is Commit:
            if self._awaited.get(to_id, 0) <= self._told.get(to_id, 0):
                self._held.add(message)
            else:
                self._held.drop(to_id)
                self._tell(message)
        elif type(message) is Append:
            held = self._held.messages.get(to_id)
            if held is not None and message.commit >= held.commit:
                self._held.drop(to_id)
            self._tell(message)
        else:
            if type(message) is ReadResp and (held := self._held.drop(to_id)) is not None:
                self._tell(held)
            self._send(message)

    def _tell(self, message: Append | Commit) -> None:
        self._told[message.to_id] = message.commit
        self._send(message)
