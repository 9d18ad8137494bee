"""One HTTP/2 connection of a gRPC server, without I/O: bytes in, bytes and events out.

The rule of this file: each read is parsed in one pass. Every frame ends in an event, an answer, or an error of the
stream or the connection, as RFC 9113 specifies. No exception reaches the host. The events do not depend on how the
bytes were split into reads.

The idea: nearly all traffic of a gRPC server has one shape, HEADERS with a known block and one DATA frame with
END_STREAM around one message. `receive` recognises this shape with two struct calls and one dictionary lookup and
reports it as one tuple, without an object for the stream. All other frames go through a method per frame kind. The `h2`
library was measured at about a twentieth of this speed.
"""

from collections.abc import Callable, Container
from struct import Struct
from typing import Final

from quorate.api.http2.events import CALL, CANCELLED, Event
from quorate.api.http2.heads import HeadDecoder, RequestHead
from quorate.api.http2.keepalive import BANDWIDTH_PING, DRAIN_PING, OUR_PING, Keepalive
from quorate.api.http2.limits import ConnectionLimits, Strain
from quorate.api.http2.messages import PREFIX_BYTES
from quorate.api.http2.receiver import Receiver
from quorate.api.http2.sender import Sender
from quorate.api.http2.streams import Http2Stream, Streams
from quorate.proto import frames
from quorate.proto.frames import ConnectionFailure, StreamFailure, frame_header

# The frame header of DATA and the message prefix after it, read together.
_data_and_prefix: Final = Struct(">IBIBI")
_CONTINUATIONS_MAX: Final = 64  # frames of one header block


class Http2Connection:
    """The server's side. `unary` holds the paths whose calls are reported as one event.

    Pass input to `receive`, answer with the methods of `sender`, write the result of `sender.output`, and call `tick`
    about once a second. When `closed` becomes true, write the last output and close the transport.

    `streams` is shared by both halves: `receiver` turns frames into events, and `sender` turns answers into frames.
    """

    def __init__(self, limits: ConnectionLimits, unary: Container[bytes], now: float) -> None:
        self.streams = Streams()
        self.sender = Sender(limits, self.streams)
        self._strain = Strain()
        self.receiver = Receiver(limits, self.streams, self.sender, self._strain)
        self._limits = limits
        self._quick_max = min(frames.FRAME_BYTES_DEFAULT - PREFIX_BYTES, limits.message_bytes_max)
        self._heads = HeadDecoder(limits, unary)
        self._keepalive = Keepalive(limits, now)
        self._now = now
        self._ticked_at = now
        self._rest = b""  # bytes of an incomplete frame
        self._awaits_preface = True
        self._awaits_settings = True
        self._block: tuple[int, int, bytearray] | None = None  # stream, flags and bytes of an unfinished block
        self._block_frames = 0
        self._last_stream_id_at_tick = 0
        self.closed = False
        self.is_draining = False
        self.sender.parts.append(
            frames.settings(
                {
                    frames.MAX_CONCURRENT_STREAMS: limits.concurrent_streams_max,
                    frames.INITIAL_WINDOW_SIZE: limits.stream_window_bytes,
                    frames.MAX_HEADER_LIST_SIZE: limits.header_list_bytes_max,
                }
            )
            + frames.window_update(0, limits.connection_window_bytes - frames.WINDOW_DEFAULT)
        )

    def receive(self, data: bytes, now: float) -> list[Event]:
        """Process input and return its events. `now` is the host's monotonic clock in seconds. Never raises."""
        if self.closed:
            return []
        self._now = self._keepalive.received_at = now
        events: list[Event] = []
        self.receiver.events = events
        if self._rest:
            data = self._rest + data
            self._rest = b""
        try:
            self._scan(data, events)
        except ConnectionFailure as failure:
            self._fail(failure)
        return events

    def _scan(self, data: bytes, events: list[Event]) -> None:
        position, end = 0, len(data)
        if self._awaits_preface:
            position = self._preface(data)
            if self._awaits_preface:
                self._rest = data
                return
        known, streams, receiver = self._heads.known, self.streams.open, self.receiver
        streams_max = self._limits.concurrent_streams_max
        received = 0
        is_between_blocks = not self._awaits_settings and self._block is None
        while end - position >= frames.FRAME_HEADER_BYTES:
            word, flags, stream_id = frame_header.unpack_from(data, position)
            start = position + 9
            stop = start + (word >> 8)
            if word >> 8 > frames.FRAME_BYTES_DEFAULT:
                raise ConnectionFailure(frames.FRAME_SIZE_ERROR, "frame larger than the maximum")
            if stop > end:
                break
            if word & 0xFF == frames.HEADERS and flags == frames.END_HEADERS and is_between_blocks:
                block = data[start:stop]
                head = known.get(block)
                if head is None:
                    head = self._heads.decode(block)
                if head.is_quick and end - stop >= 14:
                    data_word, data_flags, data_stream_id, compressed, length = _data_and_prefix.unpack_from(data, stop)
                    data_stop = stop + 14 + length
                    if (
                        data_word == (length + 5) << 8
                        and data_flags == frames.END_STREAM
                        and data_stream_id == stream_id
                        and not compressed
                        and data_stop <= end
                        and receiver.last_stream_id < stream_id <= receiver.stream_id_ceiling
                        and stream_id & 1
                        and length <= self._quick_max
                        and len(streams) < streams_max
                    ):
                        receiver.last_stream_id = stream_id
                        streams[stream_id] = head
                        received += length + 5
                        events.append((CALL, stream_id, head, data[stop + 14 : data_stop]))
                        position = data_stop
                        continue
                try:
                    receiver.on_head(flags, stream_id & frames.STREAM_ID_LARGEST, head)
                except StreamFailure as failure:
                    self._fail_stream(failure)
            elif (
                word & 0xFF == frames.DATA
                and not flags
                and is_between_blocks
                and receiver.on_whole_message(stream_id, data, start, stop)
            ):
                received += word >> 8
            else:
                self._on_frame(word & 0xFF, flags, stream_id, data[start:stop])
                is_between_blocks = not self._awaits_settings and self._block is None
            position = stop
        if position < end:
            self._rest = data[position:]
        if received:
            receiver.count_received(received)

    def drain(self) -> None:
        """Ask the client to open no more streams. Open streams are served, and `is_drained` is true after the last of
        them.
        """
        if self.is_draining or self.closed:
            return
        self.is_draining = True
        self.sender.parts.append(frames.goaway(frames.STREAM_ID_LARGEST, frames.NO_ERROR, b""))
        self.sender.parts.append(frames.frame(frames.PING, 0, 0, DRAIN_PING))

    def tick(self, now: float) -> None:
        """Advance the timers. Call it about once a second."""
        if self.closed:
            return
        self._strain.relax(now - self._ticked_at)
        self._ticked_at = self._now = now
        self._last_stream_id_at_tick = self.receiver.last_stream_id
        self.sender.frames_sent = 0
        self.sender.send_postponed()
        try:
            if self._keepalive.probe(now):
                self.sender.parts.append(frames.frame(frames.PING, 0, 0, OUR_PING))
        except ConnectionFailure as failure:
            self._fail(failure)

    def lost(self) -> list[Event]:
        """Handle the loss of the transport. Returns CANCELLED for every open call."""
        self.closed = True
        events = [
            (CANCELLED, stream_id, stream.head if isinstance(stream, Http2Stream) else stream, b"")
            for stream_id, stream in self.streams.open.items()
            if isinstance(stream, RequestHead) or stream.is_reported
        ]
        self.streams.open.clear()
        self.sender.ready.clear()
        self.streams.queued_bytes = self.streams.partial_bytes = 0
        return events

    @property
    def has_streams(self) -> bool:
        """Whether any streams are open."""
        return bool(self.streams.open)

    @property
    def is_settled(self) -> bool:
        """Whether, after a call of `output`, nothing remains to be sent, reported or closed."""
        return not (self.sender.ready or self.sender.unblocked or self.closed or self.is_draining)

    @property
    def is_drained(self) -> bool:
        """Whether the client has been told the last stream that is served, and no stream is open."""
        return self.receiver.stream_id_ceiling < frames.STREAM_ID_LARGEST and not self.streams.open

    # --- frames ------------------------------------------------------------------------------------------

    def _preface(self, data: bytes) -> int:
        """Return the length of the preface at the start of `data`, or 0 while it is incomplete."""
        if not frames.PREFACE.startswith(data[: len(frames.PREFACE)]):
            raise ConnectionFailure(frames.PROTOCOL_ERROR, "no HTTP/2 preface")
        if len(data) < len(frames.PREFACE):
            return 0
        self._awaits_preface = False
        return len(frames.PREFACE)

    def _on_frame(self, kind: int, flags: int, stream_id: int, payload: bytes) -> None:
        """Handle any frame outside the fast path."""
        stream_id &= frames.STREAM_ID_LARGEST
        if self._awaits_settings:
            if kind != frames.SETTINGS or flags & frames.ACK:
                raise ConnectionFailure(frames.PROTOCOL_ERROR, "first frame is not SETTINGS")
            self._awaits_settings = False
        if self._block is not None and (kind != frames.CONTINUATION or stream_id != self._block[0]):
            raise ConnectionFailure(frames.PROTOCOL_ERROR, "header block was interrupted")
        try:
            if kind == frames.DATA:
                self.receiver.on_data(flags, stream_id, payload)
            elif (handler := _HANDLERS.get(kind)) is not None:
                handler(self, flags, stream_id, payload)
            else:
                self._strain.charge(1, "unknown")
        except StreamFailure as failure:
            self._fail_stream(failure)

    def _on_headers(self, flags: int, stream_id: int, payload: bytes) -> None:
        if flags & frames.PADDED:
            payload = frames.unpadded(payload)
        if flags & frames.PRIORITY_FLAG:
            if len(payload) < 5:
                raise ConnectionFailure(frames.FRAME_SIZE_ERROR, "HEADERS too short for its priority")
            payload = payload[5:]
        if flags & frames.END_HEADERS:
            self.receiver.on_head(flags, stream_id, self._heads.known.get(payload) or self._heads.decode(payload))
        else:
            self._block = (stream_id, flags, bytearray(payload))
            self._block_frames = 1

    def _on_continuation(self, flags: int, stream_id: int, payload: bytes) -> None:
        if self._block is None:
            raise ConnectionFailure(frames.PROTOCOL_ERROR, "CONTINUATION without HEADERS")
        _, first_flags, block = self._block
        block += payload
        self._block_frames += 1
        if self._block_frames > _CONTINUATIONS_MAX or len(block) > 2 * self._limits.header_list_bytes_max:
            raise ConnectionFailure(frames.ENHANCE_YOUR_CALM, "header block too large")
        if not payload:
            self._strain.charge(10, "empty CONTINUATION")
        if flags & frames.END_HEADERS:
            self._block = None
            self.receiver.on_head(first_flags, stream_id, self._heads.decode(bytes(block)))

    def _on_priority(self, flags: int, stream_id: int, payload: bytes) -> None:
        if not stream_id:
            raise ConnectionFailure(frames.PROTOCOL_ERROR, "PRIORITY on stream 0")
        if len(payload) != 5:
            raise StreamFailure(stream_id, frames.FRAME_SIZE_ERROR)
        self._strain.charge(1, "PRIORITY")

    def _on_rst_stream(self, flags: int, stream_id: int, payload: bytes) -> None:
        self.receiver.require_known(stream_id)
        if len(payload) != 4:
            raise ConnectionFailure(frames.FRAME_SIZE_ERROR, "RST_STREAM of a wrong size")
        self._strain.charge(1, "RST_STREAM")
        self.receiver.cancel(stream_id)

    def _on_settings(self, flags: int, stream_id: int, payload: bytes) -> None:
        if stream_id:
            raise ConnectionFailure(frames.PROTOCOL_ERROR, "SETTINGS on a stream")
        if len(payload) % 6 or (flags & frames.ACK and payload):
            raise ConnectionFailure(frames.FRAME_SIZE_ERROR, "SETTINGS of a wrong size")
        self._strain.charge(10, "SETTINGS")
        if flags & frames.ACK:
            return
        for name, value in frames.setting_pairs(payload):
            if name == frames.INITIAL_WINDOW_SIZE:
                self.sender.set_initial_window(value)
            elif name == frames.MAX_FRAME_SIZE:
                self.sender.set_frame_max(value)
            elif name == frames.HEADER_TABLE_SIZE:
                self.sender.set_table_size(value)
            elif name == frames.ENABLE_PUSH and value > 1:
                raise ConnectionFailure(frames.PROTOCOL_ERROR, "ENABLE_PUSH is neither 0 nor 1")
        self.sender.parts.append(frames.frame(frames.SETTINGS, frames.ACK, 0, b""))

    def _on_push_promise(self, flags: int, stream_id: int, payload: bytes) -> None:
        raise ConnectionFailure(frames.PROTOCOL_ERROR, "PUSH_PROMISE from a client")

    def _on_ping(self, flags: int, stream_id: int, payload: bytes) -> None:
        if stream_id:
            raise ConnectionFailure(frames.PROTOCOL_ERROR, "PING on a stream")
        if len(payload) != 8:
            raise ConnectionFailure(frames.FRAME_SIZE_ERROR, "PING of a wrong size")
        self._strain.charge(1, "PING")
        if flags & frames.ACK:
            if payload == DRAIN_PING and self.is_draining:
                self.receiver.stream_id_ceiling = min(self.receiver.stream_id_ceiling, self.receiver.last_stream_id)
                self.sender.parts.append(frames.goaway(self.receiver.stream_id_ceiling, frames.NO_ERROR, b""))
            return
        acknowledgement = frames.frame(frames.PING, frames.ACK, 0, payload)
        if payload == BANDWIDTH_PING:
            self.sender.postpone(acknowledgement)
        else:
            self.sender.parts.append(acknowledgement)
        answered = self.sender.answered_since_ping()
        self._keepalive.admit_ping(self._now, has_streams=bool(self.streams.open), answered=answered)

    def _on_goaway(self, flags: int, stream_id: int, payload: bytes) -> None:
        """Check and ignore GOAWAY. It refuses pushed streams, and this server pushes none."""
        if stream_id:
            raise ConnectionFailure(frames.PROTOCOL_ERROR, "GOAWAY on a stream")
        if len(payload) < 8:
            raise ConnectionFailure(frames.FRAME_SIZE_ERROR, "GOAWAY too short")
        self._strain.charge(10, "GOAWAY")

    def _on_window_update(self, flags: int, stream_id: int, payload: bytes) -> None:
        if len(payload) != 4:
            raise ConnectionFailure(frames.FRAME_SIZE_ERROR, "WINDOW_UPDATE of a wrong size")
        if stream_id:
            self.receiver.require_known(stream_id)
        calls = (self.receiver.last_stream_id - self._last_stream_id_at_tick) // 2
        self._strain.charge_window_update(calls + self.sender.frames_sent)
        self.sender.widen(stream_id, frames.uint31(payload))

    # --- failures --------------------------------------------------------------------------------------

    def _fail_stream(self, failure: StreamFailure) -> None:
        self._strain.charge(1, "broken")
        self.receiver.cancel(failure.stream_id)
        self.streams.remember_reset(failure.stream_id)
        self.sender.parts.append(frames.rst_stream(failure.stream_id, failure.error_code))

    def _fail(self, failure: ConnectionFailure) -> None:
        """Queue a GOAWAY with the reason. The host then writes it, closes the transport, and gets the open calls from
        `lost`.
        """
        self.closed = True
        self.sender.ready.clear()
        last = min(self.receiver.last_stream_id, self.receiver.stream_id_ceiling)
        self.sender.parts.append(frames.goaway(last, failure.error_code, failure.reason.encode("ascii", "replace")))


_HANDLERS: Final[dict[int, Callable[[Http2Connection, int, int, bytes], None]]] = {
    frames.HEADERS: Http2Connection._on_headers,
    frames.PRIORITY: Http2Connection._on_priority,
    frames.RST_STREAM: Http2Connection._on_rst_stream,
    frames.SETTINGS: Http2Connection._on_settings,
    frames.PUSH_PROMISE: Http2Connection._on_push_promise,
    frames.PING: Http2Connection._on_ping,
    frames.GOAWAY: Http2Connection._on_goaway,
    frames.WINDOW_UPDATE: Http2Connection._on_window_update,
    frames.CONTINUATION: Http2Connection._on_continuation,
}
