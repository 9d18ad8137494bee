"""Reads on threads: long reads do not delay short ones."""

import threading
import time
from collections.abc import Iterator

import pytest

from harness import deadlines
from quorate.proto.rpc_pb2 import RangeRequest
from quorate.storage.reads.flows import Flow
from quorate.storage.reads.readers import Readers
from quorate.storage.reads.scans import Scan, Task


class Short:
    """A read like that of a range or of history."""

    revision = 7

    def read(self) -> bytes:
        return b"short"


class Long:
    """Reads of the whole database, which end when the test allows it."""

    def __init__(self) -> None:
        self.may_end = threading.Event()
        self.started = 0

    def task(self) -> Task:
        return Task(3, self._read)

    def _read(self) -> bytes:
        self.started += 1
        assert self.may_end.wait(10)
        return b"long"


@pytest.fixture
def long() -> Iterator[Long]:
    made = Long()
    yield made
    made.may_end.set()


@pytest.fixture
def readers(long: Long) -> Iterator[Readers]:
    made = Readers(lambda: None)
    yield made
    long.may_end.set()
    made.close()


def turn(readers: Readers, count: int, delivered: list[bytes]) -> None:
    """Run the loop's part until this number of results was delivered."""
    deadline = time.monotonic() + 10
    while len(delivered) < count:
        deadlines.check(deadline)
        readers.collect()
        while readers.wants_turn:
            readers.advance(lambda: True)


def test_a_range_does_not_wait_for_a_hash_of_all_keys(readers: Readers, long: Long) -> None:
    delivered: list[bytes] = []
    for _ in range(3):
        readers.submit(delivered.append, long.task())
    for _ in range(3):
        readers.submit(delivered.append, Short())
    assert [3, 3, 3, 7, 7, 7] == sorted(readers.revisions())
    turn(readers, 3, delivered)
    assert ([b"short"] * 3, 1) == (delivered, long.started)
    assert [3, 3, 3] == list(readers.revisions())
    assert not readers.wants_turn
    long.may_end.set()
    turn(readers, 6, delivered)
    assert [b"long"] * 3 == delivered[3:]


def test_a_full_disk_rejects_reads_that_can_fail_and_keeps_the_others(readers: Readers, long: Long) -> None:
    delivered: list[bytes] = []
    refused: list[str] = []
    long.may_end.set()
    readers.submit(delivered.append, long.task(), lambda: refused.append("long"))
    readers.submit(delivered.append, long.task())
    readers.submit(delivered.append, Short(), lambda: refused.append("short"))
    readers.submit(delivered.append, Short())
    readers.advance(lambda: False)
    assert (["long", "short"], [3, 7]) == (sorted(refused), sorted(readers.revisions()))
    turn(readers, 2, delivered)
    assert [b"long", b"short"] == sorted(delivered)


class LongList(Scan):
    """A prepared list whose first stretch ends when the test allows it."""

    def __init__(self, long: Long, walks: list[tuple[int, bytes]]) -> None:
        self.request, self.flow, self.is_prepared, self._walks = RangeRequest(), None, True, walks
        self._long = long

    def read_stretch(self, flow: Flow, wake: object) -> None:
        self._long.task().read()


@pytest.mark.parametrize(("walks", "running"), [([], 1), ([(0, b"changed")], 2)])
def test_lists_read_one_stretch_at_a_time_unless_one_may_take_long(readers, long, walks, running):
    readers.submit(lambda _: None, LongList(long, walks))
    readers.submit(lambda _: None, LongList(long, []))
    while readers.wants_turn:
        readers.advance(lambda: True)
    assert running == readers.running
