"""Two endpoints whose turns a test runs."""

import time
from pathlib import Path

from harness import deadlines
from quorate.wire.messages import Part
from quorate.wire.sockets import Address, Channel, Endpoint, Message

API = Address(Part.API, 0)
STORAGE = Address(Part.STORAGE)


class Side:
    """One process of a pair, driven by the test."""

    def __init__(self, directory: Path, own: Address, peer: Address, hello: bytes) -> None:
        self.endpoint = Endpoint(directory, own)
        self.opened: list[bytes] = []
        self.received: list[Message] = []
        self.frames = 0
        self.endpoint.when_opened(self._when_opened)
        self.channel = self.endpoint.connect(peer, lambda: hello)

    def _when_opened(self, channel: Channel, hello: bytes) -> None:
        self.opened.append(hello)

    def turn(self) -> None:
        for _channel, messages in self.endpoint.receive():
            self.frames += 1
            self.received += messages
        self.endpoint.flush()


def until(condition: object, *sides: Side) -> None:
    assert callable(condition)
    deadline = time.monotonic() + 10
    while not condition():
        deadlines.check(deadline)
        for side in sides:
            side.endpoint.wait(1)
            side.turn()
