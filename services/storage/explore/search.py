"""Searches for words: in keys slice by slice on the main thread, in values inside SQLite on a reader thread."""

from __future__ import annotations

import sqlite3
from bisect import bisect_right
from itertools import accumulate, islice
from typing import Final

from google.protobuf.message import DecodeError

from quorate.proto import explore_pb2 as explore
from quorate.storage.auth.permissions import IntervalSet
from quorate.storage.db import schema
from quorate.storage.db.records import parsed
from quorate.storage.explore.views import QUICK_MS, VISIBLE, AnswerRoom, ReadableView, deadline, end_of, time_limited
from quorate.storage.mvcc.kvstore import Store
from quorate.storage.reads.scans import DeferredAnswer
from quorate.wire import system
from quorate.wire.messages import MAIN_SHIFT
from quorate.wire.ranges import OPEN_END

SLICE_KEYS: Final = 4000  # divided by the number of words, as are the bytes: under a millisecond of the main thread
SLICE_BYTES: Final = 256 * 1024
HITS_MAX: Final = 1000
PIECE_RECORDS: Final = 2000  # of a search in values, between two checks of the clock
PIECE_BYTES: Final = 4 * 1024 * 1024
_PIECE: Final = """
SELECT coalesce(min(id), 0), count(*), total(size)
FROM (SELECT id, length(kv) AS size FROM history WHERE id < ? ORDER BY id DESC LIMIT ?)
"""
_CANDIDATES: Final = (
    "SELECT id, key, kv FROM history WHERE id >= ? AND id < ? AND id & 1 = 0 AND {where} ORDER BY id DESC"
)


def answer(store: Store, readable: IntervalSet, request: explore.Find) -> bytes:
    """The keys of the next slice that contain every word. Case matters only if a word has a capital letter."""
    view = ReadableView.of(readable, request.prefix, end_of(request.prefix))
    found = explore.Answer(revision=store.revision, partial=view.is_partial, total=_count(store, view))
    budget = AnswerRoom(request.limit, HITS_MAX)
    words = list(request.words)
    keys, is_last = _slice(store, view, request.start, max(1, len(words)))
    found.searched = len(keys)
    found.next = b"" if is_last else keys[-1] + b"\0"
    for position in _hits(keys, words):
        key = keys[position]
        found.children.add(path=key, keys=1, mod_revision=store.index.newest[key] >> MAIN_SHIFT)
        budget.use(len(key))
        if budget.is_used_up:
            found.searched, found.next = position + 1, key + b"\0"
            break
    return found.SerializeToString()


def _slice(store: Store, view: ReadableView, start: bytes, passes: int) -> tuple[list[bytes], bool]:
    """The keys from `start` on that can be searched so many times in one slice, and whether they are the last ones."""
    wanted = max(1, SLICE_KEYS // passes)
    keys: list[bytes] = []
    for first, end in view.parts:
        if len(keys) < wanted and (end is None or start < end):
            live = store.index.live_keys(max(first, start), OPEN_END if end is None else end)
            keys += islice(live, wanted - len(keys))
    fitting = max(1, bisect_right(list(accumulate(map(len, keys))), SLICE_BYTES // passes))
    return keys[:fitting], len(keys) < wanted and len(keys) <= fitting


def _hits(keys: list[bytes], words: list[bytes]) -> list[int]:
    """The positions of the keys that contain every word. Most slices have none, which a single search shows."""
    folds = all(word == word.lower() for word in words)
    everything = b"\n".join(keys)
    if folds:
        everything = everything.lower()
    if not all(word in everything for word in words):
        return []
    if len(keys) == 1:  # which may be far longer than a slice
        return [0]
    texts = list(map(bytes.lower, keys)) if folds else keys
    positions = list(range(len(keys)))
    for word in words:
        positions = [position for position in positions if word in texts[position]]
    return positions


def search_values(store: Store, readable: IntervalSet, request: explore.FindValues) -> DeferredAnswer:
    """The keys whose current value contains every word, the latest change first.

    When the time or the limit is reached, `next` names the record below which the search continues.
    """
    from quorate.storage.reads.scans import Task

    view = ReadableView.of(readable, request.prefix, end_of(request.prefix))
    newest = store.index.newest
    first_below = request.below or (store.revision + 1 << MAIN_SHIFT)
    found = explore.Answer(revision=store.revision, partial=view.is_partial, total=_count(store, view))
    budget = AnswerRoom(request.limit, HITS_MAX)
    words = list(request.words)
    # SQLite finds candidates: it also sees the end of the key and the revisions, which precede the value.
    statement = _CANDIDATES.format(where=VISIBLE + " AND instr(substr(kv, length(key)), ?)" * len(words))

    def search_piece(connection: sqlite3.Connection, below: int) -> int:
        """Returns the last record that was searched, 0 at the end."""
        lowest = _piece_start(connection, below)
        for record, key, blob in connection.execute(statement, (lowest, below, *words)):
            if newest.get(key) == record and _has_words(blob, words):
                found.children.add(path=key, keys=1, mod_revision=record >> MAIN_SHIFT)
                budget.use(len(key))
                if budget.is_used_up:
                    return int(record)
        return lowest

    def work() -> bytes:
        ends_at = deadline(request.time_ms)
        with time_limited(store.database.path, found, view.parts, request.time_ms + QUICK_MS) as connection:
            below = search_piece(connection, first_below)
            while below and not budget.is_used_up and system.clock.monotonic() < ends_at:
                below = search_piece(connection, below)
            found.next = b"%d" % below if below else b""
        return found.SerializeToString()

    return DeferredAnswer(Task(max(0, store.compact_revision), work))


def _piece_start(connection: sqlite3.Connection, below: int) -> int:
    """The first record of the piece that ends before this one; 0 if the piece reaches the oldest record."""
    wanted = PIECE_RECORDS
    while True:
        lowest, count, size = connection.execute(_PIECE, (below, wanted)).fetchone()
        if size <= PIECE_BYTES or count == 1:
            return int(lowest) if count == wanted else 0
        wanted = max(1, min(count // 2, int(count * PIECE_BYTES / size)))


def _has_words(blob: bytes, words: list[bytes]) -> bool:
    try:
        value = parsed(blob).value
    except DecodeError as error:
        raise schema.DamagedDatabase(f"the database is damaged: {error}") from error
    return all(word in value for word in words)


def _count(store: Store, view: ReadableView) -> int:
    """The number of keys that a view shows."""
    spans = (store.index.span(first, OPEN_END if end is None else end) for first, end in view.parts)
    return sum(high - low for low, high in spans)
