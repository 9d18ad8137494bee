"""The sending half of a connection: encodes answers, respects flow control windows, and shares the output fairly.

A small answer that fits the windows is three frames, composed with two struct calls and one concatenation. Everything
else is queued on its stream. `output` sends one frame per ready stream in turn, up to a budget. So a client that reads
a huge answer slowly does not delay other streams.
"""

from collections import deque
from struct import Struct
from typing import Final

from quorate.api.http2 import answers
from quorate.api.http2.heads import RequestHead
from quorate.api.http2.limits import ConnectionLimits
from quorate.api.http2.messages import PREFIX_BYTES, prefix
from quorate.api.http2.streams import Http2Stream, Streams
from quorate.proto import frames
from quorate.proto.frames import ConnectionFailure, StreamFailure, frame_header

# HEADERS with a block of two bytes, then the headers of DATA and of the message. Then trailers of one byte.
_quick_head: Final = Struct(">IBI2sIBIBI")
_quick_tail: Final = Struct(">IBIs")
_HEAD_WORD: Final = len(answers.HEAD_TAUGHT) << 8 | frames.HEADERS
_TAIL_WORD: Final = len(answers.TAIL_TAUGHT) << 8 | frames.HEADERS
_BOTH_ENDS: Final = frames.END_STREAM | frames.END_HEADERS

_AHEAD_BYTES_MAX: Final = 65_536  # of small stream messages between two `output` calls; others queue
POSTPONED_BYTES: Final = 32_768  # half of the smallest window: a client that receives less does not widen it


class Sender:
    """The answers of a connection, and the output of all its parts. Knows nothing of requests."""

    def __init__(self, limits: ConnectionLimits, streams: Streams) -> None:
        self.parts: list[bytes | memoryview] = []  # frames to write; the other parts of the connection add theirs
        self.ready: deque[int] = deque()  # streams with data to send, in round-robin order
        self.unblocked: list[int] = []  # streams to be named by `pop_unblocked`
        self.initial_window = frames.WINDOW_DEFAULT  # of new streams
        self.frames_sent = 0  # DATA frames of queued answers; reset at each tick
        self._limits = limits
        self._streams = streams
        self._open = streams.open
        self._window = frames.WINDOW_DEFAULT  # bytes that may still be sent on the connection
        self._window_granted = frames.WINDOW_DEFAULT  # bytes ever allowed; minus _window: bytes ever sent
        self._frame_max = frames.FRAME_BYTES_DEFAULT
        self._quick_max = frames.FRAME_BYTES_DEFAULT  # a larger answer is queued
        self._peer_frame_max = frames.FRAME_BYTES_DEFAULT
        self._is_taught = False  # the peer's table holds both fields of a successful answer
        self._head_block = answers.HEAD_TEACHING
        self._tail_block = answers.TAIL_TEACHING
        self._has_static_blocks = False
        self._table_update = b""  # sent before the next header block
        self._ahead_bytes = 0  # of stream messages composed since the last `output`
        self._answered = False  # headers were sent outside the DATA path since the client's last ping
        self._sent_at_ping = 0  # bytes sent up to the client's last ping
        self._postponed = b""  # see `postpone`
        self._postponed_until = POSTPONED_BYTES  # bytes sent

    # --- called by the host ------------------------------------------------------------------------------

    def respond(self, stream_id: int, message: bytes) -> None:
        """Answer a call with one message and status OK. Does nothing if the stream has ended."""
        stream = self._open.get(stream_id)
        if stream is None:
            return
        length = len(message) + PREFIX_BYTES
        if length <= self._quick_max and length <= self._window and type(stream) is RequestHead and self._is_taught:
            del self._open[stream_id]
            self._window -= length
            head = _quick_head.pack(
                _HEAD_WORD, 4, stream_id, b"\x88\xbf", length << 8, 0, stream_id, 0, length - PREFIX_BYTES
            )
            self.parts.append(head + message + _quick_tail.pack(_TAIL_WORD, _BOTH_ENDS, stream_id, b"\xbe"))
            return
        self.send(stream_id, message)
        self.finish(stream_id)

    def send(self, stream_id: int, message: bytes) -> bool:
        """Queue one response message. False: the stream is blocked until `pop_unblocked` names it."""
        pieces = [memoryview(prefix.pack(0, len(message)) + message[:64])]
        if len(message) > 64:
            pieces.append(memoryview(message)[64:])
        return self._queue(stream_id, pieces, len(message) + PREFIX_BYTES)

    def send_framed(self, stream_id: int, messages: bytes | memoryview) -> bool:
        """Like `send`, for complete messages that already have their prefixes."""
        stream = self._open.get(stream_id)
        size = len(messages)
        if (
            type(stream) is Http2Stream
            and stream.response_started
            and not stream.queued_bytes
            and not self.ready
            and 0 < size <= self._frame_max
            and size <= stream.send_window
            and size <= self._window
            and self._ahead_bytes + size <= _AHEAD_BYTES_MAX
            and stream.ending is None
        ):
            self._ahead_bytes += size
            self.frames_sent += 1
            self._window -= size
            stream.send_window -= size
            self.parts.append(frame_header.pack(size << 8 | frames.DATA, 0, stream_id) + messages)
            return True
        return self._queue(stream_id, [memoryview(messages)], len(messages))

    def start_response(self, stream_id: int) -> None:
        """Send the response headers before the first message."""
        stream = self._stream(stream_id)
        if stream is not None:
            self._start_response(stream_id, stream)

    def start_plain(self, stream_id: int, block: bytes, *, ends: bool) -> None:
        """Answer a plain request with this header block. Unless `ends` is true, the body follows with `send_framed`."""
        stream = self._stream(stream_id)
        if stream is None:
            return
        if ends:
            self.finish_at_once(stream_id, block, stream.remote_closed)
            return
        stream.response_started = True
        self._headers(stream_id, frames.END_HEADERS, block)

    def finish_plain(self, stream_id: int) -> None:
        """End the body of an answer, after everything queued for it."""
        stream = self._stream(stream_id)
        if stream is not None:
            stream.ending = (answers.OK, "")
            if not stream.queued_bytes:
                self._send_ending(stream_id, stream)

    def finish(self, stream_id: int, code: int = answers.OK, message: str = "") -> None:
        """End a call with a gRPC status, after everything queued for it."""
        stream = self._open.get(stream_id)
        if stream is None:
            return
        if isinstance(stream, Http2Stream):
            if stream.response_started:
                stream.ending = (code, message)
                if not stream.queued_bytes:
                    self._send_ending(stream_id, stream)
                return
            self.finish_at_once(stream_id, answers.trailers_only(code, message), stream.remote_closed)
        else:
            self.finish_at_once(stream_id, answers.trailers_only(code, message), is_remote_closed=True)

    def reset(self, stream_id: int, error_code: int) -> None:
        """Abort a stream with RST_STREAM."""
        self._streams.forget(stream_id)
        self._streams.remember_reset(stream_id)
        self.parts.append(frames.rst_stream(stream_id, error_code))

    def output(self, budget_bytes: int = 262_144) -> bytes:
        """Return the bytes to write now: all composed answers, and about `budget_bytes` of the queued ones."""
        if self.ready:
            self._pump(budget_bytes)
        if self._postponed and self._sent_bytes >= self._postponed_until:
            self.send_postponed()
        parts = self.parts
        out = b"".join(parts)
        parts.clear()
        self._ahead_bytes = 0
        return out

    @property
    def has_output(self) -> bool:
        """Whether `output` would return anything."""
        return bool(self.parts) or (bool(self.ready) and self._window > 0)

    def pop_unblocked(self) -> list[int]:
        """Return the streams that were blocked and may send again, each named once."""
        unblocked, self.unblocked = self.unblocked, []
        return unblocked

    # --- frames of the peer ------------------------------------------------------------------------------

    def widen(self, stream_id: int, increment: int) -> None:
        """Handle WINDOW_UPDATE: the peer accepts `increment` more bytes."""
        if stream_id == 0:
            if increment == 0:
                raise ConnectionFailure(frames.PROTOCOL_ERROR, "WINDOW_UPDATE of zero")
            self._window += increment
            self._window_granted += increment
            if self._window > frames.WINDOW_LARGEST:
                raise ConnectionFailure(frames.FLOW_CONTROL_ERROR, "connection window too large")
            return
        if increment == 0:
            raise StreamFailure(stream_id, frames.PROTOCOL_ERROR)
        stream = self._stream(stream_id)
        if stream is None:
            return
        stream.send_window += increment
        if stream.send_window > frames.WINDOW_LARGEST:
            raise StreamFailure(stream_id, frames.FLOW_CONTROL_ERROR)
        self._schedule(stream_id, stream)

    def set_initial_window(self, size: int) -> None:
        """Handle the peer's INITIAL_WINDOW_SIZE, which also changes the windows of open streams."""
        if size > frames.WINDOW_LARGEST:
            raise ConnectionFailure(frames.FLOW_CONTROL_ERROR, "initial window too large")
        change, self.initial_window = size - self.initial_window, size
        self._quick_max = min(self._frame_max, size)
        for stream_id, stream in self._open.items():
            if isinstance(stream, Http2Stream):
                stream.send_window += change
                if stream.send_window > frames.WINDOW_LARGEST:
                    raise ConnectionFailure(frames.FLOW_CONTROL_ERROR, "stream window too large")
                self._schedule(stream_id, stream)

    def set_frame_max(self, size: int) -> None:
        """Handle the peer's MAX_FRAME_SIZE."""
        if not frames.FRAME_BYTES_DEFAULT <= size <= frames.FRAME_BYTES_LARGEST:
            raise ConnectionFailure(frames.PROTOCOL_ERROR, "maximum frame size out of range")
        self._peer_frame_max = size
        self._frame_max = min(size, self._limits.frame_bytes_max)
        self._quick_max = min(self._frame_max, self.initial_window)

    def set_table_size(self, size: int) -> None:
        """Handle a smaller header table of the peer: its answers use no dynamic table from here on (RFC 7541, 4.2)."""
        if size < frames.HEADER_TABLE_DEFAULT and not self._has_static_blocks:
            self._has_static_blocks = True
            self._is_taught = False
            self._head_block = answers.HEAD_PLAIN
            self._tail_block = answers.TAIL_PLAIN
            self._table_update = answers.TABLE_SIZE_ZERO

    def answered_since_ping(self) -> bool:
        """Whether anything was sent since the client's previous ping. Called at each ping."""
        sent = self._sent_bytes
        answered = self._answered or sent != self._sent_at_ping
        self._answered, self._sent_at_ping = False, sent
        return answered

    def postpone(self, acknowledgement: bytes) -> None:
        """Acknowledge a ping that measures the bandwidth, but only once for each POSTPONED_BYTES or tick.

        Go's client sends such a ping after every answer, unless one is outstanding. With small answers that doubles
        the packets and the wake-ups of both sides, and the result is never used.
        """
        self.send_postponed()
        self._postponed = acknowledgement
        if self._sent_bytes >= self._postponed_until:
            self.send_postponed()

    def send_postponed(self) -> None:
        """Send the postponed acknowledgement, if there is one."""
        if self._postponed:
            self.parts.append(self._postponed)
            self._postponed = b""
            self._postponed_until = self._sent_bytes + POSTPONED_BYTES

    @property
    def _sent_bytes(self) -> int:
        return self._window_granted - self._window

    # --- composing ---------------------------------------------------------------------------------------

    def _stream(self, stream_id: int) -> Http2Stream | None:
        """Return the state of a stream. A call that had only a head gets a Stream here."""
        stream = self._open.get(stream_id)
        if isinstance(stream, RequestHead):
            stream = Http2Stream(stream, self.initial_window, self._limits.stream_window_bytes)
            stream.remote_closed = stream.is_reported = True
            self._open[stream_id] = stream
        return stream

    def _queue(self, stream_id: int, pieces: list[memoryview], size: int) -> bool:
        stream = self._stream(stream_id)
        if stream is None or stream.ending is not None or not size:
            return True
        self._start_response(stream_id, stream)
        stream.queue.extend(pieces)
        stream.queued_bytes += size
        self._streams.queued_bytes += size
        self._schedule(stream_id, stream)
        if stream.queued_bytes > self._limits.send_high_bytes:
            stream.is_blocked = True
        return not stream.is_blocked

    def _schedule(self, stream_id: int, stream: Http2Stream) -> None:
        if stream.queued_bytes and stream.send_window > 0 and not stream.is_scheduled:
            stream.is_scheduled = True
            self.ready.append(stream_id)

    def _start_response(self, stream_id: int, stream: Http2Stream) -> None:
        if stream.response_started:
            return
        stream.response_started = True
        self._headers(stream_id, frames.END_HEADERS, self._head_block)
        if self._head_block is answers.HEAD_TEACHING:
            self._head_block = answers.HEAD_TAUGHT_ALONE

    def _send_ending(self, stream_id: int, stream: Http2Stream) -> None:
        assert stream.ending is not None
        if stream.head.is_plain:
            self._streams.forget(stream_id)
            self.parts.append(frames.frame(frames.DATA, frames.END_STREAM, stream_id, b""))
            if not stream.remote_closed:
                self._stop(stream_id)
            return
        code, message = stream.ending
        if code or message:
            block = answers.trailers(code, message)
        else:
            block = self._tail_block
            if block is answers.TAIL_TEACHING:
                self._tail_block = answers.TAIL_TAUGHT
                self._head_block = answers.HEAD_TAUGHT
                self._is_taught = True
        self.finish_at_once(stream_id, block, stream.remote_closed)

    def finish_at_once(self, stream_id: int, block: bytes, is_remote_closed: bool) -> None:
        """End the response with `block`. If the client is still sending, stop it (RFC 9113, 8.1)."""
        self._streams.forget(stream_id)
        self._answered = True
        self._headers(stream_id, _BOTH_ENDS, block)
        if not is_remote_closed:
            self._stop(stream_id)

    def _stop(self, stream_id: int) -> None:
        """Tell the client not to send the rest of its request."""
        self._streams.remember_reset(stream_id)
        self.parts.append(frames.rst_stream(stream_id, frames.NO_ERROR))

    def _headers(self, stream_id: int, flags: int, block: bytes) -> None:
        """Send HEADERS, and CONTINUATION if the block exceeds the peer's frame size."""
        if self._table_update:
            block, self._table_update = self._table_update + block, b""
        size = self._peer_frame_max
        if len(block) <= size:
            self.parts.append(frames.frame(frames.HEADERS, flags, stream_id, block))
            return
        self.parts.append(frames.frame(frames.HEADERS, flags & ~frames.END_HEADERS, stream_id, block[:size]))
        for at in range(size, len(block), size):
            last = frames.END_HEADERS if at + size >= len(block) else 0
            self.parts.append(frames.frame(frames.CONTINUATION, last, stream_id, block[at : at + size]))

    def _pump(self, budget: int) -> None:
        """Send one frame per ready stream in turn, until the budget or the connection's window is used up."""
        ready = self.ready
        while ready and budget > 0 and self._window > 0:
            stream_id = ready.popleft()
            stream = self._open.get(stream_id)
            if not isinstance(stream, Http2Stream):
                continue
            size = min(stream.queued_bytes, stream.send_window, self._window, self._frame_max)
            if size <= 0:
                stream.is_scheduled = False
                continue
            budget -= size
            self._send_data(stream_id, stream, size)
            if stream.is_blocked and stream.queued_bytes < self._limits.send_low_bytes:
                stream.is_blocked = False
                self.unblocked.append(stream_id)
            if stream.queued_bytes:
                ready.append(stream_id)
                continue
            stream.is_scheduled = False
            if stream.ending is not None:
                self._send_ending(stream_id, stream)

    def _send_data(self, stream_id: int, stream: Http2Stream, size: int) -> None:
        """Send one DATA frame of `size` bytes from the stream's queue."""
        parts, queue = self.parts, stream.queue
        parts.append(frame_header.pack(size << 8 | frames.DATA, 0, stream_id))
        self.frames_sent += 1
        self._window -= size
        self._streams.queued_bytes -= size
        stream.send_window -= size
        stream.queued_bytes -= size
        while size:
            piece = queue.popleft()
            if len(piece) > size:
                queue.appendleft(piece[size:])
                piece = piece[:size]
            parts.append(piece)
            size -= len(piece)
