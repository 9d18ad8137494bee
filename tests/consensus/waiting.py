"""Chunks of a worker and the answers to them, without a socket."""

from typing import cast

from quorate.wire.messages import CHUNK, REFUSE, Kind, Op, Origin, pack_chunk, pack_command
from quorate.wire.sockets import Channel


class Listener:
    """Records the messages that would be sent to a neighbour."""

    def __init__(self) -> None:
        self.sent: list[tuple[int, bytes]] = []

    def send(self, kind: int, *parts: bytes) -> None:
        self.sent.append((kind, b"".join(parts)))

    @property
    def channel(self) -> Channel:
        return cast(Channel, self)

    def refused(self) -> list[tuple[int, int]]:
        """(number of the chunk, error) so far."""
        found = []
        for kind, body in self.sent:
            if kind == Kind.REFUSE:
                number, _, error = REFUSE.unpack(body)
                found.append((number, error))
        return found


def chunk(number: int, commands: int = 1, size: int = 1, worker: int = 0) -> bytes:
    """A chunk with this many commands of this size."""
    return pack_chunk(Origin(1, 5, worker), number, [pack_command(Op.PUT, b"x" * size)] * commands)


def numbers(payload: bytes) -> list[int]:
    """The numbers of the chunks in an entry, or in a message to storage."""
    found = []
    while payload:
        _, _, _, _, number, length = CHUNK.unpack_from(payload)
        found.append(number)
        payload = payload[CHUNK.size + length :]
    return found
