"""Decides whether the last batch of a log is incomplete because of a crash, or was damaged after it was written. Pure.

Both cases leave an invalid batch at the end of the log. An interrupted write leaves sectors with their old content:
zeros, or the remains of a recycled file. Decay flips single bits. If flipping one bit makes the whole batch valid, up
to its end mark, the batch was damaged. There is one exception: a sector of zeros that should contain only this one bit
was never written.

Damage to more than one bit of the last batch cannot be distinguished from an interrupted write, and is treated as one.
An idle or closed log ends with an empty batch (`Wal.settle`), so this affects only the last moment before a crash. The
bit is never repaired: over a long payload other damage would sometimes look like a single bit.
"""

from __future__ import annotations

from typing import Final

import google_crc32c

CASTAGNOLI: Final = 0x82F63B78
SEARCHED_BYTES_MAX: Final = 4 << 20  # takes about one second


def flipped_bit(content: bytes, crc: int) -> int | None:
    """The single bit whose flip makes `content` match `crc`; None if there is none.

    Bits are numbered from the first byte on, the lowest bit of a byte first.
    """
    wanted = google_crc32c.value(content) ^ crc
    if wanted == 0 or len(content) > SEARCHED_BYTES_MAX:
        return None
    difference = CASTAGNOLI  # of the last bit; the loop goes to the front bit by bit
    for bit in reversed(range(8 * len(content))):
        if difference == wanted:
            return bit
        difference = difference >> 1 ^ CASTAGNOLI if difference & 1 else difference >> 1
    return None


def is_one_bit(number: int) -> bool:
    """True if exactly one bit is set."""
    return number != 0 and number & number - 1 == 0
