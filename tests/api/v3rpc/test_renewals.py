"""Renewals: those of one turn of the loop form one command, and each stream gets its own answers in order."""

import sys
from collections.abc import Callable
from struct import pack, unpack
from typing import Any, cast

import pytest
from google.protobuf.message import DecodeError

from quorate.api.calls.protocols import Done
from quorate.api.calls.ring import Ring
from quorate.api.v3rpc.renewals import TOGETHER_MAX, WAITING_MAX, Renewals
from quorate.proto.rpc_pb2 import LeaseKeepAliveRequest, LeaseKeepAliveResponse, ResponseHeader
from quorate.wire import errors
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.messages import Op
from tests.refusals import fails

HEADER = LeaseKeepAliveResponse(header=ResponseHeader(member_id=3, revision=9)).SerializeToString()
TTLS = {1: 10, 2: 10, -5: 600, (1 << 63) - 1: 9_000_000_000, 0: 0}


class FakeRing:
    """Accepts commands. `turn` ends the turn of the event loop."""

    writes = None

    def __init__(self) -> None:
        self.commands: list[tuple[list[int], Done]] = []
        self.is_full = False
        self.timers: list[Callable[[], None]] = []
        self._soon: list[Callable[[], None]] = []

    def now(self) -> float:
        return 0.0

    def at(self, _when: float, callback: Callable[[], None]) -> Callable[[], None]:
        self.timers.append(callback)
        return lambda: self.timers.remove(callback)

    def soon(self, callback: Callable[[], None]) -> None:
        self._soon.append(callback)

    def add(self, _lane: Any, op: int, body: bytes, done: Done) -> None:
        assert op == Op.LEASE_RENEW
        if self.is_full:
            raise CallFailed(errors.TOO_MANY_REQUESTS)
        self.commands.append((list(unpack(f"<{len(body) // 8}q", body)), done))

    def turn(self) -> None:
        callbacks, self._soon = self._soon, []
        for callback in callbacks:
            callback()

    def answer(self) -> None:
        for ids, done in self.commands:
            done(None, HEADER + pack(f"<{len(ids)}q", *(TTLS.get(lease_id, 0) for lease_id in ids)))
        self.commands.clear()


class FakeStream:
    def __init__(self) -> None:
        self.answers: list[tuple[int, int]] = []
        self.refusals: list[tuple[tuple[int, ...], str]] = []

    def renewed(self, count: int, messages: bytes) -> None:
        position = 0
        for _ in range(count):
            end = position + 5 + int.from_bytes(messages[position + 1 : position + 5])
            answer = LeaseKeepAliveResponse.FromString(messages[position + 5 : end])
            assert (answer.header.member_id, answer.header.revision) == (3, 9)
            self.answers.append((answer.ID, answer.TTL))
            position = end
        assert position == len(messages)

    def refused(self, lease_ids: tuple[int, ...], error: EtcdError) -> None:
        self.refusals.append((lease_ids, error.text))


@pytest.fixture
def ring() -> FakeRing:
    return FakeRing()


@pytest.fixture
def renewals(ring: FakeRing) -> Renewals:
    return Renewals(cast(Ring, ring))


def request(lease_id: int) -> bytes:
    return LeaseKeepAliveRequest(ID=lease_id).SerializeToString()


def test_renewals_of_one_turn_are_one_command_with_separate_answers(ring: FakeRing, renewals: Renewals) -> None:
    first, second = FakeStream(), FakeStream()
    for stream, ids in ((first, (1, 77, -5)), (second, (2, 1)), (first, ((1 << 63) - 1, 0))):
        for lease_id in ids:
            renewals.add(stream, request(lease_id))
    ring.turn()
    assert [[1, 77, -5, 2, 1, (1 << 63) - 1, 0]] == [ids for ids, _ in ring.commands]
    ring.answer()
    assert [(1, 10), (77, 0), (-5, 600), ((1 << 63) - 1, 9_000_000_000), (0, 0)] == first.answers
    assert [(2, 10), (1, 10)] == second.answers


@pytest.mark.parametrize("is_answered", [True, False])
def test_renewals_gather_until_the_earlier_command_is_answered_or_late(ring, renewals, is_answered) -> None:
    stream = FakeStream()
    for lease_id in (1, 2, -5):
        renewals.add(stream, request(lease_id))
        ring.turn()
    assert [[1]] == [ids for ids, _ in ring.commands]
    ring.answer() if is_answered else ring.timers[0]()
    ring.turn()
    assert ([2, -5], []) == (ring.commands[-1][0], ring.timers)
    ring.answer()
    assert [1, 2, -5] == [lease_id for lease_id, _ in stream.answers]


def test_unusual_encodings_of_a_request_are_accepted(ring: FakeRing, renewals: Renewals) -> None:
    stream = FakeStream()
    renewals.add(stream, b"\x08\x81\x00")  # 1 in two bytes
    renewals.add(stream, b"\x08\x07\x08\x02")  # the last of two counts
    ring.turn()
    ring.answer()
    assert [(1, 10), (2, 10)] == stream.answers
    with pytest.raises(DecodeError):
        renewals.add(stream, b"\x08")


def test_a_request_with_more_than_an_id_is_not_kept(ring: FakeRing, renewals: Renewals) -> None:
    """Otherwise a client that sends long and always different requests could fill the cache."""
    stream = FakeStream()
    body = request(1) + b"\x7a\xff\x7f" + b"x" * 0x3FFF
    held = sys.getrefcount(body)
    renewals.add(stream, body)
    ring.turn()
    ring.answer()
    assert ([(1, 10)], held) == (stream.answers, sys.getrefcount(body))


def test_renewals_in_a_command_and_waiting_ones_are_limited(ring: FakeRing, renewals: Renewals) -> None:
    stream = FakeStream()
    for _ in range(WAITING_MAX):
        renewals.add(stream, request(1))
    fails(errors.TOO_MANY_REQUESTS, renewals.add, stream, request(1))
    ring.turn()
    assert TOGETHER_MAX == max(len(ids) for ids, _ in ring.commands)
    ring.answer()
    renewals.add(stream, request(2))
    ring.turn()
    ring.answer()
    assert (WAITING_MAX + 1, (2, 10)) == (len(stream.answers), stream.answers[-1])


def test_a_rejected_command_fails_all_renewals_in_it(ring: FakeRing, renewals: Renewals) -> None:
    first, second = FakeStream(), FakeStream()
    ring.is_full = True
    renewals.add(first, request(1))
    renewals.add(first, request(2))
    renewals.add(second, request(-5))
    ring.turn()
    text = errors.TOO_MANY_REQUESTS.text
    assert ([((1, 2), text)], [((-5,), text)]) == (first.refusals, second.refusals)
