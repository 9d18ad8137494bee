"""Watches, views, leases, locks and elections for callers without an event loop."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, ItemsView, Iterator, Mapping, ValuesView
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Self, TypeVar

from quorate.client.blocking.portal import Bound, Portal
from quorate.client.election import AsyncElection
from quorate.client.errors import ClosedError, LateError
from quorate.client.lease import AsyncLease
from quorate.client.lock import AsyncLock
from quorate.client.ranges import Key
from quorate.client.view import AsyncView, Change, log
from quorate.client.waiters import Hold
from quorate.client.watching import AsyncWatch
from quorate.proto.kv_pb2 import KeyValue
from quorate.proto.rpc_pb2 import WatchResponse

T = TypeVar("T")


class Watch(Bound):
    """Responses of one watcher; see AsyncWatch. `close` from another thread ends the iteration."""

    def __init__(self, portal: Portal, watch: AsyncWatch) -> None:
        super().__init__(portal)
        self._watch = watch

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Iterator[WatchResponse]:
        if self._portal.is_closed:
            raise ClosedError
        self._check_process()
        try:
            yield from self._portal.iterate(self._watch)
        except ClosedError:
            if not self._portal.is_closed:  # closing the client ends its watches quietly, a dead loop does not
                raise

    def request_progress(self) -> None:
        """Request a response with this watcher's progress."""
        self._run(self._watch.request_progress())

    def close(self) -> None:
        """Stop watching."""
        if not self._portal.is_closed:
            self._run(self._watch.close())


class View(Mapping[str, bytes], Bound):
    """A live copy of a prefix for any thread; see AsyncView.

    Its content may change between two uses. Take a `snapshot` if several values must be consistent.
    """

    def __init__(self, portal: Portal, view: AsyncView) -> None:
        Bound.__init__(self, portal)
        self._view = view
        self._changed = threading.Condition()
        self._wakeups = 0
        self._callbacks: ThreadPoolExecutor | None = None

    def __enter__(self) -> Self:
        self._view.on_progress(self._wake)
        self._run(self._view.__aenter__())
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stop following; later uses of the view raise ClosedError."""
        if not self._portal.is_closed:
            self._run(self._view.close())
        if self._callbacks is not None:
            self._callbacks.shutdown(wait=False)
        self._wake()

    def __getitem__(self, key: str) -> bytes:
        self._check_process()
        return self._view[key]

    def __iter__(self) -> Iterator[str]:
        self._check_process()
        return iter(self._view)

    def __len__(self) -> int:
        self._check_process()
        return len(self._view)

    @property
    def revision(self) -> int:
        """The view includes all changes up to this revision."""
        self._check_process()
        return self._view.revision

    def kv(self, key: str) -> KeyValue | None:
        """The whole pair, with its revisions and lease; None if the key does not exist."""
        self._check_process()
        return self._view.kv(key)

    def snapshot(self) -> dict[str, bytes]:
        """Copy all values of one revision to a dictionary."""
        return self._run(_snapshot(self._view))

    def items(self) -> ItemsView[str, bytes]:
        """The pairs of a `snapshot`."""
        return self.snapshot().items()

    def values(self) -> ValuesView[bytes]:
        """The values of a `snapshot`."""
        return self.snapshot().values()

    def on_change(self, callback: Callable[[Change], T]) -> Callable[[Change], T]:
        """Call a function with every later change, in order; usable as a decorator.

        It runs in a thread of the view, where it may use the client. Its exceptions are logged.
        """
        if self._callbacks is None:
            self._callbacks = ThreadPoolExecutor(1, "quorate-view")
        self._view.on_change(_in_thread(self._callbacks, callback))
        return callback

    def wait_until(self, condition: Callable[[Self], T], timeout_s: float | None = None) -> T:
        """The first true result of `condition(view)`, checked now and after every change; LateError after the time."""
        self._check_process()
        deadline = None if timeout_s is None else time.monotonic() + timeout_s
        while True:
            seen = self._wakeups
            if result := condition(self):
                return result
            left_s = None if deadline is None else max(deadline - time.monotonic(), 0.0)
            with self._changed:
                if self._wakeups == seen and not self._changed.wait(left_s):
                    raise LateError(["the view did not become what was waited for"])

    def _wake(self) -> None:
        with self._changed:
            self._wakeups += 1
            self._changed.notify_all()


class Lease(Bound):
    """A lease that is kept alive; see AsyncLease. As a context manager it is revoked at the end."""

    def __init__(self, portal: Portal, lease: AsyncLease) -> None:
        super().__init__(portal)
        self.within = lease

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self._run(self.within.__aexit__(*exception))

    @property
    def lease_id(self) -> int:
        """The lease id, for puts."""
        return self.within.lease_id

    @property
    def ttl_s(self) -> int:
        """The TTL that the server granted, in seconds."""
        return self.within.ttl_s

    @property
    def is_alive(self) -> bool:
        """Whether its keys certainly still exist."""
        return self.within.is_alive

    def check(self) -> None:
        """Return while the lease is alive; LeaseExpiredError afterwards."""
        self.within.check()

    def wait_lost(self) -> None:
        """Return when the lease is lost."""
        self._run(_wait_lost(self.within))

    def close(self) -> None:
        """Stop renewing; the lease expires by itself."""
        self._run(self.within.close())

    def revoke(self) -> None:
        """Stop renewing and delete the lease and its keys at once."""
        self._run(self.within.revoke())


class Lock(Bound):
    """A lock on an existing lease; see AsyncLock."""

    def __init__(self, portal: Portal, lock: AsyncLock) -> None:
        super().__init__(portal)
        self._lock = lock

    def __enter__(self) -> Hold:
        return self.acquire()

    def __exit__(self, *_: object) -> None:
        self.release()

    def acquire(self, timeout_s: float | None = None) -> Hold:
        """Wait for the lock; LateError after `timeout_s`, LeaseExpiredError if the lease is lost first."""
        return self._run(self._lock.acquire(timeout_s))

    def release(self) -> None:
        """Release the lock to the next in the queue. Does nothing if it is not held."""
        self._run(self._lock.release())


class Election(Bound):
    """A candidate of an election; see AsyncElection."""

    def __init__(self, portal: Portal, election: AsyncElection) -> None:
        super().__init__(portal)
        self._election = election

    def campaign(self, value: Key, timeout_s: float | None = None) -> Hold:
        """Become a candidate with this value and wait for leadership; LateError after `timeout_s`."""
        return self._run(self._election.campaign(value, timeout_s))

    def proclaim(self, value: Key) -> None:
        """Change the value without a new election; NotLeaderError if leadership is lost."""
        self._run(self._election.proclaim(value))

    def resign(self) -> None:
        """Give up leadership to the next candidate."""
        self._run(self._election.resign())


def _in_thread(threads: ThreadPoolExecutor, callback: Callable[[Change], object]) -> Callable[[Change], None]:
    def call(change: Change) -> None:
        try:
            callback(change)
        except Exception:  # an error of the callback must not stop later changes
            log.exception("a callback of a view failed")

    def submit(change: Change) -> None:
        with suppress(RuntimeError):  # the view was closed meanwhile
            threads.submit(call, change)

    return submit


async def _snapshot(view: AsyncView) -> dict[str, bytes]:
    """Runs in the event loop, and therefore never between two changes of one transaction."""
    return view.snapshot()


async def _wait_lost(lease: AsyncLease) -> None:
    await lease.lost.wait()
