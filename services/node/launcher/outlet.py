"""A standard stream of the node that never blocks. Output that nobody reads is dropped and counted.

A full log pipe must not stop the services behind it (in etcd #22214 a member's reads hung for this reason). The owner's
loop calls `flush` regularly. Until the pipe has room, a limited number of bytes is buffered here.
"""

from __future__ import annotations

import contextlib
import os
import select
import time
from typing import Final

WAITING_BYTES_MAX: Final = 1024 * 1024
PIECE_BYTES: Final = select.PIPE_BUF  # a write of this size never blocks once `poll` reports room
POLL_S: Final = 0.02


class LogOutlet:
    """One descriptor. Lines are written whole and in order."""

    def __init__(self, number: int, waiting_bytes_max: int = WAITING_BYTES_MAX) -> None:
        self.dropped_lines = 0  # dropped since the last message about it
        self._number = number
        self._waiting_bytes_max = waiting_bytes_max
        self._waiting = bytearray()
        self._poll = select.poll()
        self._poll.register(number, select.POLLOUT)

    @property
    def is_waiting(self) -> bool:
        """Whether some output has not been written yet."""
        return bool(self._waiting)

    def write_lines(self, lines: bytes) -> None:
        """Write whole lines now or later. If the buffer is full, drop and count them."""
        if len(self._waiting) + len(lines) > self._waiting_bytes_max:
            self.dropped_lines += lines.count(b"\n")
            self.flush()
            return
        self._waiting += lines
        self.flush()

    def write(self, text: str) -> None:
        """Write one text; `logging.StreamHandler` calls this."""
        self.write_lines(text.encode(errors="backslashreplace"))

    def flush(self) -> None:
        """Write as much as the pipe accepts."""
        while self._waiting and self._is_writable():
            try:
                written = os.write(self._number, self._waiting[:PIECE_BYTES])
            except OSError:  # the reader has closed the pipe, which must not end the node
                self._waiting.clear()
                return
            del self._waiting[:written]
            if not self._waiting and self.dropped_lines:
                dropped, self.dropped_lines = self.dropped_lines, 0
                self._waiting += (
                    b'{"level":"warn","msg":"nobody read the log; lines were dropped","lines":%d}\n' % dropped
                )

    def drain(self, within_s: float) -> None:
        """Write the rest, but wait no longer than the given time."""
        deadline = time.monotonic() + within_s
        self.flush()
        while self._waiting and time.monotonic() < deadline:
            time.sleep(POLL_S)
            self.flush()

    def _is_writable(self) -> bool:
        with contextlib.suppress(OSError):
            return bool(self._poll.poll(0))
        return True
