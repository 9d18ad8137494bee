"""Requests, their latency and the disk's syncs during the last 15 minutes, for the graphs of the console.

Each api worker sums up its finished chunks, and closes a sample every ten seconds. The first worker also asks consensus
for its syncs. A worker keeps its samples in a file of the run directory, so any worker can report the whole node, and a
restart loses none. An interval without activity writes nothing.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import astuple, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from google.protobuf.wrappers_pb2 import StringValue

from quorate.node import text_files
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.messages import ClusterOp, Kind

if TYPE_CHECKING:
    from quorate.api.calls.lanes import OpenChunk
    from quorate.api.calls.ring import Ring

INTERVAL_S: Final = 10
INTERVALS: Final = 90


@dataclass(slots=True)
class Sample:
    """The sums of one interval."""

    reads: int = 0
    writes: int = 0
    waited_s: float = 0.0  # by all of these requests together
    slowest_s: float = 0.0
    syncs: int = 0
    sync_s: float = 0.0

    def add(self, other: Sample) -> None:
        self.reads += other.reads
        self.writes += other.writes
        self.waited_s += other.waited_s
        self.slowest_s = max(self.slowest_s, other.slowest_s)
        self.syncs += other.syncs
        self.sync_s += other.sync_s


Samples = dict[int, Sample]  # by the Unix time at which their interval ended


class Sampler:
    """Samples the activity of one api worker until its loop ends."""

    def __init__(self, ring: Ring, worker: int) -> None:
        self._ring = ring
        self._reads_syncs = worker == 0
        self._path = ring.run_directory / f"api.{worker}.activity"
        self._closed = _load(self._path)
        self._open = Sample()
        self._synced = (0, 0.0)  # the last totals of consensus
        ring.on_finished = self._count
        self._schedule()

    def _count(self, chunk: OpenChunk) -> None:
        waited_s = self._ring.now() - chunk.started_at
        if chunk.kind == Kind.CLUSTER_CALL or waited_s < 0:  # negative: a request without a time limit, such as a hash
            return
        sample, requests = self._open, len(chunk.callbacks)
        if chunk.kind == Kind.PROPOSE:
            sample.writes += requests
        else:
            sample.reads += requests
        sample.waited_s += requests * waited_s
        sample.slowest_s = max(sample.slowest_s, waited_s)

    def _schedule(self) -> None:
        """End the interval at a multiple of its length, as the other workers do."""
        now = time.time()
        ends_at = (int(now + 1) // INTERVAL_S + 1) * INTERVAL_S  # a timer may fire a little early
        self._ring.at(self._ring.now() + ends_at - now, self._close, ends_at)

    def _close(self, ends_at: int) -> None:
        self._schedule()
        sample, self._open = self._open, Sample()

        def on_traffic(error: EtcdError | None, body: bytes) -> None:
            if not error:
                self._add_syncs(sample, json.loads(StringValue.FromString(body).value))
            self._keep(ends_at, sample)

        if self._reads_syncs:
            with suppress(CallFailed):  # the worker is overloaded; the next sample has these syncs
                self._ring.call(ClusterOp.TRAFFIC, b"", on_traffic, self._ring.now() + INTERVAL_S / 2)
                return
        self._keep(ends_at, sample)

    def _add_syncs(self, sample: Sample, figures: dict[str, float]) -> None:
        syncs, sync_s = int(figures.get("syncs", 0)), figures.get("sync_s", 0.0)  # an older consensus has none
        if syncs > self._synced[0]:  # the totals fall when consensus restarts
            sample.syncs, sample.sync_s = syncs - self._synced[0], max(0.0, sync_s - self._synced[1])
        self._synced = (syncs, sync_s)

    def _keep(self, ends_at: int, sample: Sample) -> None:
        if sample == Sample():
            return
        oldest = ends_at - INTERVALS * INTERVAL_S
        self._closed = {at: each for at, each in self._closed.items() if oldest < at < ends_at} | {ends_at: sample}
        text = json.dumps([(at, *astuple(each)) for at, each in self._closed.items()])
        asyncio.get_running_loop().run_in_executor(None, _save, self._path, text)  # the disk may be slow


def recent(run_path: Path, now_s: float) -> Samples:
    """The samples of all workers of a node for each of the last intervals, the oldest first. Blocks."""
    newest = int(now_s - 1) // INTERVAL_S * INTERVAL_S  # the workers need a moment to save a sample
    sums = {newest - back * INTERVAL_S: Sample() for back in reversed(range(INTERVALS))}
    for path in run_path.glob("api.*.activity"):
        for at, sample in _load(path).items():
            if at in sums:
                sums[at].add(sample)
    return sums


def _load(path: Path) -> Samples:
    try:
        rows: Iterable[list[int]] = json.loads(path.read_text())
        return {at: Sample(*sums) for at, *sums in rows}
    except (OSError, ValueError, TypeError):  # no activity yet, or the file of another version
        return {}


def _save(path: Path, text: str) -> None:
    with suppress(OSError):  # a full disk costs only the graphs
        text_files.replace(path, text)
