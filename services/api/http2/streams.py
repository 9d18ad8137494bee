"""The open streams of a connection. A simple unary call has only a head; others have a Stream."""

from collections import deque
from typing import Final

from quorate.api.http2.heads import RequestHead

_RESET_REMEMBERED_MAX: Final = 1_024
STREAM_BYTES: Final = 2_048  # memory of an unfinished unary request before its first byte: about this object


class Http2Stream:
    """State of one stream whose request or response is in pieces."""

    __slots__ = (
        "ending",
        "head",
        "is_blocked",
        "is_reported",
        "is_scheduled",
        "message",
        "partial_bytes",
        "queue",
        "queued_bytes",
        "receive_window",
        "received",
        "received_bytes",
        "remote_closed",
        "response_started",
        "send_window",
        "unreturned_bytes",
    )

    def __init__(self, head: RequestHead, send_window: int, receive_window: int) -> None:
        self.head = head
        self.is_reported = False  # the host has received an event for the call
        self.remote_closed = False  # the client has sent END_STREAM

        self.received = bytearray()  # of incomplete messages
        self.partial_bytes = 0  # bytes held of unfinished messages, plus STREAM_BYTES; also counted on the connection
        self.received_bytes = 0  # total DATA bytes, for content-length
        self.message: bytes | None = None  # of a unary call, until the client has closed its side
        self.receive_window = receive_window  # bytes that the client may still send
        self.unreturned_bytes = 0  # bytes received but not yet returned with WINDOW_UPDATE

        self.send_window = send_window  # negative after the client lowered its initial window
        self.response_started = False  # response headers were sent
        self.queue: deque[memoryview] = deque()  # response bytes waiting for a window
        self.queued_bytes = 0
        self.ending: tuple[int, str] | None = None  # status to send after the queue
        self.is_scheduled = False  # is in the queue of ready streams
        self.is_blocked = False  # its producer has to wait


class Streams:
    """What both halves of a connection know of its streams."""

    __slots__ = ("open", "partial_bytes", "queued_bytes", "reset_here")

    def __init__(self) -> None:
        self.open: dict[int, RequestHead | Http2Stream] = {}  # a head alone: a complete call without an answer yet
        self.reset_here: dict[int, None] = {}  # streams this server ended first; their frames are ignored
        self.queued_bytes = 0  # response bytes waiting for a window or a turn
        self.partial_bytes = 0  # request bytes waiting for the rest of their message

    def queued_bytes_of(self, stream_id: int) -> int:
        """The response bytes of one stream that wait."""
        stream = self.open.get(stream_id)
        return stream.queued_bytes if isinstance(stream, Http2Stream) else 0

    def has_window(self, stream_id: int) -> bool:
        """Whether the client accepts further bytes on this stream."""
        stream = self.open.get(stream_id)
        return isinstance(stream, Http2Stream) and stream.send_window > 0

    def forget(self, stream_id: int) -> None:
        """Remove a stream that has ended."""
        stream = self.open.pop(stream_id, None)
        if isinstance(stream, Http2Stream):
            self.queued_bytes -= stream.queued_bytes
            self.partial_bytes -= stream.partial_bytes

    def remember_reset(self, stream_id: int) -> None:
        """Ignore the frames of a stream that the client still sends."""
        self.reset_here[stream_id] = None
        if len(self.reset_here) > _RESET_REMEMBERED_MAX:
            del self.reset_here[next(iter(self.reset_here))]
