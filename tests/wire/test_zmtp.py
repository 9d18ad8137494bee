"""ZeroMQ's protocol without sockets, for bytes in pieces of any size."""

import random
import time

import pytest

from harness import seeds
from quorate.wire import zmtp
from quorate.wire.zmtp import MESSAGE, PULL, PUSH, ZmtpConnection, ZmtpError, pack_header


def framed(message: bytes) -> bytes:
    return pack_header(MESSAGE, len(message)) + message


def greeted() -> ZmtpConnection:
    connection = ZmtpConnection(PULL, PUSH)
    assert [] == connection.feed(ZmtpConnection(PUSH, PULL).opening)
    return connection


def test_both_ends_are_ready_after_the_greetings() -> None:
    assert greeted().is_ready


def test_messages_are_the_same_in_whatever_pieces_they_arrive() -> None:
    rng = random.Random(seeds.fixed(5))
    messages = [rng.randbytes(rng.choice((0, 1, 255, 256, 70_000))) for _ in range(50)]
    data = ZmtpConnection(PUSH, PULL).opening + b"".join(map(framed, messages))
    for piece_max in (1, 7, 300, 1 << 17):
        connection = ZmtpConnection(PULL, PUSH)
        arrived, position = [], 0
        while position < len(data):
            size = rng.randint(1, piece_max)
            arrived += connection.feed(data[position : position + size])
            position += size
        assert messages == arrived


def test_short_frames_are_decoded() -> None:
    assert [b"", b"abc"] == greeted().feed(b"\x00\x00\x00\x03abc")


def test_commands_after_ready_are_ignored() -> None:
    assert [b"x"] == greeted().feed(b"\x04\x05\x04PING\x00\x01x")


def test_the_time_for_a_large_message_is_proportional_to_its_size() -> None:
    """If each piece were appended to a copy, this message would be copied sixteen thousand times."""
    connection, piece, size = greeted(), bytes(4096), 64 << 20
    connection.feed(pack_header(MESSAGE, size))
    began = time.process_time()
    for _ in range(size // len(piece)):
        arrived = connection.feed(piece)
    assert [size] == [len(message) for message in arrived]
    assert time.process_time() - began < 10


@pytest.mark.parametrize(
    ("opening", "complaint"),
    [
        (b"GET / HTTP/1.1\r\n" + bytes(64), "no greeting"),
        (b"\xff" + bytes(8) + b"\x7f\x01" + bytes(53), "no greeting"),
        (ZmtpConnection(PUSH, PULL).opening.replace(b"NULL", b"PLAIN"), "mechanism"),
        (ZmtpConnection(PULL, PUSH).opening, "socket type"),
        (ZmtpConnection(PUSH, PULL).opening[:64] + b"\x00\x01x", "before READY"),
        (ZmtpConnection(PUSH, PULL).opening[:64] + b"\x04\x06\x05ERROR", "another command"),
        (ZmtpConnection(PUSH, PULL).opening + b"\x01\x01x", "in parts"),
    ],
)
def test_another_protocol_is_refused(opening: bytes, complaint: str) -> None:
    with pytest.raises(ZmtpError, match=complaint):
        ZmtpConnection(PULL, PUSH).feed(opening)


def test_the_type_of_the_socket_is_found_among_other_properties() -> None:
    body = b"\x05READY\x08Identity" + bytes(4) + b"\x0bSOCKET-TYPE\x00\x00\x00\x04PUSH"
    connection = ZmtpConnection(PULL, PUSH)
    connection.feed(ZmtpConnection(PUSH, PULL).opening[:64] + bytes((zmtp._COMMAND, len(body))) + body)
    assert connection.is_ready
