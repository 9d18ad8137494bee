"""The table of errors for clients that break a rule of RFC 9113 or gRPC."""

from collections.abc import Callable

import pytest

from harness.fakes.http2_peer import PUT, WATCH, HeaderList, RawClient, message, request_headers, without
from quorate.api.http2.events import CALL, CANCELLED, HALF_CLOSED, MESSAGE, OPENED
from quorate.api.http2.keepalive import BANDWIDTH_PING
from quorate.api.http2.limits import ConnectionLimits
from quorate.api.http2.sender import POSTPONED_BYTES
from quorate.api.http2.streams import STREAM_BYTES
from quorate.proto import frames
from quorate.proto.frames import frame

CONNECTION_ERRORS: dict[str, tuple[bytes, int]] = {
    "DATA on stream 0": (frame(frames.DATA, 0, 0, b""), frames.PROTOCOL_ERROR),
    "DATA on an idle stream": (frame(frames.DATA, 0, 5, b""), frames.PROTOCOL_ERROR),
    "DATA on an even stream": (frame(frames.DATA, 0, 2, b""), frames.PROTOCOL_ERROR),
    "RST_STREAM on an idle stream": (frames.rst_stream(5, 8), frames.PROTOCOL_ERROR),
    "RST_STREAM of a wrong size": (frame(frames.RST_STREAM, 0, 1, b"abc"), frames.FRAME_SIZE_ERROR),
    "WINDOW_UPDATE on an idle stream": (frames.window_update(5, 1), frames.PROTOCOL_ERROR),
    "WINDOW_UPDATE of a wrong size": (frame(frames.WINDOW_UPDATE, 0, 0, b"abc"), frames.FRAME_SIZE_ERROR),
    "WINDOW_UPDATE of zero": (frames.window_update(0, 0), frames.PROTOCOL_ERROR),
    "WINDOW_UPDATE beyond the largest window": (
        frames.window_update(0, frames.WINDOW_LARGEST),
        frames.FLOW_CONTROL_ERROR,
    ),
    "HEADERS on stream 0": (frame(frames.HEADERS, 4, 0, b"\x88"), frames.PROTOCOL_ERROR),
    "HEADERS on an even stream": (frame(frames.HEADERS, 4, 4, b"\x88"), frames.PROTOCOL_ERROR),
    "HEADERS with broken compression": (frame(frames.HEADERS, 4, 5, b"\xff\xff\xff\xff"), frames.COMPRESSION_ERROR),
    "HEADERS too short for its priority": (frame(frames.HEADERS, 0x24, 5, b"abc"), frames.FRAME_SIZE_ERROR),
    "padding longer than its frame": (frame(frames.HEADERS, 0x0C, 5, b"\x09abc"), frames.PROTOCOL_ERROR),
    "padded frame without a length": (frame(frames.HEADERS, 0x0C, 5, b""), frames.FRAME_SIZE_ERROR),
    "CONTINUATION without HEADERS": (frame(frames.CONTINUATION, 4, 1, b""), frames.PROTOCOL_ERROR),
    "header block that is interrupted": (
        frame(frames.HEADERS, 0, 5, b"\x88") + frame(frames.PING, 0, 0, b"12345678"),
        frames.PROTOCOL_ERROR,
    ),
    "header block continued on another stream": (
        frame(frames.HEADERS, 0, 5, b"\x88") + frame(frames.CONTINUATION, 4, 7, b""),
        frames.PROTOCOL_ERROR,
    ),
    "PUSH_PROMISE from a client": (frame(frames.PUSH_PROMISE, 4, 1, b"\0\0\0\2"), frames.PROTOCOL_ERROR),
    "PING on a stream": (frame(frames.PING, 0, 1, b"12345678"), frames.PROTOCOL_ERROR),
    "PING of a wrong size": (frame(frames.PING, 0, 0, b"1234567"), frames.FRAME_SIZE_ERROR),
    "SETTINGS on a stream": (frame(frames.SETTINGS, 0, 1, b""), frames.PROTOCOL_ERROR),
    "SETTINGS of a wrong size": (frame(frames.SETTINGS, 0, 0, b"12345"), frames.FRAME_SIZE_ERROR),
    "SETTINGS acknowledgement with content": (frame(frames.SETTINGS, 1, 0, b"123456"), frames.FRAME_SIZE_ERROR),
    "initial window too large": (frames.settings({4: 1 << 31}), frames.FLOW_CONTROL_ERROR),
    "maximum frame size too small": (frames.settings({5: 100}), frames.PROTOCOL_ERROR),
    "maximum frame size too large": (frames.settings({5: 1 << 24}), frames.PROTOCOL_ERROR),
    "ENABLE_PUSH neither 0 nor 1": (frames.settings({2: 2}), frames.PROTOCOL_ERROR),
    "GOAWAY on a stream": (frame(frames.GOAWAY, 0, 1, b"12345678"), frames.PROTOCOL_ERROR),
    "GOAWAY too short": (frame(frames.GOAWAY, 0, 0, b"1234"), frames.FRAME_SIZE_ERROR),
    "PRIORITY on stream 0": (frame(frames.PRIORITY, 0, 0, b"12345"), frames.PROTOCOL_ERROR),
    "frame over the maximum": (frame(frames.DATA, 0, 1, b"x" * 16_385), frames.FRAME_SIZE_ERROR),
    "unknown frame over the maximum": (frame(0x77, 0, 1, b"x" * 16_385), frames.FRAME_SIZE_ERROR),
}


def goaway_code(client: RawClient) -> int | None:
    answer = client.goaway()
    return answer and answer[0]


@pytest.mark.parametrize("name", CONNECTION_ERRORS)
def test_connection_error_ends_in_goaway(client: RawClient, name: str) -> None:
    data, error_code = CONNECTION_ERRORS[name]
    assert [event[0] for event in client.give(client.call(1, b"x"))] == [CALL]
    client.give(data)
    assert goaway_code(client) == error_code
    assert client.server.closed
    assert client.give(client.call(9, b"x")) == []


FLOODS: dict[str, tuple[Callable[[int], bytes], bytes]] = {
    "reset": (
        lambda n: frame(frames.HEADERS, 4, 2 * n + 3, b"\x83") + frames.rst_stream(2 * n + 3, 8),
        b"too many",
    ),
    "settings": (lambda n: frames.settings({}), b"too many SETTINGS frames"),
    "settings acknowledgements": (lambda n: frame(frames.SETTINGS, 1, 0, b""), b"too many SETTINGS frames"),
    "ping": (lambda n: frame(frames.PING, 0, 0, b"12345678"), b"too_many_pings"),
    "ping acknowledgements": (lambda n: frame(frames.PING, 1, 0, b"12345678"), b"too many PING frames"),
    "empty data": (lambda n: frame(frames.DATA, 0, 1, b""), b"too many empty DATA frames"),
    "priority": (lambda n: frame(frames.PRIORITY, 0, 1, b"12345"), b"too many PRIORITY frames"),
    "unknown": (lambda n: frame(0x77, 0, 1, b"12345"), b"too many unknown frames"),
    "window update": (lambda n: frames.window_update(1, 1), b"too many WINDOW_UPDATE frames"),
}


@pytest.mark.parametrize("name", FLOODS)
def test_a_flood_is_answered_with_enhance_your_calm(client: RawClient, name: str) -> None:
    make, text = FLOODS[name]
    client.give(client.headers(1, request_headers(WATCH)))
    for number in range(50_000):
        client.give(make(number))
        if client.server.closed:
            break
    code, reason = client.goaway()
    assert code == frames.ENHANCE_YOUR_CALM
    assert reason.startswith(text)


def test_a_continuation_flood_is_answered_with_enhance_your_calm(client: RawClient) -> None:
    client.give(frame(frames.HEADERS, 0, 1, b""))
    for _ in range(100):
        client.give(frame(frames.CONTINUATION, 0, 1, b"\x00\x01a\x01b"))
    assert goaway_code(client) == frames.ENHANCE_YOUR_CALM


def test_steady_use_of_control_frames_is_not_a_flood(client: RawClient) -> None:
    client.give(client.headers(1, request_headers(WATCH)))
    for second in range(60):
        for _ in range(500):
            client.give(frame(frames.PRIORITY, 0, 1, b"12345"))
        client.server.tick(float(second))
    assert not client.server.closed


def test_header_list_far_over_the_limit_ends_the_connection() -> None:
    client = RawClient(ConnectionLimits(header_list_bytes_max=1_000))
    client.give(client.headers(1, request_headers(PUT, ("a", "x" * 5_000))))
    assert goaway_code(client) == frames.ENHANCE_YOUR_CALM


STREAM_ERRORS: dict[str, tuple[HeaderList, int]] = {
    "no path": (without(request_headers(), ":path"), frames.PROTOCOL_ERROR),
    "no method": (without(request_headers(), ":method"), frames.PROTOCOL_ERROR),
    "no scheme": (without(request_headers(), ":scheme"), frames.PROTOCOL_ERROR),
    "upper case name": ([*request_headers(), ("Token", "x")], frames.PROTOCOL_ERROR),
    "pseudo field after a regular one": ([*request_headers(), (":authority", "x")], frames.PROTOCOL_ERROR),
    "unknown pseudo field": ([(":status", "200"), *request_headers()], frames.PROTOCOL_ERROR),
    "duplicate pseudo field": ([(":path", "/x"), *request_headers()], frames.PROTOCOL_ERROR),
    "connection field": ([*request_headers(), ("connection", "close")], frames.PROTOCOL_ERROR),
    "line end in a value": ([*request_headers(), ("token", "a\nb")], frames.PROTOCOL_ERROR),
    "content-length that is no number": ([*request_headers(), ("content-length", "x")], frames.PROTOCOL_ERROR),
}


@pytest.mark.parametrize("name", STREAM_ERRORS)
def test_malformed_request_resets_its_stream_only(client: RawClient, name: str) -> None:
    headers, error_code = STREAM_ERRORS[name]
    assert client.give(client.headers(1, headers)) == []
    assert client.resets() == [(1, error_code)]
    assert [event[0] for event in client.give(client.call(3, b"x"))] == [CALL]


REFUSALS: dict[str, tuple[HeaderList, dict[str, str]]] = {
    "another word that starts alike": (
        [*without(request_headers(), "content-type"), ("content-type", "application/grpcx")],
        {":status": "415"},
    ),
    "other method": (
        [(":method", "GET"), *without(request_headers(), ":method")],
        {":status": "405", "allow": "POST"},
    ),
    "header list over the limit": ([*request_headers(), ("a", "x" * 70_000)], {":status": "431"}),
    "timeout that is none": (
        [*request_headers(), ("grpc-timeout", "soon")],
        {":status": "200", "grpc-status": "13", "grpc-message": "malformed grpc-timeout"},
    ),
    "binary metadata that is not base64": (
        [*request_headers(), ("x-bin", "!")],
        {":status": "200", "grpc-status": "13", "grpc-message": "malformed binary metadata"},
    ),
}


@pytest.mark.parametrize("name", REFUSALS)
def test_a_request_that_is_no_grpc_call_is_rejected(client: RawClient, name: str) -> None:
    headers, expected = REFUSALS[name]
    block = client.encoder.encode(headers)
    first, rest = block[:16_000], [block[at : at + 16_000] for at in range(16_000, len(block), 16_000)]
    client.give(frame(frames.HEADERS, 0, 1, first))
    for part in rest:
        client.give(frame(frames.CONTINUATION, 0, 1, part))
    assert client.give(frame(frames.CONTINUATION, frames.END_HEADERS, 1, b"")) == []
    answer = client.answer()
    assert {name: answer[name] for name in expected} == expected


def test_metadata_with_surrounding_spaces_are_accepted(client: RawClient) -> None:
    [(kind, _, head, _)] = client.give(client.call(1, b"x", PUT, ("token", " abc.7 ")))
    assert (kind, dict(head.metadata)[b"token"]) == (CALL, b" abc.7 ")


@pytest.mark.parametrize("te", [None, "gzip", "trailers, deflate"])
def test_the_te_header_is_optional(client: RawClient, te: str | None) -> None:
    headers = without(request_headers(WATCH), "te") + ([("te", te)] if te else [])
    assert [event[0] for event in client.give(client.headers(1, headers))] == [OPENED]


@pytest.mark.parametrize("kind", ["application/grpc+proto", "application/grpc;charset=utf-8", "APPLICATION/GRPC"])
def test_content_type_may_have_a_suffix(client: RawClient, kind: str) -> None:
    headers = [*without(request_headers(WATCH), "content-type"), ("content-type", kind)]
    assert [event[0] for event in client.give(client.headers(1, headers))] == [OPENED]


def test_padding_and_priority_are_removed(client: RawClient) -> None:
    block = client.encoder.encode(request_headers())
    payload = b"\x03" + b"\x80\x00\x00\x01\x10" + block + b"\0\0\0"
    client.give(frame(frames.HEADERS, 0x2C, 1, payload))
    ((kind, _, _, body),) = client.give(frame(frames.DATA, 0x9, 1, b"\x02" + message(b"body") + b"\0\0"))
    assert (kind, body) == (CALL, b"body")


def test_request_trailers_end_the_request(client: RawClient) -> None:
    client.give(client.headers(1, request_headers()) + frame(frames.DATA, 0, 1, message(b"body")))
    trailers = client.headers(1, [("x", "y")], frames.END_HEADERS | frames.END_STREAM)
    ((kind, _, _, body),) = client.give(trailers)
    assert (kind, body) == (CALL, b"body")


def test_second_headers_without_end_are_malformed(client: RawClient) -> None:
    client.give(client.headers(1, request_headers(WATCH)))
    assert [event[0] for event in client.give(client.headers(1, [("x", "y")]))] == [CANCELLED]
    assert client.resets() == [(1, frames.PROTOCOL_ERROR)]


def test_data_after_the_end_of_a_request_resets_its_stream(client: RawClient) -> None:
    client.give(client.call(1, b"x"))
    assert [event[0] for event in client.give(frame(frames.DATA, 0, 1, b"more"))] == [CANCELLED]
    assert client.resets() == [(1, frames.STREAM_CLOSED)]


def test_headers_on_a_closed_stream_end_the_connection(client: RawClient) -> None:
    client.give(client.call(1, b"x"))
    client.server.sender.respond(1, b"y")
    client.take()
    client.give(client.headers(1, request_headers()))
    assert goaway_code(client) == frames.STREAM_CLOSED


def test_late_frames_of_a_stream_that_we_ended_are_ignored(client: RawClient) -> None:
    client.give(client.headers(1, request_headers("/no.Such/Method")))
    client.server.sender.finish(1, 12, "unknown service no.Such")
    client.take()
    client.give(frame(frames.DATA, 1, 1, message(b"x")) + frames.window_update(1, 5) + frames.rst_stream(1, 8))
    assert client.take() == []


def test_content_length_that_differs_resets_the_stream(client: RawClient) -> None:
    assert client.give(client.call(1, b"x", PUT, ("content-length", "7"))) == []
    assert client.resets() == [(1, frames.PROTOCOL_ERROR)]
    assert [event[0] for event in client.give(client.call(3, b"xy", PUT, ("content-length", "7")))] == [CALL]


def test_streams_over_the_limit_are_refused() -> None:
    client = RawClient(ConnectionLimits(concurrent_streams_max=2))
    events = client.give(b"".join(client.call(stream_id, b"x") for stream_id in (1, 3, 5)))
    assert [event[1] for event in events] == [1, 3]
    assert client.resets() == [(5, frames.REFUSED_STREAM)]
    client.server.sender.respond(1, b"y")
    client.take()
    assert [event[1] for event in client.give(client.call(7, b"x"))] == [7]


def test_wrong_preface_ends_the_connection_at_once() -> None:
    client = RawClient(greeted=False)
    client.give(b"GET / HTTP/1.1\r\n")
    assert client.server.closed


def test_first_frame_has_to_be_settings() -> None:
    client = RawClient(greeted=False)
    client.give(frames.PREFACE + frame(frames.PING, 0, 0, b"12345678"))
    assert goaway_code(client) == frames.PROTOCOL_ERROR


def test_ping_is_answered_with_its_content(client: RawClient) -> None:
    client.give(frame(frames.PING, 0, 0, b"abcdefgh"))
    assert client.take() == [(frames.PING, frames.ACK, 0, b"abcdefgh")]


@pytest.mark.parametrize(("size", "answered"), [(10, 0), (1000, 3), (POSTPONED_BYTES, 100)])
def test_a_bandwidth_ping_is_answered_when_much_was_sent_or_at_the_next_tick(client, size, answered):
    client.give(frames.window_update(0, 1 << 30))
    acknowledgement = (frames.PING, frames.ACK, 0, BANDWIDTH_PING)
    pings = acknowledged = 0
    for number in range(100):
        client.give(client.call(2 * number + 1, b"x"))
        client.server.sender.respond(2 * number + 1, bytes(size))
        acknowledged += client.take().count(acknowledgement)
        if acknowledged == pings:  # Go's client has one outstanding at most
            pings += 1
            client.give(frame(frames.PING, 0, 0, BANDWIDTH_PING))
            acknowledged += client.take().count(acknowledgement)
    assert answered == acknowledged
    client.server.tick(1.0)
    assert pings == acknowledged + client.take().count(acknowledgement)


def test_pings_after_answers_are_never_too_many(client: RawClient) -> None:
    for number in range(100):
        client.give(client.call(2 * number + 1, b"x"))
        client.server.sender.respond(2 * number + 1, b"y")
        client.take()
        client.give(frame(frames.PING, 0, 0, b"bandwidt"))
    assert not client.server.closed


def test_third_ping_within_the_minimum_time_is_too_many(client: RawClient) -> None:
    client.give(client.headers(1, request_headers(WATCH)))
    for now, closed in ((0.0, False), (6.0, False), (12.0, False), (13.0, False), (14.0, False), (15.0, True)):
        client.now = now
        client.give(frame(frames.PING, 0, 0, b"abcdefgh"))
        assert client.server.closed is closed
    assert client.goaway() == (frames.ENHANCE_YOUR_CALM, b"too_many_pings")


def test_pings_without_streams_are_too_many(client: RawClient) -> None:
    for now in (0.0, 60.0, 120.0, 180.0):
        client.now = now
        client.give(frame(frames.PING, 0, 0, b"abcdefgh"))
    assert client.goaway() == (frames.ENHANCE_YOUR_CALM, b"too_many_pings")


def test_a_silent_peer_is_pinged_and_then_disconnected() -> None:
    client = RawClient(ConnectionLimits(keepalive_interval_s=10.0, keepalive_timeout_s=5.0))
    client.server.tick(9.0)
    assert client.take() == []
    client.server.tick(10.0)
    assert [kind for kind, *_ in client.take()] == [frames.PING]
    client.now = 12.0
    client.give(frame(frames.PING, frames.ACK, 0, b"keepaliv"))
    client.server.tick(15.0)
    assert not client.server.closed
    client.server.tick(22.0)
    client.server.tick(27.0)
    assert client.server.closed


def test_drain_finishes_open_calls_and_rejects_new_ones(client: RawClient) -> None:
    client.give(client.call(1, b"x"))
    client.server.drain()
    first, ping = client.take()
    assert (first[0], frames.uint31(first[3])) == (frames.GOAWAY, frames.STREAM_ID_LARGEST)
    assert [event[1] for event in client.give(client.call(3, b"raced"))] == [3]
    client.give(frame(frames.PING, frames.ACK, 0, ping[3]))
    ((kind, _, _, payload),) = client.take()
    assert (kind, frames.uint31(payload)) == (frames.GOAWAY, 3)
    assert client.give(client.call(5, b"late")) == []
    client.server.sender.respond(1, b"y")
    assert not client.server.is_drained
    client.server.sender.respond(3, b"y")
    client.take()
    assert client.server.is_drained


def test_settings_are_acknowledged_and_unknown_ones_ignored(client: RawClient) -> None:
    client.give(frames.settings({0x99: 7, 3: 1}))
    assert client.take() == [(frames.SETTINGS, frames.ACK, 0, b"")]


def test_unfinished_requests_of_a_connection_are_limited() -> None:
    client = RawClient(ConnectionLimits(partial_bytes_max=40_000))
    for stream_id in (1, 3, 5):
        client.give(client.headers(stream_id, request_headers()))
        client.give(frame(frames.DATA, 0, stream_id, message(b"x" * 20_000)[:16_000]))
    blocks = [(stream_id, payload) for kind, _, stream_id, payload in client.take() if kind == frames.HEADERS]
    assert [stream_id for stream_id, _ in blocks] == [5]
    assert dict(client.decoder.decode(blocks[0][1], raw=True))[b"grpc-status"] == b"8"
    assert client.server.streams.partial_bytes == 2 * (16_000 + STREAM_BYTES)


def test_requests_without_a_body_yet_are_limited() -> None:
    client = RawClient(ConnectionLimits(partial_bytes_max=100 * STREAM_BYTES))
    for stream_id in range(1, 1001, 2):
        client.give(client.headers(stream_id, request_headers()))
    assert client.server.streams.partial_bytes == 100 * STREAM_BYTES
    refused = [kind for kind, *_ in client.take()]
    assert refused.count(frames.HEADERS) == 400
    client.give(frame(frames.DATA, frames.END_STREAM, 1, message(b"x")))
    client.give(client.call(1001, b"x"))
    assert client.server.streams.partial_bytes == 99 * STREAM_BYTES


@pytest.mark.parametrize("content_type", [None, "application/json", "text/plain"])
@pytest.mark.parametrize("method", ["GET", "POST", "BREW"])
def test_the_body_of_a_request_without_grpcs_content_type_is_passed_on(client, content_type, method):
    headers = [(":method", method), *without(without(request_headers(), ":method"), "content-type")]
    if content_type is not None:
        headers.append(("content-type", content_type))
    [(kind, _, head, _)] = client.give(client.headers(1, headers))
    assert (kind, head.is_plain) == (OPENED, True)
    assert (b":method", method.encode()) in head.fields
    pieces = client.give(frame(frames.DATA, 0, 1, b"ab") + frame(frames.DATA, frames.END_STREAM, 1, b""))
    assert [(kind, body) for kind, _, _, body in pieces] == [(MESSAGE, b"ab"), (HALF_CLOSED, b"")]


def test_the_window_of_an_unread_body_stays_closed() -> None:
    client = RawClient(ConnectionLimits(stream_window_bytes=65_535))
    client.give(client.headers(1, without(request_headers(), "content-type")))
    for _ in range(3):
        client.give(frame(frames.DATA, 0, 1, b"x" * 16_384))
    assert client.server.streams.partial_bytes == 3 * 16_384
    client.give(frame(frames.DATA, 0, 1, b"x" * 16_384))
    assert client.resets() == [(1, frames.FLOW_CONTROL_ERROR)]
    assert client.server.streams.partial_bytes == 0
