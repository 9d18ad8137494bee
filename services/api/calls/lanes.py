"""Chunks of commands with the callbacks for their answers, and lanes for commands of one kind to one neighbour."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from quorate.api.calls.protocols import Done
from quorate.wire import errors
from quorate.wire.errors import EtcdError
from quorate.wire.messages import CHUNK_BYTES_MAX, COMMANDS_MAX, Kind
from quorate.wire.sockets import Channel


class OpenChunk:
    """One chunk and the callbacks for its answers. A call to consensus is a chunk of one command."""

    __slots__ = (
        *("abandoned", "commands", "callbacks", "earliest", "kind", "left"),
        *("number", "packed", "part_at", "parts", "deadlines", "started_at"),
    )

    def __init__(self, kind: int, number: int, started_at: float) -> None:
        self.kind = kind
        self.number = number
        self.started_at = started_at
        self.commands: list[bytes] = []  # until the chunk is sent; those of writes until it is answered
        self.packed = b""  # once the chunk is sent, if it may be sent again
        self.callbacks: list[Done | None] = []  # None: answered
        self.left = 0  # commands without an answer
        self.deadlines: dict[int, float] = {}  # position: deadline set by the client
        self.earliest = inf  # the earliest of these deadlines
        self.parts: dict[int, list[memoryview]] | None = None  # position: what has arrived of a large answer
        self.part_at = -inf  # when the last of these parts arrived
        self.abandoned: dict[int, Done] | None = None  # callbacks of cancelled calls, by their `id`

    def abandon(self, done: Done) -> None:
        """Note that the client of a command has given up."""
        if self.abandoned is None:
            self.abandoned = {}
        self.abandoned[id(done)] = done

    def is_abandoned(self, done: Done) -> bool:
        return self.abandoned is not None and id(done) in self.abandoned

    def remove_unwanted(self, now: float) -> list[tuple[Done, EtcdError]]:
        """Keep only the commands that a client still waits for. Returns the open callbacks of the others, each with
        its error.

        Positions change, so no answer to the chunk may be on its way.
        """
        commands, callbacks, deadlines = self.commands, self.callbacks, self.deadlines
        self.commands, self.callbacks, self.deadlines = [], [], {}
        unwanted = []
        for position, (command, done) in enumerate(zip(commands, callbacks, strict=True)):
            if done is None:
                continue
            if self.is_abandoned(done):
                unwanted.append((done, errors.CONTEXT_CANCELED))
            elif deadlines.get(position, inf) <= now:
                unwanted.append((done, errors.CONTEXT_DEADLINE_EXCEEDED))
            else:
                if position in deadlines:
                    self.deadlines[len(self.callbacks)] = deadlines[position]
                self.commands.append(command)
                self.callbacks.append(done)
        self.left = len(self.callbacks)
        return unwanted


class Lane:
    """Commands of one kind on their way to one neighbour."""

    __slots__ = ("bytes", "channel", "full", "is_untimed", "kind", "open", "sent_as", "stamp", "unsent_bytes")

    def __init__(self, kind: Kind, channel: Channel, is_untimed: bool = False) -> None:
        self.kind = int(kind)
        self.sent_as = int(kind)
        self.channel = channel
        self.is_untimed = is_untimed  # answers may take minutes: only the client's own deadline ends the wait
        self.stamp: Callable[[], bytes] | None = None  # bytes in front of each chunk: see `recording`
        self.open: OpenChunk | None = None  # the chunk that still accepts commands
        self.full: list[OpenChunk] = []  # complete chunks that are not sent yet
        self.bytes = 0  # of the open chunk
        self.unsent_bytes = 0  # of all chunks in this lane

    def redirect(self, sent_as: Kind, channel: Channel) -> None:
        """Send the commands of this lane to another neighbour from now on."""
        self.sent_as = int(sent_as)
        self.channel = channel

    def keep_with_next(self, body_bytes: int) -> None:
        """Close the open chunk if the next command would fill it, so that the command after it gets the same chunk."""
        chunk = self.open
        if chunk is not None and (
            len(chunk.callbacks) + 1 >= COMMANDS_MAX or self.bytes + body_bytes >= CHUNK_BYTES_MAX
        ):
            self.full.append(chunk)
            self.open = None
            self.bytes = 0

    def drop(self, waiting: OpenChunk) -> None:
        """Remove an unsent chunk from this lane once all its callers have given up."""
        if self.open is waiting:
            self.open = None
            self.bytes = 0
        elif waiting in self.full:
            self.full.remove(waiting)
        else:
            return
        self.unsent_bytes -= sum(map(len, waiting.commands))
