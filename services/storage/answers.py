"""Answers to the api workers: those that are ready, and the places of those that follow later.

An answer goes to the incarnation of the worker that sent the request. If that incarnation is gone, its clients are gone
too, and the answer is dropped.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from math import inf
from typing import Final

from quorate.storage.db.upkeep import Vacuum
from quorate.storage.machine.alarms import Space
from quorate.storage.machine.headers import OutOfSpace, answered, failed
from quorate.storage.read_requests import Answer, Compacting, Defragment
from quorate.storage.reads.flows import PART_BYTES, Flow
from quorate.storage.reads.readers import Readers
from quorate.storage.reads.scans import Body
from quorate.storage.v2.events import Waits
from quorate.wire import errors
from quorate.wire.messages import (
    CONSENSUS_WORKER,
    DROPPABLE,
    FIRST_PART,
    LAST_PART,
    RESULT,
    RESULT_BYTES,
    RESULT_PART,
    RESULTS,
    STORAGE_WORKER,
    Kind,
    Origin,
    Part,
)
from quorate.wire.sockets import Address, Channel, Endpoint
from quorate.wire.v2 import Wait

EARLY_RESULTS_MAX: Final = 4096
# Larger answers take turns. One frame with all answers of a turn would keep the worker and its clients idle until the
# last byte. The answers to renewals, whose order matters, are smaller.
PROMPT_BYTES_MAX: Final = 64 * 1024
LATE_BACKLOG_BYTES: Final = 1024 * 1024  # of a channel; above this, further large answers wait

ALARM_S_MAX: Final = 3.0  # the longest delay of a refusal that waits for its alarm
NO_SPACE: Final = failed(errors.NO_SPACE)

Place = tuple[Origin, int, int]  # origin, chunk number, position in the chunk


class LargeAnswer:
    """An answer that is sent in parts."""

    __slots__ = ("flow", "is_begun", "is_sized", "place")

    def __init__(self, place: Place, flow: Flow) -> None:
        self.place = place
        self.flow = flow
        self.is_begun = False  # the first part was sent
        self.is_sized = False  # RESULT_SIZE was sent


class Answers:
    """Sends results to the api workers of an endpoint, and to consensus for its own requests."""

    def __init__(self, endpoint: Endpoint, readers: Readers, vacuum: Vacuum, v2_waits: Waits[Place]) -> None:
        self._v2_waits = v2_waits
        self._endpoint = endpoint
        self._readers = readers
        self._vacuum = vacuum
        self._early: list[tuple[Channel, int, bytes]] = []  # from a replay, for workers that have not connected yet
        self._late: dict[Place, LargeAnswer] = {}  # large answers, in the order in which they send their next part
        self._defragmenting: list[Place] = []
        self._compacting: list[tuple[Place, int]] = []
        self._unalarmed: list[Place] = []
        self._alarm_awaited_until = inf

    @property
    def is_late(self) -> bool:
        """Large answers can be sent, or wait for room in a channel."""
        return bool(self._late) and any(answer.flow.can_advance for answer in self._late.values())

    def reply(self, origin: Origin, number: int, results: Sequence[Answer]) -> None:
        """Answer a chunk. Results that are not ready yet are sent later."""
        if origin.worker == STORAGE_WORKER:
            return
        first = 0
        ready: list[bytes] = []
        for position, result in enumerate(results):
            if isinstance(result, bytes) and len(result) <= PROMPT_BYTES_MAX:
                ready.append(result)
                continue
            self._send(origin, number, first, ready)
            first, ready = position + 1, []
            if isinstance(result, bytes):  # small answers, those of writes above all, never wait or are lost behind it
                self._add_late((origin, number, position), Flow([result[RESULT.size :]]))
            elif isinstance(result, OutOfSpace):
                self._unalarmed.append((origin, number, position))
            elif isinstance(result, Wait):
                self._v2_waits.add((origin, number, position), result)
            elif isinstance(result, Compacting):
                self._compacting.append(((origin, number, position), result.revision))
            elif isinstance(result, Defragment):
                self._defragmenting.append((origin, number, position))
                self._vacuum.request()
            else:
                place = (origin, number, position)
                self._readers.submit(self._deliver_to(*place), result.work, partial(self._send, *place, [NO_SPACE]))
        self._send(origin, number, first, ready)

    def on_connected(self, worker: Channel) -> None:
        """A worker has connected: send it the answers that were made before."""
        early, self._early = self._early, []
        for channel, incarnation, results in early:
            if channel is not worker:
                self._early.append((channel, incarnation, results))
            elif incarnation == channel.peer_incarnation:
                channel.send(Kind.RESULTS, results)

    def wait_for_compaction(self, finished_revision: int) -> bool:
        """Whether a request waits for a compaction that is finished at this revision."""
        return bool(self._compacting) and any(revision <= finished_revision for _, revision in self._compacting)

    @property
    def awaits_compaction(self) -> bool:
        """Whether a client waits for the end of a compaction."""
        return bool(self._compacting)

    def compacted(self, finished_revision: int) -> None:
        """Answer the requests that wait for a compaction up to this revision: the records are deleted from the disk."""
        done = [each for each in self._compacting if each[1] <= finished_revision]
        self._compacting = [each for each in self._compacting if each[1] > finished_revision]
        for (origin, number, position), _ in done:
            self._send(origin, number, position, [answered(b"")])

    def on_disk_full(self) -> None:
        """The disk is full: refuse the waiting requests that need disk space."""
        places = [*self._defragmenting, *(place for place, _ in self._compacting)]
        self._defragmenting = []
        self._compacting = []
        for place in places:
            self._send(*place, [NO_SPACE])

    @property
    def waits_for_alarm(self) -> bool:
        """Refusals for lack of space wait until the alarm is active."""
        return bool(self._unalarmed)

    def refuse_when_alarmed(self, space: Space, now: float) -> None:
        """Send the refusals for lack of space once the alarm is active, as in etcd, or when it will not come."""
        self._alarm_awaited_until = min(self._alarm_awaited_until, now + ALARM_S_MAX)
        if not (space.alarm_is_on or space.disk_is_full or now >= self._alarm_awaited_until):
            return
        self._alarm_awaited_until = inf
        places, self._unalarmed = self._unalarmed, []
        for place in places:
            self._send(*place, [NO_SPACE])

    def answer_v2_waits(self, now: float) -> None:
        """Answer the clients of the v2 API that waited for an event which has come, or that have waited long."""
        for place, event in self._v2_waits.ready(now):
            body = event.pack()
            if len(body) < PART_BYTES:
                self._send(*place, [answered(body)])
            else:
                self._add_late(place, Flow([body]))

    def defragmented(self) -> None:
        """Answer the waiting Defragment requests: all free space was returned."""
        places, self._defragmenting = self._defragmenting, []
        for origin, number, position in places:
            self._send(origin, number, position, [answered(b"")])

    def send_late(self) -> None:
        """Send each worker the next part of its large answers, so that small answers never wait behind a large one.

        They take turns. If a worker does not read, its large answers wait here. Other workers are not affected.
        """
        if not self._late:
            return
        for place, answer in list(self._late.items()):
            channel = self._endpoint.channels.get(_address(place[0]))
            if channel is None or _is_gone(answer, channel):
                self._drop(place)
                continue
            head = (place[1], place[0].incarnation, place[2])
            if answer.flow.is_compacted:
                channel.send(Kind.DROP_RESULT, RESULT_PART.pack(*head, 0))
                self._drop(place)
                continue
            if answer.flow.total_bytes and answer.is_begun and not answer.is_sized:
                answer.is_sized = True
                channel.send(Kind.RESULT_SIZE, RESULT_BYTES.pack(*head, answer.flow.total_bytes))
            if channel.backlog_bytes <= LATE_BACKLOG_BYTES and answer.flow.can_advance:
                del self._late[place]
                if not self._advance(answer, channel):
                    self._late[place] = answer

    def drop(self, worker: Channel, head: bytes) -> None:
        """Stop reading and sending the answer of this RESULT_PART, for which no client waits any more."""
        number, incarnation, position, _marks = RESULT_PART.unpack(head)
        for place in self._places(worker, number, incarnation, position):
            self._drop(place)

    def make_room(self, worker: Channel, body: bytes) -> None:
        """RESULT_ROOM: let a paced answer be read further."""
        number, incarnation, position, room_bytes = RESULT_BYTES.unpack(body)
        for place in self._places(worker, number, incarnation, position):
            self._late[place].flow.room_bytes = room_bytes

    def _places(self, worker: Channel, number: int, incarnation: int, position: int) -> list[Place]:
        """The place of a worker's large answer, if it is still being sent."""
        return [
            place
            for place in self._late
            if place[1:] == (number, position)
            and (_address(place[0]), place[0].incarnation) == (worker.peer, incarnation)
        ]

    def _add_late(self, place: Place, flow: Flow) -> None:
        self._drop(place)  # a request that was repeated has a second answer, which begins anew
        self._late[place] = LargeAnswer(place, flow)
        if not flow.is_complete and place[0].worker != CONSENSUS_WORKER:
            channel = self._endpoint.channels.get(_address(place[0]))
            flow.can_be_paced = channel is not None and channel.opened and channel.knows_result_room

    def _drop(self, place: Place) -> None:
        if (answer := self._late.pop(place, None)) is not None:
            answer.flow.is_unwanted = True

    def _advance(self, answer: LargeAnswer, channel: Channel) -> bool:
        """Send the next part. Returns True if nothing is left to send."""
        origin, number, position = answer.place
        flow = answer.flow
        accepts_parts = channel.opened and channel.knows_result_parts
        is_small = flow.is_complete and flow.size <= PART_BYTES and not answer.is_begun
        if is_small or not accepts_parts or flow.is_too_large or origin.worker == CONSENSUS_WORKER:
            flow.is_sent_whole = True
            if not flow.is_complete:
                return False
            self._send(origin, number, position, flow.result(), count=1)
            return True
        marks = DROPPABLE if answer.is_begun else DROPPABLE | FIRST_PART
        answer.is_begun = True
        pieces = flow.pop_part()
        if flow.is_over:
            marks |= LAST_PART
        channel.send(Kind.RESULT_PART, RESULT_PART.pack(number, origin.incarnation, position, marks), *pieces)
        return bool(marks & LAST_PART)

    def _deliver_to(self, origin: Origin, number: int, position: int) -> Callable[[Body], None]:
        def deliver(body: Body) -> None:
            flow = body if isinstance(body, Flow) else Flow([body] if isinstance(body, bytes) else body)
            self._add_late((origin, number, position), flow)

        return deliver

    def _send(self, origin: Origin, number: int, first: int, results: list[bytes], count: int = 0) -> None:
        """Send results. `count` is given if one result consists of several parts."""
        if not results:
            return
        count = count or len(results)
        channel = self._endpoint.channels.get(_address(origin))
        if channel is not None and not channel.opened and len(self._early) < EARLY_RESULTS_MAX:
            head = RESULTS.pack(number, origin.incarnation, first, count)
            self._early.append((channel, origin.incarnation, b"".join((head, *results))))
            return
        if channel is None or channel.peer_incarnation != origin.incarnation:
            return  # the worker is gone, and so are its clients
        if not channel.full:
            channel.send(Kind.RESULTS, RESULTS.pack(number, origin.incarnation, first, count), *results)


def _is_gone(answer: LargeAnswer, channel: Channel) -> bool:
    """Whether the worker has ended, or has lost the parts so far. It repeats its request when it is connected again."""
    return channel.peer_incarnation != answer.place[0].incarnation if channel.opened else answer.is_begun


def _address(origin: Origin) -> Address:
    return Address(Part.CONSENSUS) if origin.worker == CONSENSUS_WORKER else Address(Part.API, origin.worker)
