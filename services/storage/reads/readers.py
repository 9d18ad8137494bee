"""Deferred answers and the reader threads that produce them."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from typing import Any, Final

from quorate.node.buckets import Buckets
from quorate.storage.reads.flows import Flow
from quorate.storage.reads.scans import Body, KeyScan, Scan, Task, Work
from quorate.wire import system

READER_THREADS: Final = 2  # a large read does not wait for another; more would only share two cores

Deliver = Callable[[Any], None]  # called with the result of the work
Refuse = Callable[[], None]


def range_buckets() -> Buckets:
    """A histogram with etcd's bounds for the durations of ranges."""
    return Buckets(0.0001, 2, 20)


class Readers:
    """Runs deferred work: a few reads at a time, the others wait in order.

    Only one `Task` runs at a time, because tasks may take minutes and must not delay ranges and history. Plain
    lists read their stretches one at a time: two would be no faster, and would keep the interpreter lock from the main
    thread. `wake` is called from a reader thread when there is something to collect.
    """

    def __init__(self, wake: Callable[[], None]) -> None:
        self.snapshot_seconds = Buckets(0.01, 2, 17)
        self.range_seconds = range_buckets()
        self._wake = wake
        self._pool = system.thread_pool(READER_THREADS, "reader")
        self._waiting: deque[tuple[Deliver, Work, Refuse | None]] = deque()
        self._tasks: deque[tuple[Deliver, Work, Refuse | None]] = deque()
        self._preparing: tuple[Deliver, Scan, Refuse | None] | None = None
        self._reading: dict[Future[Body], tuple[Deliver, Work]] = {}
        self._paused: list[Scan] = []  # until more of their flows was sent, and the receiver has room

    def submit(self, deliver: Deliver, work: Work, refuse: Refuse | None = None) -> None:
        """Queue work; `deliver` is called with its result.

        The changes applied before must be written first. If the disk has no room for them, `refuse` is called instead.
        Without `refuse` the work waits.
        """
        (self._tasks if isinstance(work, Task) else self._waiting).append((deliver, work, refuse))

    @property
    def running(self) -> int:
        """Number of reads that are running on a thread."""
        return len(self._reading)

    @property
    def wants_turn(self) -> bool:
        """Whether the main thread has something to do for a queued read now."""
        return self._preparing is not None or self._startable is not None

    @property
    def _startable(self) -> deque[tuple[Deliver, Work, Refuse | None]] | None:
        """The queue whose first element may start next, None if nothing may."""
        if len(self._reading) >= READER_THREADS:
            return None
        if self._tasks and not any(isinstance(work, Task) for _, work in self._reading.values()):
            return self._tasks
        if not self._waiting or (
            _reads_stretch(self._waiting[0][1]) and any(_reads_stretch(work) for _, work in self._reading.values())
        ):
            return None
        return self._waiting

    def revisions(self) -> Iterator[int]:
        """The revisions that queued and running reads need. Compaction must keep them."""
        return (work.revision for work in self._works())

    def give_way(self, revision: int) -> bool:
        """End the lists below `revision` that depend on their clients. True until they have left `revisions`."""
        flows = [flow for work in self._works() if (flow := _flow_of(work)) and work.revision < revision]
        for flow in flows:
            flow.give_way()
        return any(flow.is_compacted for flow in flows)

    def continue_flow(self) -> None:
        """Read the next stretch of a list that has begun. It needs no commit, so a full disk does not hinder it."""
        if len(self._reading) < READER_THREADS and not any(_reads_stretch(work) for _, work in self._reading.values()):
            for queued in self._waiting:
                if _flow_of(queued[1]):
                    self._waiting.remove(queued)
                    self._start(*queued, commit=lambda: False)
                    return

    def _works(self) -> Iterator[Work]:
        for _, work, _ in (*self._waiting, *self._tasks):
            yield work
        for _, work in self._reading.values():
            yield work
        yield from self._paused
        if self._preparing:
            yield self._preparing[1]

    def advance(self, commit: Callable[[], bool]) -> None:
        """Do one slice for the first scan in the queue, or start a reader.

        `commit` writes the pending rows before a reader starts. It returns False if the disk is full.
        """
        if self._preparing is None:
            startable = self._startable
            if startable is None:
                return
            deliver, work, refuse = startable.popleft()
            if not isinstance(work, Scan):
                self._start(deliver, work, refuse, commit)
                return
            self._preparing = (deliver, work, refuse)
        deliver, scan, refuse = self._preparing
        if not scan.is_prepared:
            scan.prepare()
        if scan.is_prepared:
            self._preparing = None
            if scan.needs_reader:
                self._start(deliver, scan, refuse, commit)
            else:
                deliver(scan.read())
                self.range_seconds.add(system.clock.perf_counter() - scan.began)
                self._wake()

    def collect(self) -> None:
        """Deliver the results of finished reads, and queue the scans that may go on."""
        if not self._reading and not self._paused:
            return
        for future in [future for future in self._reading if future.done()]:
            deliver, work = self._reading.pop(future)
            deliver(future.result())
            if isinstance(work, Scan) and work.is_unfinished:
                self._paused.append(work)
            elif isinstance(work, Scan):
                self.range_seconds.add(system.clock.perf_counter() - work.began)
            if isinstance(work, KeyScan):
                work.remember()
        paused, self._paused = self._paused, []
        for scan in paused:
            if scan.flow is not None and scan.is_unfinished:
                if scan.flow.wants_more:
                    self.submit(_delivered, scan)
                else:
                    self._paused.append(scan)

    def on_disk_full(self) -> None:
        """Refuse the queued reads that can be refused: the changes applied before them cannot be written."""
        if self._preparing is not None:
            self._waiting.appendleft(self._preparing)
            self._preparing = None
        waiting = (*self._waiting, *self._tasks)
        self._waiting.clear()
        self._tasks.clear()
        for deliver, work, refuse in waiting:
            if refuse is None:
                self.submit(deliver, work)
            else:
                refuse()

    def close(self) -> None:
        """Wait for the running reads and drop the queued ones."""
        self._waiting.clear()
        self._tasks.clear()
        self._pool.shutdown(wait=True, cancel_futures=True)

    def _start(self, deliver: Deliver, work: Work, refuse: Refuse | None, commit: Callable[[], bool]) -> None:
        is_begun = _flow_of(work) is not None  # its records were committed
        if not is_begun and not commit():
            (self._tasks if isinstance(work, Task) else self._waiting).appendleft((deliver, work, refuse))
            self.on_disk_full()
            return
        future: Future[Any]
        if isinstance(work, Scan) and work.can_flow:
            if work.flow is None:
                work.flow = Flow()
                deliver(work.flow)
            future = self._pool.submit(work.read_stretch, work.flow, self._wake)
            self._reading[future] = (_delivered, work)
        else:
            future = self._pool.submit(work.read)
            self._reading[future] = (deliver, work)
        future.add_done_callback(lambda _: self._wake())


def _flow_of(work: Work) -> Flow | None:
    return work.flow if isinstance(work, Scan) else None


def _reads_stretch(work: Work) -> bool:
    return isinstance(work, Scan) and work.reads_stretch


def _delivered(_nothing: object) -> None:
    """The answer was delivered when its reader started."""
