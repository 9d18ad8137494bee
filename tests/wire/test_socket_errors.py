"""No error of a local socket loses a frame silently: the frame arrives, or a process ends."""

import errno
import os
import socket
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorate.wire import express, sockets, system
from quorate.wire.messages import Kind
from tests.wire.sides import API, STORAGE, Side, until

ALWAYS = 1 << 60
FRAMES = [b"first", bytes(1 << 20), b"last"]  # the second is written in parts


class FailingLink:
    """A socket whose `call` fails `times` times, after `healthy` calls."""

    def __init__(self, link, call, number, times, healthy=0):
        self._link, self._call, self._number, self._healthy = link, call, number, healthy
        self.times = times

    def __getattr__(self, name):
        return self._fail if name == self._call else getattr(self._link, name)

    def _fail(self, argument):
        self._healthy -= 1
        if self._healthy >= 0 or not self.times:
            return getattr(self._link, self._call)(argument)
        self.times -= 1
        raise OSError(self._number, os.strerror(self._number))


@pytest.fixture
def pair(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[Side, Side]]:
    """Two processes whose frames use the express lane."""
    monkeypatch.setattr(express, "IS_ON", True)
    api, storage = Side(tmp_path, API, STORAGE, b""), Side(tmp_path, STORAGE, API, b"")
    until(lambda: all(side.channel._outlet and side.channel._outlet.is_open for side in (api, storage)), api, storage)
    yield api, storage
    for side in (api, storage):
        side.endpoint.close()


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    fake = SimpleNamespace(now=0.0)
    fake.monotonic = lambda: fake.now
    monkeypatch.setattr(system, "clock", fake)
    return fake


def end_for(call, api, storage):
    """The end of the lane from api to storage that makes this call."""
    if call == "send":
        return api.channel._outlet
    return next(end for end in storage.endpoint.express._ends.values() if isinstance(end, express.Inlet))


@pytest.mark.parametrize("call", ["send", "recv"])
@pytest.mark.parametrize("healthy", [0, 2], ids=["at a frame's start", "inside a frame"])
@pytest.mark.usefixtures("clock")
def test_all_frames_arrive_after_any_passing_error(pair, call, healthy):
    api, storage = pair
    end = end_for(call, api, storage)
    link = end.link
    for number, name in errno.errorcode.items():
        failing = end.link = FailingLink(link, call, number, 2, healthy)
        storage.received.clear()
        for body in FRAMES:
            api.channel.send(Kind.LOCAL, body)
            api.endpoint.flush()
        until(lambda: len(storage.received) == len(FRAMES), api, storage)
        assert (FRAMES, 0, False) == ([body for _, body in storage.received], failing.times, api.channel.gone()), name


@pytest.mark.parametrize("call", ["send", "recv"])
@pytest.mark.parametrize("number", [errno.ENOBUFS, errno.ENOMEM, errno.EIO, errno.EPIPE, errno.ECONNRESET])
def test_a_lasting_error_ends_the_process_that_meets_it(pair, clock, call, number):
    api, storage = pair
    end = end_for(call, api, storage)
    end.link = FailingLink(end.link, call, number, ALWAYS)
    api.channel.send(Kind.LOCAL, b"x")
    api.turn()
    storage.turn()
    clock.now += express.ERRORS_S_MAX + 1
    with pytest.raises(express.BrokenLink, match=f"{call} on a local socket keeps failing: {os.strerror(number)}"):
        (api if call == "send" else storage).endpoint.receive()


def hang_up(side):
    """End the lanes of a process as its death would."""
    for end in side.endpoint.express._ends.values():
        end.link.shutdown(socket.SHUT_RDWR)


def test_a_send_to_a_neighbour_that_has_ended_is_no_error(pair, clock):
    api, storage = pair
    hang_up(storage)
    for _ in range(3):
        api.channel.send(Kind.LOCAL, b"x")
        assert (True, True) == (api.endpoint.flush(), api.channel.gone())
        clock.now += express.ERRORS_S_MAX + 1
        api.turn()


def lose_a_frame(api, storage):
    api.channel._sequence += 1
    api.channel.send(Kind.LOCAL, b"behind the gap")
    until(lambda: storage.endpoint.express._held, api, storage)


def pass_seconds(clock, side, seconds):
    for _ in range(int(seconds)):
        clock.now += 1
        side.turn()


def test_the_wait_for_a_missing_frame_is_bounded(pair, clock):
    api, storage = pair
    lose_a_frame(api, storage)
    pass_seconds(clock, storage, sockets.GAP_S_MAX)
    with pytest.raises(express.BrokenLink, match=r"frame 0 from api\.0 has not arrived"):
        pass_seconds(clock, storage, 1)


def test_a_pause_of_the_receiver_does_not_count_as_waiting(pair, clock):
    api, storage = pair
    lose_a_frame(api, storage)
    clock.now += 3600
    storage.turn()


def test_a_frame_that_was_lost_with_its_sender_is_not_awaited(pair, clock):
    api, storage = pair
    lose_a_frame(api, storage)
    hang_up(api)
    until(storage.channel.gone, storage)
    pass_seconds(clock, storage, 3 * sockets.GAP_S_MAX)
