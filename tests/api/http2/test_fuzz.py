"""No input makes the engine raise, and the result does not depend on how the input is split into reads."""

import itertools

import pytest
from hpack import Decoder, Encoder
from hpack.exceptions import HPACKError
from hypothesis import given, settings
from hypothesis import strategies as st

from harness.fakes.http2_peer import SESSION, UNARY, split_frames
from quorate.api.http2.connection import Http2Connection
from quorate.api.http2.events import CALL, CANCELLED
from quorate.api.http2.heads import HeadDecoder
from quorate.api.http2.limits import ConnectionLimits
from quorate.proto import frames
from quorate.proto.frames import frame


def reported(pieces: list[bytes]) -> tuple[list[tuple[int, int, bytes, bytes]], bytes]:
    """Return the events and answers of one connection that reads `pieces`."""
    server = Http2Connection(ConnectionLimits(), UNARY, now=0.0)
    events = []
    output = server.sender.output()
    for piece in pieces:
        for kind, stream_id, head, body in server.receive(piece, 0.0):
            events.append((kind, stream_id, head.path, body))
            if kind == CALL:
                server.sender.respond(stream_id, b"reply to " + body)
        output += server.sender.output()
    assert not server.closed
    return events, output


def answers_by_stream(output: bytes) -> dict[int, list[tuple[int, int, int]]]:
    found: dict[int, list[tuple[int, int, int]]] = {}
    for kind, flags, stream_id, payload in split_frames(output):
        if stream_id and kind != frames.WINDOW_UPDATE:
            found.setdefault(stream_id, []).append((kind, flags, len(payload)))
    return found


WHOLE_EVENTS, WHOLE_OUTPUT = reported([SESSION])


def test_every_split_point_gives_the_same_events() -> None:
    for at in range(len(SESSION) + 1):
        assert reported([SESSION[:at], SESSION[at:]])[0] == WHOLE_EVENTS


def test_octet_by_octet_gives_the_same_events() -> None:
    events, output = reported([SESSION[at : at + 1] for at in range(len(SESSION))])
    assert events == WHOLE_EVENTS
    assert answers_by_stream(output).keys() == answers_by_stream(WHOLE_OUTPUT).keys()


@settings(max_examples=100, deadline=None)
@given(st.lists(st.integers(0, len(SESSION)), max_size=8))
def test_any_cut_gives_the_same_events(cuts: list[int]) -> None:
    edges = [0, *sorted(cuts), len(SESSION)]
    assert reported([SESSION[a:b] for a, b in itertools.pairwise(edges)])[0] == WHOLE_EVENTS


def survives(data: bytes) -> None:
    """Feed `data` and check that the output is valid and the connection's counters are consistent."""
    server = Http2Connection(ConnectionLimits(), UNARY, now=0.0)
    open_calls: set[int] = set()
    for at in range(0, len(data), 50):
        for kind, stream_id, _, _ in server.receive(data[at : at + 50], 0.0):
            if kind == CANCELLED:
                open_calls.remove(stream_id)
            else:
                open_calls.add(stream_id)
            if kind == CALL and stream_id % 4 == 1:
                server.sender.respond(stream_id, b"reply")
                open_calls.discard(stream_id)
        server.tick(0.0)
        split_frames(server.sender.output())
    assert server.streams.queued_bytes >= 0
    assert server.streams.partial_bytes >= 0
    assert {event[1] for event in server.lost()} == open_calls
    assert server.streams.queued_bytes == server.streams.partial_bytes == 0


@settings(max_examples=300, deadline=None)
@given(st.binary(max_size=400))
def test_random_bytes_cause_no_failure(data: bytes) -> None:
    survives(data)
    survives(frames.PREFACE + data)
    survives(frames.PREFACE + frames.settings({}) + data)


@settings(max_examples=300, deadline=None)
@given(
    st.lists(
        st.tuples(
            st.integers(0, 10),
            st.integers(0, 255),
            st.sampled_from((0, 1, 2, 3, 5, 7, 9, 0x7FFFFFFF, 0x80000001)),
            st.binary(max_size=40),
        ),
        max_size=12,
    )
)
def test_random_frames_cause_no_failure(parts: list[tuple[int, int, int, bytes]]) -> None:
    survives(frames.PREFACE + frames.settings({}) + b"".join(frame(*part) for part in parts))


@settings(max_examples=500, deadline=None)
@given(
    st.lists(st.tuples(st.integers(0, len(SESSION) - 1), st.integers(0, 255)), min_size=1, max_size=6),
    st.integers(0, len(SESSION)),
    st.integers(0, 30),
)
def test_a_mutated_session_causes_no_failure(changes: list[tuple[int, int]], cut: int, gap: int) -> None:
    data = bytearray(SESSION)
    for position, value in changes:
        data[position] = value
    del data[cut : cut + gap]
    survives(bytes(data))


NAMES = st.sampled_from((b":path", b"user-agent", b"grpc-timeout", b"token", b"x", b"content-type", b"a" * 130))
VALUES = st.one_of(st.sampled_from((b"", b"trailers", b"application/grpc", b"y" * 200)), st.binary(max_size=20))


@settings(max_examples=300, deadline=None)
@given(st.lists(st.lists(st.tuples(NAMES, VALUES, st.booleans()), max_size=8), max_size=8), st.booleans())
def test_header_blocks_are_decoded_as_by_the_hpack_library(lists, huffman):
    encoder, plain = Encoder(), Decoder()
    decoder = HeadDecoder(ConnectionLimits(), UNARY)
    for fields in lists:
        block = encoder.encode(fields, huffman=huffman)
        expected = [(bytes(name), bytes(value)) for name, value in plain.decode(block, raw=True)]
        assert decoder._fields(block) == expected


@settings(max_examples=500, deadline=None)
@given(st.lists(st.binary(max_size=30), max_size=5))
def test_random_blocks_are_handled_as_by_the_hpack_library(blocks: list[bytes]) -> None:
    plain, decoder = Decoder(), HeadDecoder(ConnectionLimits(), UNARY)
    for block in blocks:
        try:
            expected = [(bytes(name), bytes(value)) for name, value in plain.decode(block, raw=True)]
        except (HPACKError, IndexError):
            with pytest.raises((HPACKError, IndexError)):
                decoder._fields(block)
            return
        assert decoder._fields(block) == expected
