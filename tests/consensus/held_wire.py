"""A network and timers that a test controls."""

from types import SimpleNamespace


class HeldWire:
    def __init__(self):
        self.sent = []
        self.flushes = 0
        self.timers = []

    def send(self, message):
        self.sent.append(message)

    def flush(self):
        self.flushes += 1

    def later(self, _seconds, callback):
        self.timers.append(callback)
        return SimpleNamespace(cancel=lambda: self.timers.remove(callback))
