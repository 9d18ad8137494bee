"""Searches for words: in keys slice by slice on the main thread, in values inside SQLite on a reader thread."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from itertools import islice
from typing import TYPE_CHECKING, Final

from google.protobuf.message import DecodeError

from quorate.proto import explore_pb2 as explore
from quorate.storage.db import schema
from quorate.storage.db.records import parsed
from quorate.storage.db.timed_queries import deadline
from quorate.storage.explore.dispatch import View, end_of
from quorate.wire import system
from quorate.wire.messages import MAIN_SHIFT
from quorate.wire.ranges import OPEN_END

if TYPE_CHECKING:
    from quorate.storage.auth.permissions import IntervalSet
    from quorate.storage.mvcc.kvstore import Store
    from quorate.storage.reads.questions import Deferred

SLICE_KEYS: Final = 8000  # half a millisecond of the main thread
HITS_MAX: Final = 1000
PIECE_RECORDS: Final = 2000  # of a search in values, between two checks of the clock
_LOWEST: Final = "SELECT id FROM history WHERE id < ? ORDER BY id DESC LIMIT 1 OFFSET ?"
_CANDIDATES: Final = (
    "SELECT id, key, kv FROM history WHERE id >= ? AND id < ? AND id & 1 = 0 AND {where} ORDER BY id DESC"
)


def answer(store: Store, readable: IntervalSet, question: explore.Find) -> bytes:
    """The keys among the next SLICE_KEYS that contain every word. Case matters only if a word has a capital letter."""
    view = View.of(readable, question.prefix, end_of(question.prefix))
    found = explore.Answer(revision=store.revision, partial=view.is_partial, total=_count(store, view))
    limit = min(question.limit or HITS_MAX, HITS_MAX)
    words = list(question.words)
    folds = all(word == word.lower() for word in words)
    newest = store.index.newest
    for first, end in view.parts:
        begin = max(first, question.start)
        if end is not None and end <= begin:
            continue
        room = SLICE_KEYS - found.searched
        slice_ = list(islice(store.index.live_keys(begin, OPEN_END if end is None else end), room))
        hits = _hits(slice_, words, folds)[: limit - len(found.children)]
        for key in hits:
            found.children.add(path=key, keys=1, mod_revision=newest[key] >> MAIN_SHIFT)
        if len(found.children) >= limit:
            found.searched += slice_.index(hits[-1]) + 1
            found.next = hits[-1] + b"\0"
            break
        found.searched += len(slice_)
        if found.searched >= SLICE_KEYS:
            found.next = slice_[-1] + b"\0"
            break
    return found.SerializeToString()


def _hits(keys: list[bytes], words: list[bytes], folds: bool) -> list[bytes]:
    """The keys that contain every word. Most slices have none, which a single search in all their keys shows."""
    everything = b"\n".join(keys)
    if folds:
        everything = everything.lower()
    if not all(word in everything for word in words):
        return []
    return [key for key in keys if all(word in (key.lower() if folds else key) for word in words)]


def search_values(store: Store, readable: IntervalSet, question: explore.FindValues) -> Deferred:
    """The keys whose current value contains every word, the latest change first.

    When the time or the limit is reached, `next` names the record below which the search continues.
    """
    from quorate.storage.reads.questions import Deferred
    from quorate.storage.reads.scans import Task

    view = View.of(readable, question.prefix, end_of(question.prefix))
    newest = store.index.newest
    first_below = question.below or (store.revision + 1 << MAIN_SHIFT)
    found = explore.Answer(revision=store.revision, partial=view.is_partial, total=_count(store, view))
    limit = min(question.limit or HITS_MAX, HITS_MAX)
    where, keys = key_condition(view)
    words = list(question.words)
    # SQLite finds candidates: it also sees the end of the key and the revisions, which precede the value.
    statement = _CANDIDATES.format(where=where + " AND instr(substr(kv, length(key)), ?)" * len(words))

    def search_piece(connection: sqlite3.Connection, below: int) -> int:
        """Returns the last record that was searched, 0 at the end."""
        (lowest,) = connection.execute(_LOWEST, (below, PIECE_RECORDS - 1)).fetchone() or (0,)
        for record, key, blob in connection.execute(statement, (lowest, below, *keys, *words)):
            if newest.get(key) == record and _has_words(blob, words):
                found.children.add(path=key, keys=1, mod_revision=record >> MAIN_SHIFT)
                if len(found.children) >= limit:
                    return int(record)
        return int(lowest)

    def work() -> bytes:
        ends_at = deadline(question.time_ms)
        with closing(schema.open_reader(store.database.path)) as connection:
            below = search_piece(connection, first_below)
            while below and len(found.children) < limit and system.clock.monotonic() < ends_at:
                below = search_piece(connection, below)
        found.next = b"%d" % below if below else b""
        return found.SerializeToString()

    return Deferred(Task(max(0, store.compact_revision), work))


def _has_words(blob: bytes, words: list[bytes]) -> bool:
    try:
        value = parsed(blob).value
    except DecodeError as error:
        raise schema.DamagedDatabase(f"the database is damaged: {error}") from error
    return all(word in value for word in words)


def _count(store: Store, view: View) -> int:
    """The number of keys that a view shows."""
    spans = (store.index.span(first, OPEN_END if end is None else end) for first, end in view.parts)
    return sum(high - low for low, high in spans)


def key_condition(view: View) -> tuple[str, list[bytes]]:
    """The SQL condition for the keys that a view shows, and its parameters."""
    conditions, keys = [], []
    for first, end in view.parts:
        conditions.append("key >= ?" if end is None else "key >= ? AND key < ?")
        keys += [first] if end is None else [first, end]
    return f"({' OR '.join(conditions)})", keys
