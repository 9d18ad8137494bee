"""Clients that write and read a few keys of a real cluster, one call at a time, and record the answers."""

from __future__ import annotations

import itertools
import random
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

import grpc

from harness.callers.rpc import Caller, calling, method_for, refusal
from harness.checking.calls import Action
from harness.checking.history import Change, Fate, Kind, Operation
from harness.deadlines import wait_until
from quorate.proto import kv_pb2, rpc_pb2

TIMEOUT_S: Final = 8.0  # above etcd's own 7 s, so that the server's error arrives first
KINDS: Final = [Kind.PUT] * 40 + [Kind.GET] * 25 + [Kind.CAS] * 20 + [Kind.STALE_GET] * 10 + [Kind.DELETE] * 5
WITHOUT_EFFECT: Final = ("etcdserver: too many requests",)  # rejected before it was ordered
OPERATIONS_THERE: Final = 50  # number of calls to one endpoint before a client moves to the next
PAUSE_AFTER_FAILURE_S: Final = 0.02
_NAMES: Final = itertools.count(1)


class ClientThread(threading.Thread):
    """One client with one call at a time. After an error, it moves to the next endpoint."""

    def __init__(
        self, number: int, endpoints: Sequence[str], keys: list[bytes], seed: int, stopping: threading.Event
    ) -> None:
        super().__init__(name=f"client {number}", daemon=True)
        self.number = number
        self.operations: list[Operation] = []
        self.failures = Counter[str]()
        self._dice = random.Random(seed * 1000 + number)
        self._keys = keys
        self._known: dict[bytes, int] = {}
        self._endpoints = list(endpoints)
        self._callers = [Caller(endpoint) for endpoint in endpoints]
        self._left: set[str] = set()
        self._at = number % len(endpoints)
        self._stopping = stopping
        self._kind = Kind.GET  # kind of the current call

    @property
    def at(self) -> str:
        """The endpoint of the current call."""
        return self._endpoints[self._at]

    def reach(self, endpoint: str) -> None:
        """Add an endpoint."""
        self._callers.append(Caller(endpoint))
        self._endpoints.append(endpoint)

    def leave(self, endpoint: str) -> None:
        """Remove an endpoint. The current call may still finish there."""
        self._left.add(endpoint)

    def run(self) -> None:
        count = 0
        while not self._stopping.is_set():
            count += 1
            while self.at in self._left:
                self._at = (self._at + 1) % len(self._endpoints)
            try:
                self._one(count)
                if count % OPERATIONS_THERE == 0:
                    self._at = (self._at + 1) % len(self._endpoints)
            except grpc.RpcError as error:
                self._at = (self._at + 1) % len(self._endpoints)
                self.failures[" ".join((self._kind.name, *refusal(error)))] += 1
                self._stopping.wait(PAUSE_AFTER_FAILURE_S)
        for caller in self._callers:
            caller.channel.close()

    def _one(self, count: int) -> None:
        kind, key = self._dice.choice(KINDS), self._dice.choice(self._keys)
        self._kind = kind
        value = b"%s/%d/%d" % (key, self.number, count) if kind in (Kind.PUT, Kind.CAS) else b""
        action = Action(kind, key, value, self._known.get(key, 0))
        client = self.number * 1000 + self._at  # a serializable read never goes back on one member; it may on another
        request, invoked = action.request(), time.monotonic_ns()
        try:
            answer = self._callers[self._at].unary(f"KV/{method_for(request.DESCRIPTOR).name}", request, TIMEOUT_S)
        except grpc.RpcError as error:
            if action.is_write:
                fate = Fate.REFUSED if refusal(error)[1] in WITHOUT_EFFECT else Fate.UNKNOWN
                self.operations.append(Operation(client, *action, invoked, time.monotonic_ns(), fate))
            raise
        done = Operation(client, *action, invoked, time.monotonic_ns(), Fate.DONE, *action.result(answer))
        self._known[key] = done.revision if done.succeeded or kind is Kind.PUT else done.seen_mod_revision
        self.operations.append(done)


class Traffic:
    """Several clients that share keys which nobody else writes. `stop` returns the whole history."""

    def __init__(self, endpoints: Sequence[str], clients: int = 6, keys: int = 5, seed: int = 1) -> None:
        self._stopping = threading.Event()
        name = next(_NAMES)
        names = [b"%d/%d" % (name, n) for n in range(keys)]
        self.clients = [ClientThread(number, endpoints, names, seed, self._stopping) for number in range(clients)]
        for client in self.clients:
            client.start()

    @property
    def done(self) -> int:
        """Number of operations acknowledged so far."""
        return sum(1 for client in self.clients for op in client.operations if op.fate is Fate.DONE)

    @property
    def failures(self) -> dict[str, int]:
        """Number of errors by call and text."""
        return sum((client.failures.copy() for client in self.clients), Counter[str]())

    def reach(self, endpoint: str) -> None:
        """Add an endpoint."""
        for client in self.clients:
            client.reach(endpoint)

    def leave(self, endpoint: str) -> None:
        """Remove an endpoint. Returns when no call is in progress there."""
        for client in self.clients:
            client.leave(endpoint)
        wait_until(lambda: all(client.at != endpoint for client in self.clients), f"nobody is at {endpoint}")

    def stop(self) -> list[Operation]:
        self._stopping.set()
        for client in self.clients:
            client.join()
        return [op for client in self.clients for op in client.operations]


@contextmanager
def traffic(endpoints: Sequence[str], clients: int = 6, keys: int = 5, seed: int = 1) -> Iterator[Traffic]:
    """Traffic until the end of the block. Call `stop` inside it to get the history."""
    crowd = Traffic(endpoints, clients, keys, seed)
    try:
        yield crowd
    finally:
        crowd.stop()


def committed_log(endpoint: str) -> list[Change]:
    """Every change of the store so far, as one member sends it to a watcher."""
    with calling(endpoint) as caller:
        last = caller.unary("KV/Range", rpc_pb2.RangeRequest(key=b"\0"), TIMEOUT_S).header.revision
        create = rpc_pb2.WatchCreateRequest(key=b"\0", range_end=b"\0", start_revision=2)
        requests = _then_wait(rpc_pb2.WatchRequest(create_request=create))
        answers = caller.stream("Watch/Watch", requests, timeout_s=60.0)
        log: list[Change] = []
        while not log or log[-1].revision < last:
            answer = next(answers)
            assert not answer.canceled, answer
            for event in answer.events:
                value = event.kv.value if event.type == kv_pb2.Event.PUT else None
                log.append(Change(event.kv.mod_revision, event.kv.key, value))
        answers.cancel()
        return log


def _then_wait(request: rpc_pb2.WatchRequest) -> Iterator[rpc_pb2.WatchRequest]:
    yield request
    threading.Event().wait(60.0)
