"""Two endpoints whose turns a test runs."""

import time
from collections.abc import Callable
from pathlib import Path

from harness import deadlines
from quorate.wire.messages import Kind, Part
from quorate.wire.sockets import Address, Endpoint, Message

API = Address(Part.API, 0)
STORAGE = Address(Part.STORAGE)


class Side:
    """One process of a pair, driven by the test."""

    def __init__(self, directory: Path, own: Address, peer: Address, hello: bytes = b"") -> None:
        self.endpoint = Endpoint(directory, own)
        self.opened: list[bytes] = []
        self.received: list[Message] = []
        self.frames = 0
        self.endpoint.when_opened(lambda _channel, greeting: self.opened.append(greeting))
        self.channel = self.endpoint.connect(peer, lambda: hello)

    def of(self, kind: Kind) -> list[bytes]:
        return [body for received, body in self.received if received == kind]

    def turn(self) -> None:
        for _channel, messages in self.endpoint.receive():
            self.frames += 1
            self.received += messages
        self.endpoint.flush()


def until(condition: Callable[[], object], *sides: Side) -> None:
    deadline = time.monotonic() + 10
    while not condition():
        deadlines.check(deadline)
        for side in sides:
            side.endpoint.wait(1)
            side.turn()
