"""Pending reads: confirmed by the quorum, sent to storage behind the entries that they must see, rejected in time."""

import pytest

from quorate.consensus.loop.reads import Reads
from quorate.consensus.raft.messages import Refusal
from quorate.wire import errors
from quorate.wire.messages import Kind
from tests.consensus.waiting import Listener, chunk, numbers

TIMEOUT_S = 5.0
LATE = errors.TIMEOUT.id


class ReadingMember:
    """Reads of one worker, a leader whose answers the test sets, and storage."""

    def __init__(self) -> None:
        self.reads = Reads(TIMEOUT_S)
        self.worker, self.storage = Listener(), Listener()
        self.refusal: Refusal | None = None
        self.asked: list[int] = []

    def read_index(self, ctx: int) -> Refusal | None:
        self.asked.append(ctx)
        return self.refusal

    def read(self, number: int, now: float = 0.0) -> int:
        """Request a read, and return the number of the request."""
        self.reads.add(self.worker.channel, chunk(number), now)
        self.reads.request(self.read_index)
        return self.asked[-1]

    def released(self, delivered_index: int, is_open: bool = True) -> list[int]:
        """The reads that storage has received so far."""
        self.reads.release(delivered_index, self.storage.channel, is_open)
        assert all(kind == Kind.READ for kind, _ in self.storage.sent)
        return [number for _, body in self.storage.sent for number in numbers(body)]


@pytest.fixture
def member() -> ReadingMember:
    return ReadingMember()


def test_a_read_waits_exactly_for_the_entries_that_it_must_see(member: ReadingMember) -> None:
    member.reads.confirm(member.read(1), 10)
    assert member.released(9) == []
    assert member.released(10) == [1]
    assert member.released(11) == [1]


def test_an_older_read_index_neither_delays_nor_releases_other_reads(member: ReadingMember) -> None:
    first, second = member.read(1), member.read(2)
    member.reads.confirm(second, 12)
    member.reads.confirm(first, 10)
    assert member.released(11) == []
    assert member.released(12) == [2, 1]


def test_an_answer_counts_once_and_only_for_its_request(member: ReadingMember) -> None:
    ctx = member.read(1)
    member.reads.confirm(ctx + 1, 1)
    assert member.released(100) == []
    member.reads.confirm(ctx, 2)
    member.reads.confirm(ctx, 3)
    assert member.released(100) == [1]


def test_reads_of_a_lost_leader_are_requested_again_first(member: ReadingMember) -> None:
    ctx = member.read(1)
    member.reads.add(member.worker.channel, chunk(2), 0.0)
    member.reads.retry(ctx)
    member.reads.request(member.read_index)
    assert len(set(member.asked)) == 2
    member.reads.confirm(ctx, 1)
    assert member.released(1) == []
    member.reads.confirm(member.asked[-1], 1)
    assert member.released(1) == [1, 2]


def test_reads_wait_for_a_leader(member: ReadingMember) -> None:
    member.refusal = Refusal.NO_LEADER
    member.read(1)
    member.refusal = None
    member.reads.request(member.read_index)
    member.reads.confirm(member.asked[-1], 1)
    assert member.released(1) == [1]


def test_an_overloaded_leader_rejects_all_reads_of_the_request(member: ReadingMember) -> None:
    member.refusal = Refusal.OVERLOADED
    member.read(1)
    assert member.worker.refused() == [(1, errors.TOO_MANY_REQUESTS.id)]
    member.refusal = None
    member.reads.request(member.read_index)
    assert len(member.asked) == 1


def test_confirmed_reads_wait_for_a_restart_of_storage(member: ReadingMember) -> None:
    member.reads.confirm(member.read(1), 1)
    assert member.released(1, is_open=False) == []
    assert member.released(1) == [1]


@pytest.mark.parametrize("state", ["new", "asked", "confirmed"])
def test_a_read_is_rejected_once_after_its_timeout_in_any_state(member: ReadingMember, state: str) -> None:
    member.refusal = Refusal.NO_LEADER if state == "new" else None
    ctx = member.read(1)
    if state == "confirmed":
        member.reads.confirm(ctx, 10)
    member.reads.expire(TIMEOUT_S)
    assert member.worker.refused() == []
    for _ in range(2):
        member.reads.expire(TIMEOUT_S + 0.1)
    assert member.worker.refused() == [(1, LATE)]
    assert (member.reads.failed, member.reads.late) == (1, 1)
    member.reads.confirm(ctx, 10)
    assert member.released(10) == []


def test_only_expired_reads_are_rejected(member: ReadingMember) -> None:
    member.refusal = Refusal.NO_LEADER
    member.read(1, now=0.0)
    member.read(2, now=3.0)
    member.reads.expire(TIMEOUT_S + 1)
    assert member.worker.refused() == [(1, LATE)]
    member.refusal = None
    member.reads.request(member.read_index)
    member.reads.confirm(member.asked[-1], 1)
    assert member.released(1) == [2]


def test_an_internal_read_calls_back_after_all_earlier_entries(member: ReadingMember) -> None:
    called: list[str] = []
    member.reads.when_current(lambda: called.append("now"), 0.0)
    member.reads.request(member.read_index)
    member.reads.confirm(member.asked[-1], 7)
    member.released(6)
    assert called == []
    member.released(7)
    assert called == ["now"]
