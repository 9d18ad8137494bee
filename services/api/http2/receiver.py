"""The receiving half of a connection: header blocks and DATA bytes become calls, messages and their ends.

`connection` itself reports requests that arrive complete in two frames, without this module.
"""

from typing import Final

from quorate.api.http2 import answers
from quorate.api.http2.events import CALL, CANCELLED, HALF_CLOSED, MESSAGE, OPENED, Event
from quorate.api.http2.heads import RequestHead
from quorate.api.http2.limits import ConnectionLimits, Strain
from quorate.api.http2.messages import PREFIX_BYTES, MessageRefused, pop_message, prefix
from quorate.api.http2.sender import Sender
from quorate.api.http2.streams import STREAM_BYTES, Http2Stream, Streams
from quorate.proto import frames
from quorate.proto.frames import ConnectionFailure, StreamFailure

_TOO_MANY_UNFINISHED: Final = "too many unfinished requests on this connection"


class Receiver:
    """The requests of a connection. Answers only what it refuses, through `sender`."""

    def __init__(self, limits: ConnectionLimits, streams: Streams, sender: Sender, strain: Strain) -> None:
        self.events: list[Event] = []  # of the current read; the connection replaces the list at each one
        self.last_stream_id = 0
        self.stream_id_ceiling = frames.STREAM_ID_LARGEST  # lowered when draining
        self._limits = limits
        self._streams = streams
        self._open = streams.open
        self._sender = sender
        self._strain = strain
        self._window = limits.connection_window_bytes  # bytes that the client may still send on the connection

    def on_head(self, flags: int, stream_id: int, head: RequestHead) -> None:
        """Handle a complete header block: the trailers of an open request, or a new request."""
        ends = bool(flags & frames.END_STREAM)
        stream = self._open.get(stream_id)
        if stream is not None:
            self._on_trailers(stream_id, stream, head, ends)
            return
        if not stream_id & 1:
            raise ConnectionFailure(frames.PROTOCOL_ERROR, "a client's streams have odd numbers")
        if stream_id <= self.last_stream_id:
            if stream_id in self._streams.reset_here:
                return
            raise ConnectionFailure(frames.STREAM_CLOSED, "HEADERS on a closed stream")
        self.last_stream_id = stream_id
        if stream_id > self.stream_id_ceiling:
            self._streams.remember_reset(stream_id)
        elif len(self._open) >= self._limits.concurrent_streams_max:
            self._strain.charge(1, "HEADERS over the stream limit")
            raise StreamFailure(stream_id, frames.REFUSED_STREAM)
        elif head.malformed:
            self._strain.charge(1, "malformed HEADERS")
            raise StreamFailure(stream_id, frames.PROTOCOL_ERROR)
        elif head.refusal:
            self._sender.finish_at_once(stream_id, head.refusal, is_remote_closed=ends)
        else:
            self._begin(stream_id, head, ends)

    def _begin(self, stream_id: int, head: RequestHead, ends: bool) -> None:
        stream = Http2Stream(head, self._sender.initial_window, self._limits.stream_window_bytes)
        self._open[stream_id] = stream
        if head.is_unary:
            self._streams.partial_bytes += STREAM_BYTES
            stream.partial_bytes = STREAM_BYTES
            if self._streams.partial_bytes > self._limits.partial_bytes_max:
                self._refuse(stream_id, stream, MessageRefused(answers.RESOURCE_EXHAUSTED, _TOO_MANY_UNFINISHED))
                return
        else:
            stream.is_reported = True
            self.events.append((OPENED, stream_id, head, b""))
        if ends:
            self._end_request(stream_id, stream)

    def _on_trailers(self, stream_id: int, stream: RequestHead | Http2Stream, head: RequestHead, ends: bool) -> None:
        if isinstance(stream, RequestHead) or stream.remote_closed:
            raise StreamFailure(stream_id, frames.STREAM_CLOSED)
        if not ends or head.has_pseudo_fields:
            raise StreamFailure(stream_id, frames.PROTOCOL_ERROR)
        self._end_request(stream_id, stream)

    def _end_request(self, stream_id: int, stream: Http2Stream) -> None:
        try:
            self._close_remote(stream_id, stream)
        except MessageRefused as refused:
            self._refuse(stream_id, stream, refused)

    def on_data(self, flags: int, stream_id: int, payload: bytes) -> None:
        """Handle a DATA frame of any form."""
        size = len(payload)
        self.require_known(stream_id)
        self.count_received(size)
        if flags & frames.PADDED:
            payload = frames.unpadded(payload)
        stream = self._open.get(stream_id)
        if stream is None:
            if stream_id in self._streams.reset_here:
                self._strain.charge(size == 0, "empty DATA")
                return
            raise StreamFailure(stream_id, frames.STREAM_CLOSED)
        if isinstance(stream, RequestHead) or stream.remote_closed:
            raise StreamFailure(stream_id, frames.STREAM_CLOSED)
        stream.receive_window -= size
        if stream.receive_window < 0:
            raise StreamFailure(stream_id, frames.FLOW_CONTROL_ERROR)
        if stream.ending is not None:  # answered already; the rest of the request is dropped
            stream.remote_closed = bool(flags & frames.END_STREAM)
            return
        if not payload and not flags & frames.END_STREAM:
            self._strain.charge(1, "empty DATA")
        if stream.head.is_plain:
            self._on_body_data(stream_id, stream, payload)
            if flags & frames.END_STREAM:
                self._close_remote(stream_id, stream)
            else:
                self._return_window(stream_id, stream, size - len(payload))  # the padding
            return
        try:
            self._on_message_data(stream_id, stream, payload)
            if flags & frames.END_STREAM:
                self._close_remote(stream_id, stream)
            else:
                self._return_window(stream_id, stream, size)
        except MessageRefused as refused:
            stream.remote_closed = bool(flags & frames.END_STREAM)
            self._refuse(stream_id, stream, refused)

    def on_whole_message(self, stream_id: int, data: bytes, start: int, stop: int) -> bool:
        """Fast path: report a message that fills a DATA frame, as small messages usually do. False: the frame has
        another form, and nothing was done.
        """
        stream = self._open.get(stream_id)
        size = stop - start
        if type(stream) is not Http2Stream or not PREFIX_BYTES <= size <= stream.receive_window:
            return False
        if stream.received or stream.remote_closed or stream.ending is not None or not stream.head.is_streaming:
            return False
        compressed, length = prefix.unpack_from(data, start)
        if length != size - PREFIX_BYTES or compressed or length > self._limits.message_bytes_max:
            return False
        stream.receive_window -= size
        stream.received_bytes += size
        self.events.append((MESSAGE, stream_id, stream.head, data[start + PREFIX_BYTES : stop]))
        self._return_window(stream_id, stream, size)
        return True

    def _on_body_data(self, stream_id: int, stream: Http2Stream, payload: bytes) -> None:
        """Report a piece of a plain request's body. It counts as held until the host calls `consumed`."""
        stream.received_bytes += len(payload)
        if payload:
            stream.partial_bytes += len(payload)
            self._streams.partial_bytes += len(payload)
            if self._streams.partial_bytes > self._limits.partial_bytes_max:
                raise StreamFailure(stream_id, frames.ENHANCE_YOUR_CALM)
            self.events.append((MESSAGE, stream_id, stream.head, payload))

    def _on_message_data(self, stream_id: int, stream: Http2Stream, payload: bytes) -> None:
        """Report the messages that `payload` completes. The message of a unary call is kept until the request ends."""
        head, buffer = stream.head, stream.received
        stream.received_bytes += len(payload)
        buffer += payload
        while (message := pop_message(buffer, head.encoding, self._limits.message_bytes_max)) is not None:
            if not head.is_unary:
                self.events.append((MESSAGE, stream_id, head, message))
            elif stream.message is None:
                stream.message = message
            else:
                raise MessageRefused(answers.UNIMPLEMENTED, "more than one message for a unary call")
        held = len(buffer) + (STREAM_BYTES if head.is_unary else 0)
        held += 0 if stream.message is None else len(stream.message)
        self._streams.partial_bytes += held - stream.partial_bytes
        stream.partial_bytes = held
        if self._streams.partial_bytes > self._limits.partial_bytes_max:
            raise MessageRefused(answers.RESOURCE_EXHAUSTED, _TOO_MANY_UNFINISHED)

    def _close_remote(self, stream_id: int, stream: Http2Stream) -> None:
        """Handle the end of the client's request."""
        stream.remote_closed = True
        head = stream.head
        if head.content_length not in (-1, stream.received_bytes):
            raise StreamFailure(stream_id, frames.PROTOCOL_ERROR)
        if head.is_plain:
            self.events.append((HALF_CLOSED, stream_id, head, b""))
            return
        if stream.received:
            raise MessageRefused(answers.INTERNAL, "the request ended within a message")
        if not head.is_unary:
            self.events.append((HALF_CLOSED, stream_id, head, b""))
        elif stream.message is None:
            raise MessageRefused(answers.UNIMPLEMENTED, "no message for a unary call")
        else:
            stream.is_reported = True
            self.events.append((CALL, stream_id, head, stream.message))
            self._streams.partial_bytes -= stream.partial_bytes
            stream.partial_bytes = 0
            stream.message = None
            if stream.send_window == self._sender.initial_window:
                self._open[stream_id] = head

    def _refuse(self, stream_id: int, stream: Http2Stream, refused: MessageRefused) -> None:
        """Refuse the rest of a request. The host gets CANCELLED if the call was reported."""
        self._sender.finish(stream_id, refused.code, refused.message)
        if stream.is_reported:
            self.events.append((CANCELLED, stream_id, stream.head, b""))

    def cancel(self, stream_id: int) -> None:
        """End a stream without an answer. The host gets CANCELLED if the call was reported."""
        stream = self._open.get(stream_id)
        if stream is None:
            return
        self._streams.forget(stream_id)
        if isinstance(stream, RequestHead):
            self.events.append((CANCELLED, stream_id, stream, b""))
        elif stream.is_reported:
            self.events.append((CANCELLED, stream_id, stream.head, b""))

    def consumed(self, stream_id: int, size: int) -> None:
        """The host has processed `size` bytes of a plain request's body. The client may send as many more."""
        stream = self._open.get(stream_id)
        if isinstance(stream, Http2Stream):
            stream.partial_bytes -= size
            self._streams.partial_bytes -= size
            if not stream.remote_closed:
                self._return_window(stream_id, stream, size)

    def _return_window(self, stream_id: int, stream: Http2Stream, size: int) -> None:
        """Return `size` bytes to the stream's receive window. WINDOW_UPDATE is sent once for each half of it."""
        stream.unreturned_bytes += size
        if stream.unreturned_bytes > self._limits.stream_window_bytes // 2:
            self._sender.parts.append(frames.window_update(stream_id, stream.unreturned_bytes))
            stream.receive_window += stream.unreturned_bytes
            stream.unreturned_bytes = 0

    def require_known(self, stream_id: int) -> None:
        """Raise ConnectionFailure for a stream that was never opened."""
        if not stream_id & 1 or stream_id > self.last_stream_id:
            raise ConnectionFailure(frames.PROTOCOL_ERROR, "frame on an idle stream")

    def count_received(self, size: int) -> None:
        """Subtract `size` bytes from the connection's receive window. Widen it again when less than half is left."""
        self._window -= size
        if self._window < 0:
            raise ConnectionFailure(frames.FLOW_CONTROL_ERROR, "connection window exceeded")
        whole = self._limits.connection_window_bytes
        if self._window < whole // 2:
            self._sender.parts.append(frames.window_update(0, whole - self._window))
            self._window = whole
