"""The client side of one HTTP/2 connection: bytes in, events out. Pure.

It implements the part of RFC 9113 that a gRPC client needs: no pushes, no priorities. Outgoing header blocks use no
dynamic table (RFC 7541), so that a block can be built once for each method and reused.

A stream's window is extended as its data is consumed, so that a slow reader slows its server. The connection's window
is always open, so that one slow stream cannot block the others.
"""

import struct
from collections import deque
from typing import Final, NamedTuple

from hpack import Decoder, HPACKError

from quorate.proto import frames
from quorate.proto.frames import (
    ACK,
    END_HEADERS,
    END_STREAM,
    FRAME_BYTES_DEFAULT,
    FRAME_HEADER_BYTES,
    WINDOW_DEFAULT,
    WINDOW_LARGEST,
    frame,
    frame_header,
)

STREAM_WINDOW: Final = 4 << 20  # of one stream in flight: 4 ms at 1 GB/s
HEADER_BYTES_MAX: Final = 64 << 10
STREAM_ID_LAST: Final = frames.STREAM_ID_LARGEST - 2
NO_TABLE: Final = b"\x20"  # sets the size of the dynamic table to 0: RFC 7541, section 6.3
INDEXED: Final = 0x80  # marks a field that is only an index, and leaves the table as it is: RFC 7541, section 6.1
DECODED_MAX: Final = 16


class ProtocolError(Exception):
    """The peer violated HTTP/2 or uses another protocol; the connection is unusable."""


class Headers(NamedTuple):
    """Headers or trailers of an answer; `ends` if nothing follows on the stream. `fields` must not be changed."""

    stream_id: int
    fields: dict[str, str]
    ends: bool


class Data(NamedTuple):
    """Some bytes of an answer. Pass their number to `Http2Session.consumed` after use."""

    stream_id: int
    payload: bytes
    size: int  # with padding, which counts for the window
    ends: bool


class Reset(NamedTuple):
    """The server ended a stream with an error code of RFC 9113, section 7."""

    stream_id: int
    code: int


class GoAway(NamedTuple):
    """The server accepts no more streams, and has not processed those above `last_stream_id`."""

    last_stream_id: int
    code: int
    text: str


class SettingsReceived:
    """The server has sent its settings, so it speaks HTTP/2 and is responsive."""


class Pong:
    """The answer to a ping."""


Event = Headers | Data | Reset | GoAway | SettingsReceived | Pong


def header_block(fields: tuple[tuple[str, str], ...]) -> bytes:
    """Encode headers as literals that enter no dynamic table; blocks may be concatenated."""
    parts: list[bytes] = []
    for name, value in fields:
        octets, text = name.encode("ascii"), value.encode(errors="surrogateescape")
        parts += (b"\x10", frames.integer(len(octets), 7, 0), octets, frames.integer(len(text), 7, 0), text)
    return b"".join(parts)


class _Stream:
    """A stream's unsent bytes and its flow control windows in both directions."""

    __slots__ = ("consumed", "ends", "unsent", "window")

    def __init__(self, window: int) -> None:
        self.window = window  # may be negative after a change of settings
        self.unsent: deque[bytes] = deque()
        self.ends = False
        self.consumed = 0


class Http2Session:
    """One connection. After every other call, `output` returns the bytes to send."""

    def __init__(self) -> None:
        self.streams_max = WINDOW_LARGEST
        self.is_exhausted = False  # no more streams can be opened
        self._decoder = Decoder(max_header_list_size=HEADER_BYTES_MAX)
        self._decoded: dict[bytes, dict[str, str]] = {}  # blocks of indexes alone, since the table last changed
        self._next_id = 1
        self._streams: dict[int, _Stream] = {}
        self._window = WINDOW_DEFAULT
        self._stream_window = WINDOW_DEFAULT
        self._frame_max = FRAME_BYTES_DEFAULT
        self._consumed = 0
        self._rest = b""
        self._table_update = b""  # owed to a server that has changed the size of its table: RFC 7541, section 4.2
        self._block: tuple[int, int, bytearray] | None = None  # an incomplete header block: stream, flags, bytes
        self._out = [
            frames.PREFACE,
            frames.settings({frames.ENABLE_PUSH: 0, frames.INITIAL_WINDOW_SIZE: STREAM_WINDOW}),
            frames.window_update(0, WINDOW_LARGEST - WINDOW_DEFAULT),
        ]

    def open(self, block: bytes) -> int:
        """Start a stream with a header block. Returns its id."""
        stream_id = self._next_id
        self._next_id += 2
        self.is_exhausted = self._next_id > STREAM_ID_LAST
        self._streams[stream_id] = _Stream(self._stream_window)
        block, self._table_update = self._table_update + block, b""
        first, rest = block[:FRAME_BYTES_DEFAULT], block[FRAME_BYTES_DEFAULT:]
        self._out.append(frame(frames.HEADERS, 0 if rest else END_HEADERS, stream_id, first))
        while rest:
            part, rest = rest[:FRAME_BYTES_DEFAULT], rest[FRAME_BYTES_DEFAULT:]
            self._out.append(frame(frames.CONTINUATION, 0 if rest else END_HEADERS, stream_id, part))
        return stream_id

    def send(self, stream_id: int, payload: bytes, ends: bool) -> None:
        """Send bytes on a stream as soon as the window permits. Does nothing if the stream is closed."""
        if (stream := self._streams.get(stream_id)) is not None:
            stream.unsent.append(payload)
            stream.ends = ends
            self._flush(stream_id, stream)

    def has_unsent(self, stream_id: int) -> bool:
        """Whether bytes of a stream wait for a window."""
        return stream_id in self._streams and bool(self._streams[stream_id].unsent)

    def close(self, stream_id: int, reset: bool) -> None:
        """Remove a stream; with `reset` the server is told to cancel it."""
        if self._streams.pop(stream_id, None) is not None and reset:
            self._out.append(frames.rst_stream(stream_id, frames.CANCEL))

    def ping(self) -> None:
        """Send a ping; the answer is a Pong."""
        self._out.append(frame(frames.PING, 0, 0, b"quorate?"))

    def consumed(self, stream_id: int, size: int) -> None:
        """Extend a stream's window by this many bytes."""
        if (stream := self._streams.get(stream_id)) is not None:
            stream.consumed += size
            if stream.consumed >= STREAM_WINDOW // 2:
                self._out.append(frames.window_update(stream_id, stream.consumed))
                stream.consumed = 0

    def leftover(self) -> str:
        """The protocol of the last bytes of a lost connection, if it was not HTTP/2."""
        return _foreign(self._rest) if self._rest.startswith((b"HTTP/1", b"\x15\x03")) else ""

    def output(self) -> bytes:
        """Remove and return the bytes to send."""
        out = b"".join(self._out)
        self._out.clear()
        return out

    def receive(self, data: bytes) -> list[Event]:
        """Decode bytes from the server; ProtocolError if they are not valid HTTP/2."""
        events: list[Event] = []
        if self._rest:
            data = self._rest + data
        position, end = 0, len(data)
        while end - position >= FRAME_HEADER_BYTES:
            length_and_kind, flags, stream_id = frame_header.unpack_from(data, position)
            start = position + FRAME_HEADER_BYTES
            following = start + (length_and_kind >> 8)
            if following - start > FRAME_BYTES_DEFAULT:
                raise ProtocolError(_foreign(data[position : position + 80]))
            if following > end:
                break
            try:
                self._handle(
                    length_and_kind & 0xFF, flags, stream_id & frames.STREAM_ID_LARGEST, data[start:following], events
                )
            except (frames.ConnectionFailure, struct.error) as error:
                raise ProtocolError(f"a frame is malformed: {error}") from None
            position = following
        self._rest = data[position:]
        return events

    def _handle(self, kind: int, flags: int, stream_id: int, payload: bytes, events: list[Event]) -> None:
        if (self._block is not None) != (kind == frames.CONTINUATION):
            raise ProtocolError("a header block was interrupted")
        size = len(payload)
        if flags & frames.PADDED and kind in (frames.DATA, frames.HEADERS):
            payload = frames.unpadded(payload)
        match kind:
            case frames.DATA:
                self._consume_connection(size)
                events.append(Data(stream_id, payload, size, bool(flags & END_STREAM)))
            case frames.HEADERS:
                self._block = (stream_id, flags, bytearray(payload[5:] if flags & frames.PRIORITY_FLAG else payload))
                self._finish_block(flags, events)
            case frames.CONTINUATION:
                assert self._block is not None
                if self._block[0] != stream_id or len(self._block[2]) + len(payload) > HEADER_BYTES_MAX:
                    raise ProtocolError("a header block was interrupted or too long")
                self._block[2].extend(payload)
                self._finish_block(flags, events)
            case frames.RST_STREAM:
                events.append(Reset(stream_id, frames.uint32(payload)))
            case frames.SETTINGS if not flags & ACK:
                self._apply_settings(payload)
                events.append(SettingsReceived())
            case frames.PUSH_PROMISE:
                raise ProtocolError("the server pushes, which it was told not to")
            case frames.PING:
                if flags & ACK:
                    events.append(Pong())
                else:
                    self._out.append(frame(frames.PING, ACK, 0, payload))
            case frames.GOAWAY:
                text = payload[8:].decode(errors="replace")
                events.append(GoAway(frames.uint31(payload), frames.uint32(payload[4:]), text))
            case frames.WINDOW_UPDATE:
                self._extend_window(stream_id, frames.uint31(payload))

    def _finish_block(self, flags: int, events: list[Event]) -> None:
        if not flags & END_HEADERS:
            return
        assert self._block is not None
        stream_id, first_flags, block = self._block
        self._block = None
        events.append(Headers(stream_id, self._fields(bytes(block)), bool(first_flags & END_STREAM)))

    def _fields(self, block: bytes) -> dict[str, str]:
        """Decode a block. The usual ones only name table entries, and decoding them would be a third of a call."""
        if (fields := self._decoded.get(block)) is not None:
            return fields
        try:
            fields = {str(name): str(value) for name, value in self._decoder.decode(block)}
        except (HPACKError, UnicodeDecodeError) as error:
            raise ProtocolError(f"a header block cannot be read: {error}") from error
        if len(self._decoded) < DECODED_MAX and all(byte & INDEXED for byte in block):
            self._decoded[block] = fields
        else:
            self._decoded.clear()
        return fields

    def _consume_connection(self, size: int) -> None:
        self._consumed += size
        if self._consumed >= WINDOW_LARGEST // 2:
            self._out.append(frames.window_update(0, self._consumed))
            self._consumed = 0

    def _apply_settings(self, payload: bytes) -> None:
        for name, value in frames.setting_pairs(payload):
            if name == frames.MAX_CONCURRENT_STREAMS:
                self.streams_max = value
            elif name == frames.HEADER_TABLE_SIZE:
                self._table_update = NO_TABLE
            elif name == frames.MAX_FRAME_SIZE:
                self._frame_max = value
            elif name == frames.INITIAL_WINDOW_SIZE:
                change, self._stream_window = value - self._stream_window, value
                for stream in self._streams.values():
                    stream.window += change
        self._out.append(frame(frames.SETTINGS, ACK, 0))
        self._flush_all()

    def _extend_window(self, stream_id: int, size: int) -> None:
        if stream_id == 0:
            self._window += size
            self._flush_all()
        elif (stream := self._streams.get(stream_id)) is not None:
            stream.window += size
            self._flush(stream_id, stream)

    def _flush_all(self) -> None:
        for stream_id, stream in self._streams.items():
            if stream.unsent:
                self._flush(stream_id, stream)

    def _flush(self, stream_id: int, stream: _Stream) -> None:
        while stream.unsent:
            payload = stream.unsent[0]
            size = max(min(len(payload), self._frame_max, self._window, stream.window), 0)
            if not size and payload:
                return
            is_last = size == len(payload) and len(stream.unsent) == 1
            self._out.append(
                frame(frames.DATA, END_STREAM if is_last and stream.ends else 0, stream_id, payload[:size])
            )
            self._window -= size
            stream.window -= size
            if size == len(payload):
                stream.unsent.popleft()
            else:
                stream.unsent[0] = payload[size:]


def _foreign(start: bytes) -> str:
    """Name the protocol of a peer that does not speak HTTP/2."""
    if start.startswith(b"HTTP/1"):
        return f"answers with HTTP/1, not gRPC: {start.splitlines()[0].decode(errors='replace')}"
    if start[:2] == b"\x15\x03":
        return "speaks TLS; write https:// before it"
    return f"does not speak HTTP/2: {start[:20]!r}"
