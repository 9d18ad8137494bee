"""One gRPC message that is written while it still arrives from storage.

An error in the middle of a message resets the stream. Trailers would wait behind the bytes that a stalled client does
not read, and Go's client reports them as "unexpected EOF". REFUSED_STREAM tells a client that it may repeat the call,
which holds for every read.
"""

from __future__ import annotations

import asyncio
import fcntl
import sys
import termios
from collections.abc import Callable
from contextlib import suppress

from quorate.api.calls.downloads import Download
from quorate.api.http2.connection import Http2Connection
from quorate.api.http2.messages import prefix
from quorate.proto.frames import REFUSED_STREAM
from quorate.wire.errors import EtcdError


class LongAnswer:
    """The sink of a download on one stream. `release` frees the call's fair share, and is called once.

    `clogged` returns the transport while its buffer is full. Nothing is written then, so only the client empties it.
    """

    def __init__(
        self,
        download: Download,
        engine: Http2Connection,
        stream_id: int,
        flush: Callable[[], None],
        clogged: Callable[[], asyncio.Transport | None],
        release: Callable[[], None] | None,
        ended: Callable[[EtcdError | None], None],
    ) -> None:
        self.download = download
        self._engine = engine
        self._stream_id = stream_id
        self._flush = flush
        self._clogged = clogged
        self._release = release
        self._ended = ended
        engine.sender.send_framed(stream_id, prefix.pack(0, download.size_bytes))
        download.attach(self)

    def write(self, part: memoryview) -> bool:
        self._flush()
        return self._engine.sender.send_framed(self._stream_id, part)

    @property
    def queued_bytes(self) -> int:
        streams = self._engine.streams
        transport = self._clogged() if streams.has_window(self._stream_id) else None  # else it reads other streams
        return streams.queued_bytes_of(self._stream_id) + (_unread_bytes(transport) if transport else 0)

    def release(self) -> None:
        """Free the share now. A client that reads slowly must not keep other calls waiting."""
        release, self._release = self._release, None
        if release is not None:
            release()

    def end(self, error: EtcdError | None) -> None:
        if not error:
            self._engine.sender.finish(self._stream_id)
        elif self._stream_id in self._engine.streams.open:
            self._engine.sender.reset(self._stream_id, REFUSED_STREAM)
        self.release()
        self._ended(error)
        self._flush()


def _unread_bytes(transport: asyncio.Transport) -> int:
    """The bytes in the transport and in its socket. The socket alone holds megabytes: minutes of a slow client."""
    unread_bytes = transport.get_write_buffer_size()
    if (socket := transport.get_extra_info("socket")) is not None:
        with suppress(OSError, ValueError):  # it is closed
            unread_bytes += int.from_bytes(fcntl.ioctl(socket.fileno(), termios.TIOCOUTQ, bytes(4)), sys.byteorder)
    return unread_bytes
