"""Watching clients in threads. They resume after a broken stream and record all events."""

from __future__ import annotations

import threading
from typing import Self

import grpc

from harness.callers.rpc import Caller
from harness.nodes.calls import WatchStream
from quorate.proto import kv_pb2, rpc_pb2

Seen = tuple[int, bytes, bytes]  # revision, key, value


class Watching:
    """One logical stream with several watchers, continued over as many calls as necessary."""

    def __init__(self, endpoint: str, ranges: list[tuple[bytes, bytes]], start_revision: int) -> None:
        self.ranges = ranges
        self.seen: list[list[Seen]] = [[] for _ in ranges]
        self.created = 0
        self.calls = 0
        self.compacted: dict[int, int] = {}
        self.problem = ""
        self._next = [start_revision for _ in ranges]
        self._caller = Caller(endpoint)
        self._call: grpc.Call | None = None
        self._stopping = threading.Event()
        self.may_read = threading.Event()
        self.may_read.set()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self.may_read.set()
        if self._call is not None:
            self._call.cancel()
        self._thread.join()
        self._caller.channel.close()

    def _run(self) -> None:
        while not self._stopping.is_set():
            self.created = 0
            self.calls += 1
            with WatchStream(self._caller, None) as stream:
                self._call = stream.call
                for number, range_ in enumerate(self.ranges):
                    if number not in self.compacted:
                        stream.send_create(*range_, start_revision=self._next[number], watch_id=number + 1)
                try:
                    for response in stream.call:
                        self.may_read.wait()
                        self._take(response)
                except grpc.RpcError:
                    self._stopping.wait(0.05)

    def _take(self, response: rpc_pb2.WatchResponse) -> None:
        number = response.watch_id - 1
        if response.created:
            self.created += 1
        if response.canceled:
            self.compacted[number] = response.compact_revision
            if not response.compact_revision:
                self.problem = response.cancel_reason
        for event in response.events:
            if event.kv.mod_revision < self._next[number]:
                self.problem = f"revision {event.kv.mod_revision} came again"
            self.seen[number].append(_seen(event))
        if response.events:
            self._next[number] = response.events[-1].kv.mod_revision + 1


def _seen(event: kv_pb2.Event) -> Seen:
    return event.kv.mod_revision, event.kv.key, b"" if event.type == kv_pb2.Event.DELETE else event.kv.value


def history(caller: Caller, first_revision: int, last_revision: int) -> list[Seen]:
    """All events, as a new watcher of all keys receives them."""
    seen: list[Seen] = []
    with WatchStream(caller) as stream:
        stream.send_create(b"\0", b"\0", start_revision=first_revision)
        while not seen or seen[-1][0] < last_revision:
            response = stream.next()
            assert not response.canceled, response
            seen += map(_seen, response.events)
    return seen


def within(key: bytes, range_end: bytes, wanted: bytes) -> bool:
    return wanted == key if not range_end else key <= wanted and (range_end == b"\0" or wanted < range_end)
