"""Key intervals, and whether a set of them covers another interval: pure, in O(log n) per request.

etcd's rule (auth/range_perm_cache.go): the union of the permissions of a user's roles must cover the WHOLE requested
interval. Adjacent grants merge. So grants are merged once per change, and a request is one bisection.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable

from quorate.wire.ranges import OPEN_END


class IntervalSet:
    """Merged half-open key intervals. An end of None is open."""

    __slots__ = ("_begins", "_ends")

    def __init__(self, ranges: Iterable[tuple[bytes, bytes]]) -> None:
        """`ranges` are (key, range_end) pairs as the API writes them."""
        self._begins: list[bytes] = []
        self._ends: list[bytes | None] = []
        for begin, end in sorted((interval(key, range_end) for key, range_end in ranges), key=lambda pair: pair[0]):
            if end is not None and end <= begin:
                continue
            if self._begins and (self._ends[-1] is None or begin <= self._ends[-1]):
                if self._ends[-1] is not None and (end is None or end > self._ends[-1]):
                    self._ends[-1] = end
            else:
                self._begins.append(begin)
                self._ends.append(end)

    def covers(self, key: bytes, range_end: bytes) -> bool:
        """True if every key of the requested interval is inside. An empty interval counts as its first key."""
        position = bisect_right(self._begins, key) - 1
        if position < 0:
            return False
        end = self._ends[position]
        if end is None:
            return True
        if range_end == OPEN_END:
            return False
        if not range_end or range_end <= key:
            return key < end
        return range_end <= end

    def within(self, begin: bytes, end: bytes | None) -> list[tuple[bytes, bytes | None]]:
        """The parts of a half-open interval that are in the set, in order."""
        parts = []
        for first, last in zip(self._begins, self._ends, strict=True):
            low = max(first, begin)
            high = last if end is None else end if last is None else min(last, end)
            if high is None or low < high:
                parts.append((low, high))
        return parts


def interval(key: bytes, range_end: bytes) -> tuple[bytes, bytes | None]:
    """(first key, first key beyond or None) of a (key, range_end) pair of the API."""
    if not range_end:
        return key, key + b"\0"
    if range_end == OPEN_END:
        return key, None
    return key, range_end


def is_valid_grant(key: bytes, range_end: bytes) -> bool:
    """Whether a permission may be granted on this pair. etcd requires a key, and an end that is empty, open or after
    the key.
    """
    return bool(key) and (not range_end or range_end == OPEN_END or key < range_end)
