"""A large answer on its way out. A reader thread may still produce it while the main thread sends its beginning.

A list that exceeds one stretch is *paced*: its size is summed and announced, and the rest is read only as far as the
api worker has room. So nothing waits here for a slow client.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Final

from quorate.wire import errors
from quorate.wire.messages import RESULT, pack_result

PART_BYTES: Final = 256 * 1024  # about; larger answers are sent in parts of this size
STRETCH_BYTES: Final = 8 << 20  # read at once; the next stretch begins when half of this is left to send
ANSWER_BYTES_MAX: Final = 2**31 - 1  # the largest gRPC message


class Flow:
    """The bytes of one answer. One thread adds parts, another one takes them."""

    def __init__(self, parts: Iterable[bytes] = ()) -> None:
        """If `parts` are given, they are the whole answer."""
        self.size = 0  # of everything added
        self.is_complete = False  # nothing will be added
        self.is_unwanted = False  # nobody takes what is added
        self.is_sent_whole = False  # nothing leaves before it is complete
        self.can_be_paced = False  # the receiver knows RESULT_SIZE
        self.total_bytes = 0  # of the whole answer, once it is paced
        self.room_bytes = 0  # a paced answer is read until `size` reaches this
        self.is_compacted = False  # given up for a compaction; the receiver has to learn that
        self._sent_bytes = 0
        self._parts: deque[bytes] = deque()
        self._position = 0  # in the first of them
        for part in parts:
            self.add(part)
            self.is_complete = True

    def add(self, part: bytes) -> None:
        """Add the next bytes. An answer that has become too large is only counted."""
        self.size += len(part)
        if self.size <= ANSWER_BYTES_MAX:
            self._parts.append(part)

    def pace(self, total_bytes: int) -> None:
        """Set the size of the whole answer. An answer that is too large ends here."""
        if total_bytes > ANSWER_BYTES_MAX:
            self.size = total_bytes
            self.is_complete = True
        else:
            self.total_bytes = total_bytes

    @property
    def has_room(self) -> bool:
        """Whether the receiver accepts another piece."""
        return not self.total_bytes or self.size < self.room_bytes

    def give_way(self) -> None:
        """Give up for a compaction, if the end of the answer depends on its client."""
        if self.room_bytes < self.total_bytes and not self.is_complete:
            self.is_compacted = self.is_unwanted = True

    @property
    def is_too_large(self) -> bool:
        return self.size > ANSWER_BYTES_MAX

    @property
    def wants_more(self) -> bool:
        """Whether the next stretch should be read now."""
        return self.has_room and (self.is_sent_whole or self.size - self._sent_bytes <= STRETCH_BYTES // 2)

    @property
    def can_advance(self) -> bool:
        """Whether `pop_part` has enough for a part, or everything was taken."""
        return self.is_complete or (self.size >= PART_BYTES and bool(self._parts))

    @property
    def is_over(self) -> bool:
        """Whether everything was added and taken. The last bytes may be taken before `is_complete` is set."""
        return (self.is_complete or 0 < self.total_bytes == self._sent_bytes) and not self._parts

    def pop_part(self) -> list[bytes]:
        """Remove the bytes of the next part."""
        parts = self._parts
        pieces: list[bytes] = []
        size = 0
        while parts and size < PART_BYTES:
            part = parts[0]
            if len(part) <= 2 * PART_BYTES:
                parts.popleft()
            else:
                start = self._position
                self._position = start + PART_BYTES
                if self._position >= len(part):
                    parts.popleft()
                    self._position = 0
                part = part[start : start + PART_BYTES]
            pieces.append(part)
            size += len(part)
        self._sent_bytes += size
        return pieces

    def result(self) -> list[bytes]:
        """The complete answer as a result, in parts."""
        assert self.is_complete, "it can grow"
        if self.is_too_large:
            text = f"grpc: trying to send message larger than max ({self.size} vs. {ANSWER_BYTES_MAX})"
            return [pack_result(errors.TOO_MANY_REQUESTS.id, text.encode())]
        return [RESULT.pack(0, self.size), *self._parts]
