"""Messages that wait for a moment, because they will probably not be needed. To Raft this is a delay of the network."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, Generic, Protocol, TypeVar

from quorate.consensus.loop.replica import Network
from quorate.consensus.raft.messages import Append, Commit, Heartbeat, Message, ReadResp
from quorate.consensus.raft.progress import Progress

HOLD_S: Final = 0.002

M = TypeVar("M", bound=Message)


class Timer(Protocol):
    """A call that the event loop has planned."""

    def cancel(self) -> None: ...


Later = Callable[[float, Callable[[], None]], Timer]  # the loop's `call_later`


class Held(Generic[M]):
    """The newest message for each member. Messages that are not dropped within HOLD_S are sent and flushed."""

    def __init__(self, later: Later, send: Callable[[M], None], flush: Callable[[], None]) -> None:
        self.messages: dict[int, M] = {}  # by receiver; read only
        self._later = later
        self._send = send
        self._flush = flush
        self._timer: Timer | None = None

    def add(self, message: M) -> None:
        """Hold a message in place of the previous one for its receiver. This does not restart the time."""
        self.messages[message.to_id] = message
        if self._timer is None:
            self._timer = self._later(HOLD_S, self._release)

    def drop(self, member_id: int) -> M | None:
        """Remove and return the message for a member."""
        message = self.messages.pop(member_id, None)
        if self._timer is not None and not self.messages:
            self._timer.cancel()
            self._timer = None
        return message

    def _release(self) -> None:
        self._timer = None
        due, self.messages = self.messages, {}
        for message in due.values():
            self._send(message)
        self._flush()


class CommitNews:
    """Delays Commit messages to followers, unless a client of the follower waits for the commit.

    A separate Commit to each follower costs a message, two wake-ups and an apply per write, just while the leader
    answers its own client. With one client at a time this takes a third of a small machine. The next Append carries the
    commit index anyway. Commits are therefore held for a moment. They are sent at once to a member that forwarded a
    write or requested a read index. Raft does not depend on these messages: they may be lost.
    """

    def __init__(self, network: Network, later: Later) -> None:
        self._send = network.send
        self._held: Held[Commit] = Held(later, self._send_commit, network.flush)
        self._sent_commits: dict[int, int] = {}  # by member: the last commit index sent
        self._awaited: dict[int, int] = {}  # by member: the highest index for which it waits

    def expect(self, member_id: int, index: int) -> None:
        """A client of this member waits until the entry at `index` is committed."""
        self._awaited[member_id] = index

    def send(self, message: Message) -> None:
        """Send a message, or hold it if it is a Commit that nobody waits for."""
        to_id = message.to_id
        if type(message) is Commit:
            if self._awaited.get(to_id, 0) <= self._sent_commits.get(to_id, 0):
                self._held.add(message)
            else:
                self._held.drop(to_id)
                self._send_commit(message)
        elif type(message) is Append:
            held = self._held.messages.get(to_id)
            if held is not None and message.commit >= held.commit:
                self._held.drop(to_id)
            self._send_commit(message)
        else:
            if type(message) is ReadResp and (held := self._held.drop(to_id)) is not None:
                self._send_commit(held)
            self._send(message)

    def _send_commit(self, message: Append | Commit) -> None:
        self._sent_commits[message.to_id] = message.commit
        self._send(message)


class ReadQuorum:
    """Asks only a quorum to confirm a round of reads: the followers that answered first the last time.

    Raft sends the round's heartbeat to every voter, but needs only the answers of a majority. The heartbeats for the
    other voters are held, and dropped when the round is confirmed. If a chosen follower is slow or down, they are sent
    after HOLD_S. The core still counts the answers, so a wrong choice can only cost time.
    """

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
