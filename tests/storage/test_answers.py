"""Large answers: in parts, between small ones, and to several workers of which one does not read."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from quorate.proto import rpc_pb2
from quorate.storage.answers import LATE_BACKLOG_BYTES, Answers
from quorate.storage.db.upkeep import Vacuum
from quorate.storage.reads import flows
from quorate.storage.reads.flows import PART_BYTES, Flow
from quorate.storage.reads.readers import Readers
from quorate.storage.reads.scans import DeferredAnswer, Task
from quorate.storage.v2.events import Waits
from quorate.wire import errors
from quorate.wire.messages import (
    DROPPABLE,
    FIRST_PART,
    LAST_PART,
    RESULT_PART,
    Kind,
    Origin,
    Part,
    pack_result,
    unpack_results,
)
from quorate.wire.sockets import Address, Endpoint

INCARNATION = 7


class FakeChannel:
    """Keeps sent messages until `taken`."""

    opened = True
    full = False
    peer_incarnation = INCARNATION
    knows_result_parts = False
    knows_result_room = False

    def __init__(self) -> None:
        self.sent: list[bytes] = []
        self.parts: list[tuple[int, bytes]] = []
        self.backlog_bytes = 0

    def send(self, kind: int, *parts: bytes) -> None:
        body = b"".join(parts)
        if kind == Kind.RESULT_PART:
            assert self.knows_result_parts
            self.parts.append((RESULT_PART.unpack_from(body)[3] & ~DROPPABLE, body[RESULT_PART.size :]))
        else:
            assert Kind.RESULTS == kind
            self.sent.append(body)
        self.backlog_bytes += len(body)

    def taken(self) -> None:
        self.backlog_bytes = 0

    @property
    def numbers(self) -> list[int]:
        return [unpack_results(body)[0] for body in self.sent]


class FakeReaders:
    """Delivers each requested result at once."""

    def submit(self, deliver: Any, work: Task, _refuse: Any) -> None:
        deliver(work.read())


def answers_to(*workers: FakeChannel) -> Answers:
    endpoint = SimpleNamespace(channels={Address(Part.API, number): each for number, each in enumerate(workers)})
    return Answers(cast(Endpoint, endpoint), cast(Readers, FakeReaders()), cast(Vacuum, None), Waits())


@pytest.fixture
def worker() -> FakeChannel:
    """The channel to a worker that accepts answers in parts."""
    channel = FakeChannel()
    channel.knows_result_parts = True
    return channel


@pytest.fixture
def answers(worker: FakeChannel) -> Answers:
    return answers_to(worker)


def test_a_worker_that_takes_nothing_holds_up_the_large_answers_of_no_other() -> None:
    stuck, other = FakeChannel(), FakeChannel()
    answers = answers_to(stuck, other)
    large = rpc_pb2.RangeResponse(count=1).SerializeToString() * LATE_BACKLOG_BYTES
    for number in range(4):
        origin = Origin(1, INCARNATION, number % 2)
        answers.reply(origin, number, [DeferredAnswer(Task(0, lambda: large))])
    answers.send_late()
    assert ([0], [1]) == (stuck.numbers, other.numbers)
    other.taken()
    answers.send_late()
    assert ([0], [1, 3]) == (stuck.numbers, other.numbers)
    assert answers.is_late
    stuck.taken()
    answers.send_late()
    assert ([0, 2], [1, 3]) == (stuck.numbers, other.numbers)
    assert not answers.is_late


def test_a_small_answer_goes_between_the_parts_of_a_large_one(answers: Answers, worker: FakeChannel) -> None:
    pieces = [b"a" * 1000, b"b" * (5 * PART_BYTES), *[b"c" * 1000] * 1000]
    origin = Origin(1, INCARNATION, 0)
    answers.reply(origin, 1, [DeferredAnswer(Task(0, cast(Any, lambda: pieces)))])
    answers.send_late()
    assert [FIRST_PART] == [marks for marks, _ in worker.parts]
    answers.reply(origin, 2, [pack_result(0, b"small")])
    assert [2] == worker.numbers
    while answers.is_late:
        worker.taken()
        answers.send_late()
    assert b"".join(pieces) == b"".join(part for _, part in worker.parts)
    marks = [marks for marks, _ in worker.parts]
    assert [FIRST_PART, *[0] * (len(marks) - 2), LAST_PART] == marks
    assert max(len(part) for _, part in worker.parts) <= 2 * PART_BYTES


def test_many_answers_of_medium_size_leave_in_several_frames() -> None:
    worker = FakeChannel()
    answers = answers_to(worker)
    bodies = [bytes((number,)) * 100_000 for number in range(50)]
    answers.reply(Origin(1, INCARNATION, 0), 1, [pack_result(0, body) for body in bodies])
    while answers.is_late:
        worker.taken()
        answers.send_late()
        assert worker.backlog_bytes < 1_200_000
    assert [(at, [(0, body)]) for at, body in enumerate(bodies)] == [unpack_results(one)[2:] for one in worker.sent]


def test_the_rest_of_a_large_answer_is_dropped_when_its_worker_restarts(answers: Answers, worker: FakeChannel) -> None:
    answers.reply(Origin(1, INCARNATION, 0), 1, [pack_result(0, b"x" * (5 * PART_BYTES))])
    answers.send_late()
    worker.peer_incarnation += 1
    answers.send_late()
    assert not answers.is_late
    assert (1, []) == (len(worker.parts), worker.sent)


def test_an_answer_is_sent_while_it_is_being_read(answers: Answers, worker: FakeChannel) -> None:
    flow = Flow()
    answers.reply(Origin(1, INCARNATION, 0), 1, [DeferredAnswer(Task(0, cast(Any, lambda: flow)))])
    flow.add(b"a" * PART_BYTES)
    assert answers.is_late
    answers.send_late()
    assert not answers.is_late  # until more was read
    answers.send_late()
    assert [FIRST_PART] == [marks for marks, _ in worker.parts]
    flow.add(b"b")
    flow.is_complete = True
    answers.send_late()
    assert [(FIRST_PART, b"a" * PART_BYTES), (LAST_PART, b"b")] == worker.parts


def test_the_last_bytes_of_a_paced_answer_are_its_last_part_before_the_reader_has_returned() -> None:
    flow = Flow()
    flow.add(b"a" * PART_BYTES)
    flow.pace(PART_BYTES + 1)
    flow.pop_part()
    assert not flow.is_over
    flow.add(b"b")
    flow.pop_part()
    assert flow.is_over


def test_an_answer_that_is_too_large_becomes_an_error(answers, worker, monkeypatch):
    monkeypatch.setattr(flows, "ANSWER_BYTES_MAX", 3 * PART_BYTES)
    pieces = [b"a" * PART_BYTES] * 4
    answers.reply(Origin(1, INCARNATION, 0), 1, [DeferredAnswer(Task(0, cast(Any, lambda: pieces)))])
    answers.send_late()
    ((_, _, _, [(error_id, text)]),) = map(unpack_results, worker.sent)
    assert errors.TOO_MANY_REQUESTS.id == error_id
    assert b"trying to send message larger than max (1048576 vs. 786432)" in text


def test_large_answers_take_turns_on_a_slow_channel(answers: Answers, worker: FakeChannel) -> None:
    for number, letter in enumerate((b"a", b"b", b"c")):
        answers.reply(Origin(1, INCARNATION, 0), number, [pack_result(0, letter * (5 * PART_BYTES))])
    for _ in range(6):
        worker.backlog_bytes = LATE_BACKLOG_BYTES  # room for one part
        answers.send_late()
    assert b"abcabc" == b"".join(part[:1] for _, part in worker.parts)


def test_the_answer_to_a_repeated_request_replaces_the_first_one(answers: Answers, worker: FakeChannel) -> None:
    for letter in (b"a", b"b"):
        answers.reply(Origin(1, INCARNATION, 0), 1, [pack_result(0, letter * (3 * PART_BYTES))])
        answers.send_late()
    while answers.is_late:
        worker.taken()
        answers.send_late()
    expected = [(FIRST_PART, b"a"), (FIRST_PART, b"b"), (0, b"b"), (LAST_PART, b"b")]
    assert expected == [(marks, part[:1]) for marks, part in worker.parts]
