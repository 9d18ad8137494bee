"""Answers to serializable reads, kept for a moment, so that many clients with the same question cost one call. Pure.

A serializable read may be as old as a follower is behind. An answer is kept for AGE_S at most, because other clients
change the store without this proxy. A write through this proxy removes each answer that it may change, including the
answer of a read in progress.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from dataclasses import dataclass
from typing import Final

from quorate.proto import rpc_pb2 as rpc
from quorate.wire.ranges import OPEN_END

AGE_S: Final = 1.0
ANSWERS_MAX: Final = 2048  # as many as etcd's proxy keeps
ANSWERS_BYTES_MAX: Final = 64 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class KeyInterval:
    """The keys of a request: one key, or from `key` to `end` exclusively. None: to the last key."""

    key: bytes
    end: bytes | None

    @classmethod
    def of(cls, request: rpc.RangeRequest | rpc.DeleteRangeRequest | rpc.Compare | rpc.PutRequest) -> KeyInterval:
        end = b"" if isinstance(request, rpc.PutRequest) else request.range_end
        if end == OPEN_END:
            return cls(request.key, None)
        return cls(request.key, end or request.key + b"\0")

    def overlaps(self, other: KeyInterval) -> bool:
        return (self.end is None or other.key < self.end) and (other.end is None or self.key < other.end)


@dataclass(slots=True, eq=False)
class CacheEntry:
    """The answer to one question; None until it has arrived."""

    interval: KeyInterval
    until_s: float
    answer: bytes | None = None


class Cache:
    """Answers by question. `now_s` is any clock that never goes back."""

    def __init__(self) -> None:
        self._kept: dict[Hashable, CacheEntry] = {}  # the oldest first
        self._bytes = 0
        self.hits = 0
        self.misses = 0

    def __len__(self) -> int:
        return len(self._kept)

    def get(self, cache_key: Hashable, now_s: float) -> bytes | None:
        """The answer, if there is one that is young enough."""
        kept = self._kept.get(cache_key)
        answer = kept.answer if kept is not None and now_s < kept.until_s else None
        if answer is None:
            self.misses += 1
        else:
            self.hits += 1
        return answer

    def begin(self, cache_key: Hashable, interval: KeyInterval, now_s: float) -> CacheEntry:
        """Register a question before it is sent. Pass the result to `finish`."""
        self._remove(cache_key)
        while self._kept:
            oldest, kept = next(iter(self._kept.items()))
            if now_s < kept.until_s and len(self._kept) < ANSWERS_MAX:
                break
            self._remove(oldest)
        begun = self._kept[cache_key] = CacheEntry(interval, now_s + AGE_S)
        return begun

    def finish(self, cache_key: Hashable, begun: CacheEntry, answer: bytes) -> None:
        """Keep the answer, unless a write has removed the question meanwhile."""
        if self._kept.get(cache_key) is not begun:
            return
        begun.answer = answer
        self._bytes += len(answer)
        while self._bytes > ANSWERS_BYTES_MAX:
            self._remove(next(iter(self._kept)))

    def invalidate(self, *changed: KeyInterval) -> None:
        """Remove the answers that a write of these keys may change."""
        for cache_key, kept in list(self._kept.items()):
            if any(kept.interval.overlaps(interval) for interval in changed):
                self._remove(cache_key)

    def clear(self) -> None:
        """Remove all answers."""
        self._kept.clear()
        self._bytes = 0

    def _remove(self, cache_key: Hashable) -> None:
        kept = self._kept.pop(cache_key, None)
        if kept is not None and kept.answer is not None:
            self._bytes -= len(kept.answer)


def written_by(request: rpc.TxnRequest) -> Iterator[KeyInterval]:
    """The keys that a transaction may write, in either branch."""
    for operation in (*request.success, *request.failure):
        match operation.WhichOneof("request"):
            case "request_put":
                yield KeyInterval.of(operation.request_put)
            case "request_delete_range":
                yield KeyInterval.of(operation.request_delete_range)
            case "request_txn":
                yield from written_by(operation.request_txn)
