"""Every gRPC method of a live node with almost valid messages, over hand-written HTTP/2."""

from __future__ import annotations

import socket
import struct
from typing import Final

from hpack import Decoder

from harness.fakes.http2_peer import message
from harness.faults import floods
from harness.fuzzing.live.node import live
from harness.fuzzing.live.node import world as world
from harness.fuzzing.octets import Octets
from harness.fuzzing.readers.json import filled
from quorate.proto import frames, methods
from quorate.wire import errors

METHODS: Final = list(methods.METHODS.values())
WAITING: Final = ("Lock", "Campaign")  # end only when another client unlocks or resigns
CALLS_MAX: Final = 8


def seeds() -> list[bytes]:
    """A call of each method with a filled message and with an empty one, and series of calls."""
    one = [
        bytes((number,)) + struct.pack(">H", len(body)) + body
        for number, method in enumerate(METHODS)
        for body in (filled(method.input_type, 2).SerializeToString(), b"")
    ]
    return [*one, *(b"".join(one[at : at + 6]) for at in range(0, len(one), 6))]


def run(data: bytes) -> None:
    """Some calls on one connection. Each that does not wait must get a status that is no server error."""
    octets = Octets(data)
    head = frames.PREFACE + frames.settings({})
    said = b""
    due: set[int] = set()
    for stream_id in range(1, 2 * CALLS_MAX, 2):
        if octets.is_empty:
            break
        method = octets.choice(METHODS)
        body = octets.take(octets.number(2))
        path = f"/{method.containing_service.full_name}/{method.name}".encode()
        said += floods.call_head_frame(stream_id, path) + frames.frame(frames.DATA, 1, stream_id, message(body))
        if method.name not in WAITING and not method.server_streaming:
            due.add(stream_id)
    with live().client() as connection:
        connection.sendall(head + said)
        _read_answers(connection, due)
    live().count()


def _read_answers(connection: socket.socket, due: set[int]) -> None:
    """Read until each stream in `due` has ended with a status."""
    decoder, rest = Decoder(), b""
    decoder.max_header_list_size = 1 << 20
    while due:
        data = connection.recv(1 << 16)
        assert data, f"hung up with calls {due} not answered"
        rest += data
        while len(rest) >= 9:
            word, flags, stream_id = frames.frame_header.unpack_from(rest)
            stop = 9 + (word >> 8)
            if len(rest) < stop:
                break
            kind, payload, rest = word & 0xFF, rest[9:stop], rest[stop:]
            if kind == frames.HEADERS:
                fields = {bytes(name): bytes(value) for name, value in decoder.decode(payload, raw=True)}
                assert errors.INTERNAL_FAULT.text.encode() not in fields.get(b"grpc-message", b"")
                if flags & frames.END_STREAM:
                    assert b"grpc-status" in fields
                    due.discard(stream_id)
            elif kind == frames.RST_STREAM:
                raise AssertionError(f"call {stream_id} was reset with {payload.hex()}")
            elif kind == frames.DATA and payload:
                returned = len(payload).to_bytes(4, "big")
                connection.sendall(frames.frame(frames.WINDOW_UPDATE, 0, 0, returned))
