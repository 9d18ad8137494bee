"""One HTTP/2 connection of the load generator: requests are encoded, and finished calls are returned.

A general HTTP/2 library costs more per call than the servers under test, so this module implements only what a gRPC
client needs. Header blocks are encoded once and then sent as table indexes, as Go's and C's clients do. Response header
blocks are decoded once and cached until the dynamic table changes. Windows are extended in few large steps. The module
does no I/O: the caller moves bytes between `receive`, `request` and a socket.
"""

from collections.abc import Callable
from typing import Final

from hpack import Decoder, Encoder

from quorate.proto import frames
from quorate.proto.frames import (
    ACK,
    DATA,
    END_HEADERS,
    END_STREAM,
    FRAME_BYTES_DEFAULT,
    GOAWAY,
    HEADERS,
    PADDED,
    PING,
    PRIORITY_FLAG,
    RST_STREAM,
    SETTINGS,
    WINDOW_DEFAULT,
    WINDOW_LARGEST,
    WINDOW_UPDATE,
    frame,
)

REFILL_AT: Final = 2**30  # bytes received after which a window is extended

_unpack_frame = frames.frame_header.unpack_from


class ProtocolError(Exception):
    """The server closed the connection or sent something that this client does not support."""


def grpc_message(message: bytes) -> bytes:
    """A protobuf message with gRPC's five-byte prefix, uncompressed."""
    return b"\0" + len(message).to_bytes(4) + message


def _header_blocks(path: str, authority: str) -> tuple[bytes, bytes]:
    headers = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", authority),
        ("content-type", "application/grpc"),
        ("user-agent", "quorate-bench"),
        ("te", "trailers"),
    ]
    encoder = Encoder()
    first = encoder.encode(headers)
    return first, encoder.encode(headers)


class Connection:
    """The client side of one connection on which every call uses the same method.

    `receive` returns the ids of the streams that succeeded. Failures are counted in `errors`, and the first one is kept
    in `first_error`. `out` holds protocol bytes (acknowledgements, window updates) to send with the next write.
    """

    __slots__ = (
        "_block",
        "_block_first",
        "_blocks_seen",
        "_decoder",
        "_heads",
        "_message",
        "_received",
        "_rest",
        "_send_window",
        "_stream_received",
        "errors",
        "failed",
        "first_error",
        "next_stream_id",
        "out",
        "sink",
    )

    def __init__(self, path: str, authority: str, sink: Callable[[int, bytes], None] | None = None) -> None:
        self._block_first, self._block = _header_blocks(path, authority)
        self._heads: dict[int, bytes] = {}
        self._decoder = Decoder()
        self._blocks_seen: dict[bytes, tuple[str | None, str]] = {}
        self._rest = b""
        self._received = 0
        self._stream_received: dict[int, int] = {}
        self._send_window = WINDOW_DEFAULT
        self._message = ""
        self.next_stream_id = 1
        self.errors = 0
        self.failed: list[int] = []  # failed streams, for callers that wait for one of them
        self.first_error = ""
        self.sink = sink
        settings = frames.settings({frames.ENABLE_PUSH: 0, frames.INITIAL_WINDOW_SIZE: WINDOW_LARGEST})
        self.out = frames.PREFACE + settings + frames.window_update(0, WINDOW_LARGEST - WINDOW_DEFAULT)

    def can_send(self, size: int) -> bool:
        """Whether the server's connection window has room for a message of `size` bytes."""
        return self._send_window >= size

    def request(self, body: bytes) -> bytes:
        """The frames of one unary call; its stream id is `next_stream_id` as it was before the call."""
        stream_id = self.next_stream_id.to_bytes(4)
        self.next_stream_id += 2
        size = len(body)
        self._send_window -= size
        head = self._heads.get(size)
        if head is None:
            if size > FRAME_BYTES_DEFAULT:
                return self._long_request(stream_id, body)
            return self._first_request(stream_id, body)
        return b"".join((self._heads[-1], stream_id, head, stream_id, body))

    def _first_request(self, stream_id: bytes, body: bytes) -> bytes:
        data_head = frame(DATA, END_STREAM, 0, body)[:5]
        first = -1 not in self._heads
        block = self._block_first if first else self._block
        self._heads[-1] = frame(HEADERS, END_HEADERS, 0, self._block)[:5]
        self._heads[len(body)] = self._block + data_head
        head = frame(HEADERS, END_HEADERS, 0, block)[:5]
        return b"".join((head, stream_id, block, data_head, stream_id, body))

    def _long_request(self, stream_id: bytes, body: bytes) -> bytes:
        number = int.from_bytes(stream_id)
        block = self._block if self._heads else self._block_first
        self._heads.setdefault(-1, frame(HEADERS, END_HEADERS, 0, self._block)[:5])
        parts = [frame(HEADERS, END_HEADERS, number, block)]
        for start in range(0, len(body), FRAME_BYTES_DEFAULT):
            last = start + FRAME_BYTES_DEFAULT >= len(body)
            parts.append(frame(DATA, END_STREAM if last else 0, number, body[start : start + FRAME_BYTES_DEFAULT]))
        return b"".join(parts)

    def open_stream(self) -> tuple[int, bytes]:
        """The frames that open a client-streaming call; follow with `stream_data`."""
        stream_id = self.next_stream_id
        self.next_stream_id += 2
        block = self._block if self._heads else self._block_first
        self._heads.setdefault(-1, frame(HEADERS, END_HEADERS, 0, self._block)[:5])
        return stream_id, frame(HEADERS, END_HEADERS, stream_id, block)

    def stream_data(self, stream_id: int, body: bytes) -> bytes:
        """One message on an open client stream."""
        self._send_window -= len(body)
        return frame(DATA, 0, stream_id, body)

    def take_out(self) -> bytes:
        """Protocol bytes waiting to be sent."""
        out, self.out = self.out, b""
        return out

    def receive(self, data: bytes) -> list[int]:
        """Process received data. Returns the ids of streams that ended with status 0."""
        done: list[int] = []
        if self._rest:
            data = self._rest + data
        position, end = 0, len(data)
        while end - position >= 9:
            length_and_kind, flags, stream_id = _unpack_frame(data, position)
            kind = length_and_kind & 0xFF
            start = position + 9
            following = start + (length_and_kind >> 8)
            if following > end:
                break
            if kind == DATA:
                self._received += following - start
                if self.sink is not None:
                    self.sink(stream_id, data[start:following])
                    self._grant_stream(stream_id, following - start)
            elif kind == HEADERS:
                self._headers(stream_id, flags, data[start:following], done)
            else:
                self._control(kind, flags, stream_id, data[start:following])
            position = following
        self._rest = data[position:] if position < end else b""
        if self._received >= REFILL_AT:
            self.out += frames.window_update(0, self._received)
            self._received = 0
        return done

    def _grant_stream(self, stream_id: int, size: int) -> None:
        total = self._stream_received.get(stream_id, 0) + size
        if total >= REFILL_AT:
            self.out += frames.window_update(stream_id, total)
            total = 0
        self._stream_received[stream_id] = total

    def _headers(self, stream_id: int, flags: int, block: bytes, done: list[int]) -> None:
        known = self._blocks_seen.get(block)
        if known is None:
            known = self._decode(flags, block)
        if not flags & END_STREAM:
            return
        self._stream_received.pop(stream_id, None)
        if known[0] == "0":
            done.append(stream_id)
        else:
            self._fail(stream_id, f"grpc-status {known[0]}: {known[1]}")

    def _decode(self, flags: int, block: bytes) -> tuple[str | None, str]:
        if flags & (PADDED | PRIORITY_FLAG) or not flags & END_HEADERS:
            raise ProtocolError("padded, prioritised or continued header block")
        table = self._decoder.header_table
        before = list(table.dynamic_entries)
        headers = {str(name): str(value) for name, value in self._decoder.decode(block)}
        if list(table.dynamic_entries) != before:
            self._blocks_seen.clear()  # an index now means something else
            return headers.get("grpc-status"), headers.get("grpc-message", "")
        known = headers.get("grpc-status"), headers.get("grpc-message", "")
        self._blocks_seen[block] = known
        return known

    def _fail(self, stream_id: int, reason: str) -> None:
        self.errors += 1
        self.failed.append(stream_id)
        self.first_error = self.first_error or reason

    def _control(self, kind: int, flags: int, stream_id: int, payload: bytes) -> None:
        if kind == WINDOW_UPDATE:
            if stream_id == 0:
                self._send_window += frames.uint32(payload)
        elif kind == SETTINGS and not flags & ACK:
            self.out += frame(SETTINGS, ACK, 0)
        elif kind == PING and not flags & ACK:
            self.out += frame(PING, ACK, 0, payload)
        elif kind == RST_STREAM:
            self._fail(stream_id, f"RST_STREAM {frames.uint32(payload)}")
        elif kind == GOAWAY:
            raise ProtocolError(f"GOAWAY {payload[4:]!r}")
