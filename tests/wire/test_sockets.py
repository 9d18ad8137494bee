"""Links between processes: batches, limits, and reconnection after a restart of either side."""

import select
import socket
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import zmq

from harness import deadlines
from quorate.wire import express
from quorate.wire.messages import Kind, Part
from quorate.wire.sockets import _FRAME, _MAGIC, Address, Endpoint, express_path, socket_path
from tests.wire.sides import API, STORAGE, Side, until


@pytest.fixture(params=["express lane", "libzmq"], autouse=True)
def way(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> str:
    """Every test runs with and without express lanes."""
    monkeypatch.setattr(express, "IS_ON", request.param == "express lane")
    return str(request.param)


@pytest.fixture
def sides(tmp_path: Path) -> Iterator[list[Side]]:
    made = [Side(tmp_path, API, STORAGE, b"api"), Side(tmp_path, STORAGE, API, b"storage")]
    yield made
    for side in made:
        side.endpoint.close()


def test_both_sides_receive_the_greeting_of_the_other(sides: list[Side]) -> None:
    api, storage = sides
    until(lambda: api.opened and storage.opened, api, storage)
    assert [b"storage"] == api.opened
    assert [b"api"] == storage.opened


def test_messages_of_one_turn_travel_in_one_frame_and_in_order(sides: list[Side]) -> None:
    api, storage = sides
    until(lambda: api.channel.opened and storage.channel.opened, api, storage)
    for number in range(100):
        api.channel.send(Kind.LOCAL, b"a", number.to_bytes(2, "big"))
    until(lambda: len(storage.received) == 100, api, storage)
    assert [(Kind.LOCAL, b"a" + n.to_bytes(2, "big")) for n in range(100)] == storage.received
    assert storage.frames == 1


def test_a_restarted_neighbour_gets_no_messages_for_its_predecessor(sides: list[Side], tmp_path: Path) -> None:
    api, storage = sides
    until(lambda: api.channel.opened and storage.channel.opened, api, storage)
    storage.endpoint.close()
    api.channel.send(Kind.LOCAL, b"for the old one")
    api.endpoint.flush()
    reborn = sides[1] = Side(tmp_path, STORAGE, API, b"reborn")
    until(lambda: len(api.opened) == 2 and reborn.channel.opened, api, reborn)
    assert [b"storage", b"reborn"] == api.opened
    api.channel.send(Kind.LOCAL, b"for the new one")
    until(lambda: reborn.received, api, reborn)
    assert [(Kind.LOCAL, b"for the new one")] == reborn.received


def test_a_neighbour_that_does_not_read_fills_the_channel_without_loss(sides: list[Side]) -> None:
    api, storage = sides
    until(lambda: api.channel.opened and storage.channel.opened, api, storage)
    api.channel.backlog_bytes_max = 1 << 20
    sent = 0
    while not api.channel.full:
        api.channel.send(Kind.LOCAL, sent.to_bytes(4, "big") + bytes(10_000))
        sent += 1
        api.endpoint.flush()
        assert sent < 10_000, "the channel has no bound"
    until(lambda: len(storage.received) == sent, api, storage)
    assert list(range(sent)) == [int.from_bytes(body[:4], "big") for _, body in storage.received]
    assert not api.channel.full


def test_an_unknown_neighbour_is_accepted_by_the_rule_of_the_process(tmp_path: Path) -> None:
    storage = Endpoint(tmp_path, STORAGE)
    opened: list[Address] = []
    storage.accept(lambda address: bytes if address.part is Part.API else None)
    storage.when_opened(lambda channel, hello: opened.append(channel.peer))
    worker = Side(tmp_path, Address(Part.API, 3), STORAGE, b"")
    stranger = Side(tmp_path, Address(Part.WATCH), STORAGE, b"")
    try:
        deadline = time.monotonic() + 10
        while not (opened and storage.dropped_frames):
            deadlines.check(deadline)
            storage.wait(1)
            storage.receive()
            worker.turn()
            stranger.turn()
        assert [Address(Part.API, 3)] == opened
    finally:
        for endpoint in (storage, worker.endpoint, stranger.endpoint):
            endpoint.close()


def test_other_users_cannot_use_the_socket(sides: list[Side], tmp_path: Path) -> None:
    assert socket_path(tmp_path, API).stat().st_mode & 0o077 == 0


def test_a_run_directory_too_long_for_a_socket_is_named() -> None:
    with pytest.raises(ValueError, match="too long for a socket"):
        socket_path(Path("/" + "x" * 120), API)


def test_the_end_of_a_neighbour_is_detected_before_it_restarts(sides: list[Side], tmp_path: Path) -> None:
    api, storage = sides
    api.channel.watch_for_loss()
    until(lambda: api.channel.opened and storage.channel.opened, api, storage)
    assert not api.channel.gone()
    storage.endpoint.close()
    until(api.channel.gone, api)
    reborn = sides[1] = Side(tmp_path, STORAGE, API, b"reborn")
    until(lambda: len(api.opened) == 2, api, reborn)
    assert not api.channel.gone()


def test_frames_use_the_express_lane_once_the_neighbour_accepted_it(sides: list[Side], way: str) -> None:
    api, storage = sides
    until(lambda: api.channel.opened and storage.channel.opened, api, storage)
    assert (way == "express lane") == (api.channel._outlet is not None)
    if api.channel._outlet is not None:
        until(lambda: api.channel._outlet.is_open, api, storage)


def test_the_order_is_kept_during_the_switch_from_libzmq_to_the_lane(sides: list[Side]) -> None:
    """The first frames leave before the neighbour has accepted the lane, and later ones could overtake them."""
    api, storage = sides
    until(lambda: api.channel.opened, api, storage)
    sent = 0
    while len(storage.received) < 300:
        if sent < 300:
            api.channel.send(Kind.LOCAL, sent.to_bytes(4, "big"))
            sent += 1
        api.turn()
        storage.turn()
    assert list(range(300)) == [int.from_bytes(body, "big") for _, body in storage.received]


def test_a_frame_larger_than_the_kernels_buffer_arrives_whole(sides: list[Side]) -> None:
    api, storage = sides
    until(lambda: api.channel.opened and storage.channel.opened, api, storage)
    large = bytes(range(256)) * 40_000
    api.channel.send(Kind.LOCAL, large)
    api.channel.send(Kind.READ, b"behind it")
    until(lambda: len(storage.received) == 2, api, storage)
    assert [(Kind.LOCAL, large), (Kind.READ, b"behind it")] == storage.received


@pytest.mark.parametrize("old", [0, 1])
def test_a_neighbour_without_lanes_is_served_over_libzmq(tmp_path, old, monkeypatch):
    """This happens while the parts of a node are restarted one by one with another version."""
    made = []
    for number, (own, peer) in enumerate([(API, STORAGE), (STORAGE, API)]):
        monkeypatch.setattr(express, "IS_ON", number != old)
        made.append(Side(tmp_path, own, peer, b""))
    api, storage = made
    try:
        until(lambda: api.channel.opened and storage.channel.opened, *made)
        for one, other in ((api, storage), (storage, api)):
            one.channel.send(Kind.LOCAL, b"x")
            until(lambda other=other: other.received, *made)
            assert one.channel._outlet is None
    finally:
        for side in made:
            side.endpoint.close()


class Exhausted:
    """A listener of a process that has no file descriptors left."""

    def __init__(self, listener: socket.socket) -> None:
        self.fileno, self.close = listener.fileno, listener.close

    def accept(self) -> None:
        raise OSError(24, "Too many open files")


def test_libzmq_is_used_if_a_lane_cannot_be_accepted(sides: list[Side], way: str) -> None:
    api, storage = sides
    if way == "express lane":
        storage.endpoint.express._listener = Exhausted(storage.endpoint.express._listener)
    until(lambda: api.channel.opened and storage.channel.opened, api, storage)
    for number in range(50):
        api.channel.send(Kind.LOCAL, b"%d" % number)
        api.turn()
        storage.turn()
    until(lambda: len(storage.received) == 50, api, storage)
    assert api.channel._outlet is None or not api.channel._outlet.is_open


def test_any_zeromq_socket_can_connect_to_either_end_of_a_lane(tmp_path: Path, way: str) -> None:
    if way == "libzmq":
        return  # then both ends use libzmq anyway
    context = zmq.Context()
    inbox, lane, mail = context.socket(zmq.PULL), context.socket(zmq.PULL), context.socket(zmq.PUSH)
    path = socket_path(tmp_path, STORAGE)
    inbox.bind(f"ipc://{path}")
    lane.bind(f"ipc://{express_path(path)}")
    side = Side(tmp_path, API, STORAGE, b"")
    push = context.socket(zmq.PUSH)
    mail.connect(f"ipc://{socket_path(tmp_path, API)}")
    push.connect(f"ipc://{express_path(socket_path(tmp_path, API))}")
    try:
        own = side.endpoint.incarnation
        mail.send(_FRAME.pack(_MAGIC, 0, Part.STORAGE, 1, 0, 77, own, 0))
        until(lambda: side.channel.opened and side.channel._outlet.is_open, side)
        side.channel.send(Kind.LOCAL, b"to libzmq")
        side.endpoint.flush()
        assert lane.poll(10_000)
        assert lane.recv().endswith(b"to libzmq")
        push.send(_FRAME.pack(_MAGIC, 1, Part.STORAGE, 0, 0, 77, own, 0) + b"\x05\x0b\x00\x00\x00from libzmq")
        until(lambda: side.received, side)
        assert [(5, b"from libzmq")] == side.received
    finally:
        side.endpoint.close()
        context.destroy(0)


def test_no_frame_is_left_behind_without_a_sign(sides: list[Side]) -> None:
    """The loops sleep on the descriptor after one `receive`, unless `has_more` is true."""
    api, storage = sides
    until(lambda: api.channel.opened and storage.channel.opened, api, storage)
    for _ in range(8):
        api.channel.send(Kind.LOCAL, bytes(15_000))
        assert api.endpoint.flush()
    frames = 0
    while frames < 8:
        assert storage.endpoint.has_more or select.select([storage.endpoint], [], [], 10)[0]
        frames += len(storage.endpoint.receive(1))
