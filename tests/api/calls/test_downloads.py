"""A long answer passes through the worker as its client reads. The tests play storage, and a client by frames."""

import asyncio
import contextlib
import itertools
import socket
from collections.abc import AsyncIterator

import h2.config
import h2.connection
import h2.events
import pytest

from harness.deadlines import until
from harness.fakes.http2_peer import message, request_headers
from quorate.api.calls import downloads
from quorate.api.http2.limits import ConnectionLimits
from quorate.api.port import long_answers
from quorate.proto.frames import REFUSED_STREAM
from quorate.proto.rpc_pb2 import RangeRequest
from quorate.wire import errors
from quorate.wire.limits import Limit
from quorate.wire.messages import DROPPABLE, FIRST_PART, LAST_PART, RESULT_BYTES, RESULT_PART, Kind
from tests.api.worker import Worker, worker

RANGE = "/etcdserverpb.KV/Range"
LIST = RangeRequest(key=b"a", range_end=b"z", serializable=True).SerializeToString()
PART_BYTES = 50_000
PARTS = [bytes((number,)) * PART_BYTES for number in range(20)]
WHOLE = b"".join(PARTS)
ROOM_BYTES = 2 * PART_BYTES


class Transfer:
    """One list with both of its ends. The client returns no window until `is_reading` is set."""

    def __init__(self, api: Worker, writer: asyncio.StreamWriter) -> None:
        self.api, self.writer = api, writer
        self.client = h2.connection.H2Connection(h2.config.H2Configuration(header_encoding="utf-8"))
        self.is_reading = False
        self.received = b""
        self.end: str | int | None = None  # the status, or the code of a reset
        self.sent_parts = 0
        self.place = (0, 0, 0)
        self._unreturned = 0

    async def listen(self, reader: asyncio.StreamReader) -> None:
        while data := await reader.read(1 << 20):
            for event in self.client.receive_data(data):
                if isinstance(event, h2.events.DataReceived):
                    self.received += event.data
                    self._unreturned += len(event.data)
                elif isinstance(event, h2.events.TrailersReceived):
                    self.end = dict(event.headers)["grpc-status"]
                elif isinstance(event, h2.events.StreamReset):
                    self.end = event.error_code
            self.return_window(self._unreturned * self.is_reading)

    def return_window(self, size: int) -> None:
        if size and self.end is None:
            self._unreturned -= size
            self.client.increment_flow_control_window(size)
            self.client.increment_flow_control_window(size, 1)
        self.writer.write(self.client.data_to_send())

    @property
    def room(self) -> int:
        return self.api.fake.rooms.get(self.place, 0)

    @property
    def download(self) -> downloads.Download:
        return self.api.ring._downloads.running[self.place]

    @property
    def rest(self) -> bytes:
        return b"".join(PARTS[self.sent_parts :])

    def send_part(self, marks: int = 0) -> None:
        marks |= DROPPABLE | FIRST_PART * (self.sent_parts == 0) | LAST_PART * (self.sent_parts == len(PARTS) - 1)
        self.api.fake.send_part(self.place, marks, PARTS[self.sent_parts])
        self.sent_parts += 1

    async def stall(self) -> None:
        """Send as far as there is room, until the worker waits for the client."""
        while not self.download._is_blocked:
            assert self.sent_parts * PART_BYTES < self.room
            self.send_part()
            await until(lambda: self.download._received_bytes == self.sent_parts * PART_BYTES)
        await until(lambda: len(self.received) == 65_535)

    async def read(self, parts: int = len(PARTS)) -> None:
        self.is_reading = True
        self.return_window(self._unreturned)
        while self.sent_parts < parts:
            await until(lambda: self.sent_parts * PART_BYTES < self.room)
            self.send_part()

    def leaves_nothing(self) -> bool:
        server = self.api.server
        held = [connection.held_bytes or connection._long_answers for connection in server.connections]
        return not (self.api.ring._downloads.running or self.api.ring.waiting or server.shares.units or any(held))


@contextlib.asynccontextmanager
async def stalled_transfer(user: str = "") -> AsyncIterator[Transfer]:
    """A list that has begun, and waits for its client."""
    limits = ConnectionLimits(send_high_bytes=100_000, send_low_bytes=20_000)
    async with worker(limits=limits, request_timeout_s=30) as api:
        reader, writer = await asyncio.open_connection(*api.host_and_port)
        made = Transfer(api, writer)
        made.client.initiate_connection()
        listening = asyncio.ensure_future(made.listen(reader))
        headers = request_headers(RANGE)
        if user:
            api.fake.tokens["token"] = user
            api.fake.say_auth(True, 1)
            await until(lambda: api.calls.callers.state.enabled)
            api.calls.set_limits({user: Limit(bytes_per_s=len(WHOLE) // 50)})
            headers = request_headers(RANGE, ("token", "token"))
        api.fake.unanswered, api.fake.answers_tokens = [], True
        made.client.send_headers(1, headers)
        made.client.send_data(1, message(LIST), end_stream=True)
        made.return_window(0)
        await until(lambda: api.fake.unanswered)
        (made.place,) = api.fake.unanswered
        made.send_part()
        api.fake.send_to_worker(Kind.RESULT_SIZE, RESULT_BYTES.pack(*made.place, len(WHOLE)))
        await until(lambda: made.room)
        try:
            await made.stall()
            yield made
        finally:
            listening.cancel()
            writer.close()


@pytest.fixture(autouse=True)
def little_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(downloads, "ROOM_BYTES", ROOM_BYTES)


@pytest.mark.parametrize("user", ["", "a user with a limit"])
async def test_storage_gets_room_only_as_the_client_reads(user: str) -> None:
    async with stalled_transfer(user) as one:
        assert one.room <= 65_535 + 100_000 + ROOM_BYTES
        await one.read()
        await until(lambda: one.end is not None)
        assert ("0", message(WHOLE)) == (one.end, one.received)
        assert one.leaves_nothing()
        assert not user or one.api.calls.limiter.allowances[user].wait_s > 1


def restart_storage(one: Transfer) -> None:
    one.api.fake.stop_storage()
    one.api.fake.start_storage()


def stall_for_long(one: Transfer) -> None:
    one.download.check(one.api.ring.now(), 30)
    one.download._moved_at -= downloads.STALL_S_MAX


FAULTS = {
    "storage restarts": restart_storage,
    "a compaction": lambda one: one.api.fake.send_to_worker(Kind.DROP_RESULT, RESULT_PART.pack(*one.place, 0)),
    "a second answer begins": lambda one: one.send_part(FIRST_PART),
    "the answer ends early": lambda one: one.send_part(LAST_PART),
    "the answer is too long": lambda one: one.api.fake.send_part(one.place, 0, WHOLE),
    "the answer does not end at its size": lambda one: one.api.fake.send_part(one.place, 0, one.rest),
    "the client stalls": stall_for_long,
}


@pytest.mark.parametrize("fault", FAULTS)
async def test_a_fault_within_the_answer_resets_the_stream(fault: str) -> None:
    async with stalled_transfer() as one:
        FAULTS[fault](one)
        await until(lambda: one.end is not None)
        assert (REFUSED_STREAM, message(WHOLE)[:65_535]) == (one.end, one.received)
        assert one.leaves_nothing()
        if fault != "storage restarts":
            await until(lambda: one.place in one.api.fake.dropped)


async def test_a_silent_storage_has_the_time_limit_of_a_request_and_a_slow_client_has_none() -> None:
    async with stalled_transfer() as one:
        stall_for_long(one)
        one.download._moved_at += 50
        one.return_window(1)
        await until(lambda: len(one.received) > 65_535)
        one.download.check(one.api.ring.now() + 50, 30)
        assert one.download.sink is not None
        await one.read(one.sent_parts)
        await until(lambda: not one.download._is_blocked)
        one.download._moved_at -= 32
        await until(lambda: one.end is not None)
        assert REFUSED_STREAM == one.end


@pytest.mark.parametrize("how", ["cancels", "disconnects"])
async def test_storage_drops_the_answer_of_a_client_that(how: str) -> None:
    async with stalled_transfer() as one:
        if how == "cancels":
            one.client.reset_stream(1)
            one.return_window(0)
        else:
            one.writer.close()
        await until(lambda: one.place in one.api.fake.dropped)
        assert one.leaves_nothing()


async def test_a_stalled_client_frees_its_share() -> None:
    async with stalled_transfer() as one:
        one.api.server.tick(one.api.ring.now())
        assert 0 == one.api.server.shares.units


@pytest.mark.parametrize("is_compacted", [False, True])
async def test_a_caller_that_needs_the_whole_answer_has_room_for_all_of_it(is_compacted: bool) -> None:
    async with worker() as api:
        api.fake.unanswered, ends = [], []
        api.calls.unary(RANGE, LIST, {}, lambda *end: ends.append(end))
        await until(lambda: api.fake.unanswered)
        (place,) = api.fake.unanswered
        api.fake.send_part(place, FIRST_PART, b"ab")
        api.fake.send_to_worker(Kind.RESULT_SIZE, RESULT_BYTES.pack(*place, 3))
        await until(lambda: api.fake.rooms == {place: 3})
        if is_compacted:
            api.fake.send_to_worker(Kind.DROP_RESULT, RESULT_PART.pack(*place, 0))
        else:
            api.fake.send_part(place, LAST_PART, b"c")
        await until(lambda: ends)
        assert [(errors.COMPACTED, b"") if is_compacted else (None, b"abc")] == ends


@pytest.mark.parametrize(("is_reading", "window"), list(itertools.product((True, False), (0, 1))))
async def test_a_client_behind_full_buffers_has_not_stalled_while_it_reads(is_reading, window, monkeypatch) -> None:
    unread = itertools.count(1 << 22, -is_reading)
    monkeypatch.setattr(long_answers, "_unread_bytes", lambda _transport: next(unread))

    async with stalled_transfer() as one:
        (connection,) = one.api.server.connections
        connection.pause_writing()
        connection.engine.streams.open[1].send_window = window
        download = one.download
        for minutes in range(3):
            download.check(one.api.ring.now() + minutes * (downloads.STALL_S_MAX + 1), 30)
        assert bool(is_reading and window) == (download.sink is not None)


async def test_the_bytes_in_a_socket_count_as_unread() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        _, writer = await asyncio.open_connection(*server.getsockname())
        writer.write(bytes(32 << 20))
        assert writer.transport.get_write_buffer_size() < long_answers._unread_bytes(writer.transport) <= 32 << 20
        writer.transport.abort()
        assert 0 <= long_answers._unread_bytes(writer.transport)
