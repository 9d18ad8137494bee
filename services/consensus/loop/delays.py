"""Messages that wait for a moment, because they will probably not be needed. To Raft this is a delay of the network."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Generic, Protocol, TypeVar

from quorate.consensus.raft.messages import Message

HOLD_SECONDS: Final = 0.002

M = TypeVar("M", bound=Message)


class Timer(Protocol):
    """A call that the event loop has planned."""

    def cancel(self) -> None: ...


Later = Callable[[float, Callable[[], None]], Timer]  # the loop's `call_later`


class Held(Generic[M]):
    """The newest message for each member. Messages that are not dropped within HOLD_SECONDS are sent and flushed."""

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
            self._timer = self._later(HOLD_SECONDS, self._release)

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
