"""The key index: the newest record of every key, and the keys in order with exact counts.

It answers every request about the current keys without the database. A key is *live* while its newest record is a put.
It is *dead* while its newest record is a tombstone that compaction has not deleted yet.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from sortedcontainers import SortedList

from quorate.wire.ranges import OPEN_END


class KeyIndex:
    """Newest records by key. A key without a record is not in `newest`, so no value is 0."""

    __slots__ = ("dead", "live", "newest")

    def __init__(self, newest: dict[bytes, int]) -> None:
        self.newest = newest
        self.live: SortedList[bytes] = SortedList(newest)
        gone = [key for key, record in newest.items() if record & 1]
        self.dead: SortedList[bytes] = SortedList(gone)
        for key in gone:
            self.live.remove(key)

    def span(self, key: bytes, range_end: bytes) -> tuple[int, int]:
        """Positions in `live` of the interval's first key and of the key after its last."""
        live = self.live
        first = live.bisect_left(key)
        last = len(live) if range_end == OPEN_END else live.bisect_left(range_end)
        return first, max(first, last)

    def dead_span(self, key: bytes, range_end: bytes) -> int:
        """Number of dead keys in the interval."""
        dead = self.dead
        last = len(dead) if range_end == OPEN_END else dead.bisect_left(range_end)
        return max(0, int(last) - int(dead.bisect_left(key)))

    def live_keys(self, key: bytes, range_end: bytes, behind: bytes | None = None) -> Iterator[bytes]:
        """Live keys of the interval in order. If `behind` is given, only those after it."""
        return _between(self.live, key, range_end, behind)

    def live_slice(self, key: bytes, range_end: bytes, behind: bytes | None, count: int) -> list[bytes]:
        """The first `count` of `live_keys`, copied at once."""
        first, last = self.span(key if behind is None else behind + b"\0", range_end)
        keys: list[bytes] = self.live[first : min(last, first + count)]
        return keys

    def dead_keys(self, key: bytes, range_end: bytes, behind: bytes | None = None) -> Iterator[bytes]:
        """Dead keys of the interval in order. If `behind` is given, only those after it."""
        return _between(self.dead, key, range_end, behind)

    def forget(self, keys: Iterable[bytes]) -> None:
        """Remove dead keys whose tombstones compaction has deleted."""
        for key in keys:
            del self.newest[key]
            self.dead.remove(key)


def _between(keys: Any, key: bytes, range_end: bytes, behind: bytes | None) -> Iterator[bytes]:
    low, inclusive = (key, True) if behind is None else (behind, False)
    chosen: Iterator[bytes]
    if range_end == OPEN_END:
        chosen = keys.irange(low, None, (inclusive, True))
    elif range_end <= low:
        chosen = iter(())
    else:
        chosen = keys.irange(low, range_end, (inclusive, False))
    return chosen
