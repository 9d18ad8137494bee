"""The samples behind the console's graphs."""

import asyncio
import json
from pathlib import Path
from types import SimpleNamespace

from google.protobuf.wrappers_pb2 import StringValue

from quorate.api.calls.lanes import OpenChunk
from quorate.api.metrics.activity import INTERVAL_S, INTERVALS, Sample, Sampler, recent
from quorate.wire.messages import Kind


class Worker:
    """A sampler on a ring whose clock stands at 100 seconds."""

    def __init__(self, run_path: Path, number: int) -> None:
        self.syncs = {"syncs": 0, "sync_s": 0.0}
        self.ring = SimpleNamespace(run_directory=run_path, now=lambda: 100.0, at=self._at, call=self._call)
        Sampler(self.ring, number)

    def _at(self, _when, close, _ends_at) -> None:
        self._close = close

    def _call(self, _op, _body, done, _expires_at) -> None:
        done(None, StringValue(value=json.dumps(self.syncs)).SerializeToString())

    def finish(self, kind: Kind, requests: int, waited_s: float) -> None:
        chunk = OpenChunk(kind, 1, 100.0 - waited_s)
        chunk.callbacks = [None] * requests
        self.ring.on_finished(chunk)

    def close(self, ends_at: int) -> None:
        async def closing() -> None:
            self._close(ends_at)

        asyncio.run(closing())  # waits for the thread that saves


def test_a_sample_sums_up_all_workers(tmp_path: Path) -> None:
    first, second = Worker(tmp_path, 0), Worker(tmp_path, 1)
    first.finish(Kind.PROPOSE, 4, 0.5)
    first.finish(Kind.CLUSTER_CALL, 1, 9)
    first.finish(Kind.LOCAL, 1, -float("inf"))
    second.finish(Kind.READ, 2, 1)
    first.syncs = second.syncs = {"syncs": 3, "sync_s": 0.25}
    first.close(1000)
    second.close(1000)
    assert recent(tmp_path, 1005)[1000] == Sample(reads=2, writes=4, waited_s=4, slowest_s=1, syncs=3, sync_s=0.25)


def test_samples_survive_a_restart_for_15_minutes(tmp_path: Path) -> None:
    last = 1000 + INTERVALS * INTERVAL_S
    for ends_at in (1000, 1010, last):
        worker = Worker(tmp_path, 0)
        worker.finish(Kind.READ, 1, 0)
        worker.close(ends_at)
    assert [at for at, sample in recent(tmp_path, last + 5).items() if sample.reads] == [1010, last]


def test_a_restart_of_consensus_gives_no_negative_syncs(tmp_path: Path) -> None:
    worker = Worker(tmp_path, 0)
    for ends_at, syncs in ((1000, 50), (1010, 2), (1020, 5)):
        worker.syncs = {"syncs": syncs, "sync_s": syncs / 8}
        worker.close(ends_at)
    assert [sample.syncs for sample in recent(tmp_path, 1025).values()][-3:] == [50, 0, 3]


def test_an_idle_worker_writes_nothing(tmp_path: Path) -> None:
    Worker(tmp_path, 0).close(1000)
    assert list(tmp_path.iterdir()) == []
