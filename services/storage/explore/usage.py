"""Disk space by folder, and the keys with the most changes: computed inside SQLite on a reader thread."""

from __future__ import annotations

import sqlite3
from typing import Final

from quorate.proto import explore_pb2 as explore
from quorate.storage.auth.permissions import IntervalSet
from quorate.storage.explore.views import TIME_MS_MAX, VISIBLE, AnswerRoom, ReadableView, deadline, end_of, time_limited
from quorate.storage.mvcc.kvstore import Store
from quorate.storage.reads.scans import DeferredAnswer
from quorate.wire import system
from quorate.wire.messages import MAIN_SHIFT

KEPT_TIMES: Final = 50  # an answer is reused for so many times its own duration, so small stores get fresh ones
KEPT_S_MAX: Final = 300.0
KEPT_MAX: Final = 32
CHILDREN_MAX: Final = 1000  # the largest ones
HOT_MAX: Final = 100_000  # number of changes that are counted
HOT_KEYS_MAX: Final = 1000

PIECE: Final = 50_000  # records in one statement: sorting stays in memory, and the time is checked in between

# The sums stay inside SQLite: a million children in Python would hold its lock, and thereby all writes, for seconds.
_SUMS: Final = """
CREATE TEMP TABLE sums (path, folder, live, deleted, present, size, changes, PRIMARY KEY (path, folder)) WITHOUT ROWID
"""
_PIECE_END: Final = (
    "SELECT max(id) FROM (SELECT id FROM history WHERE id > :behind AND id < :end ORDER BY id LIMIT :piece)"
)
_TOTALS: Final = (
    "SELECT coalesce(sum(changes), 0), coalesce(sum(present), 0), coalesce(sum(size - present), 0) FROM sums"
)
_LARGEST: Final = "SELECT * FROM sums ORDER BY size DESC, path LIMIT ?"
# For each child: the sum over its records minus the sum over the records they superseded. The rest is the present.
_PIECE: Final = """
WITH piece AS (
    SELECT id, prev, key, length(kv) AS size FROM history WHERE id > :behind AND id <= :last AND {where}
), named AS (
    SELECT CASE WHEN :delimiter = x'' THEN 0 ELSE instr(substr(key, :skip), :delimiter) END AS cut, * FROM piece
)
INSERT INTO sums SELECT
    CASE cut WHEN 0 THEN named.key ELSE substr(named.key, 1, :skip + cut + length(:delimiter) - 2) END AS path,
    cut > 0 AS folder,
    sum(named.id & 1 = 0) - sum(old.id IS NOT NULL AND old.id & 1 = 0),
    sum(named.id & 1) - sum(old.id IS NOT NULL AND old.id & 1),
    sum(iif(named.id & 1, 0, size)) - sum(iif(old.id IS NULL OR old.id & 1, 0, length(old.kv))),
    sum(size),
    count(*)
FROM named LEFT JOIN history AS old ON old.id = named.prev GROUP BY path, folder
ON CONFLICT DO UPDATE SET
    live = live + excluded.live,
    deleted = deleted + excluded.deleted,
    present = present + excluded.present,
    size = size + excluded.size,
    changes = changes + excluded.changes
"""
_HOT: Final = """
SELECT key, count(*) AS changes, max(id), sum(length) FROM (
    SELECT id, key, length(kv) AS length FROM history ORDER BY id DESC LIMIT ?
) WHERE {where} GROUP BY key ORDER BY changes DESC, key LIMIT ?
"""
_OLDEST: Final = "SELECT min(id), count(*) FROM (SELECT id FROM history ORDER BY id DESC LIMIT ?)"


def answer(
    store: Store, readable: IntervalSet, request: explore.Usage, kept: dict[object, tuple[float, bytes]], now: float
) -> bytes | DeferredAnswer:
    """Bytes of each child, the largest first. One such request runs at a time, and its answer is cached."""
    from quorate.storage.reads.scans import Task

    view = ReadableView.of(readable, request.prefix, end_of(request.prefix))
    place = (request.prefix, request.delimiter, tuple(view.parts), store.database.marks.finished_compact_revision)
    for old in [each for each, (until, _) in list(kept.items()) if now >= until]:
        del kept[old]
    if place in kept:
        return kept[place][1]
    found = explore.Answer(revision=store.revision, compact_revision=store.compact_revision, partial=view.is_partial)
    end = store.revision + 1 << MAIN_SHIFT
    values: dict[str, object] = {"delimiter": request.delimiter, "skip": len(request.prefix) + 1, "end": end}

    def work() -> bytes:
        began, ends_at = system.clock.monotonic(), deadline(request.time_ms)
        # The sums are in memory, because people ask this when the disk is full.
        with time_limited(store.database.path, found, view.parts, TIME_MS_MAX, "MEMORY") as connection:
            found.interrupted = not _sum_up(connection, _PIECE.format(where=VISIBLE), values, ends_at)
            _add_largest(connection, found)
        packed = found.SerializeToString()
        if not found.interrupted and len(kept) < KEPT_MAX:
            kept[place] = (now + min(KEPT_TIMES * (system.clock.monotonic() - began), KEPT_S_MAX), packed)
        return packed

    return DeferredAnswer(Task(max(0, store.compact_revision), work))


def _sum_up(connection: sqlite3.Connection, statement: str, values: dict[str, object], ends_at: float) -> bool:
    """Fill the table `sums`, piece by piece. False if the time limit ended it early."""
    connection.execute(_SUMS)
    behind = 0
    while last := connection.execute(_PIECE_END, {**values, "behind": behind, "piece": PIECE}).fetchone()[0]:
        if behind and system.clock.monotonic() > ends_at:
            return False
        connection.execute(statement, {**values, "behind": behind, "last": last})
        behind = last
    return True


def _add_largest(connection: sqlite3.Connection, found: explore.Answer) -> None:
    found.searched, found.bytes, found.history_bytes = connection.execute(_TOTALS).fetchone()
    budget = AnswerRoom(0, CHILDREN_MAX)
    for path, folder, live, deleted, present, size, changes in connection.execute(_LARGEST, (budget.items,)):
        sizes = {"bytes": present, "history_bytes": size - present}
        found.children.add(path=path, folder=bool(folder), keys=live, deleted=deleted, changes=changes, **sizes)
        budget.use(len(path))
        if budget.is_used_up:
            return


def hot(store: Store, readable: IntervalSet, request: explore.Hot) -> DeferredAnswer:
    """The keys with the most changes among the newest ones. Computed on request, so writes do no counting."""
    from quorate.storage.reads.scans import Task

    view = ReadableView.of(readable, request.prefix, end_of(request.prefix))
    found = explore.Answer(revision=store.revision, partial=view.is_partial)
    last = min(request.last, HOT_MAX)
    budget = AnswerRoom(request.limit, HOT_KEYS_MAX)

    def work() -> bytes:
        with time_limited(store.database.path, found, view.parts) as connection:
            oldest, found.total = connection.execute(_OLDEST, (last,)).fetchone()
            found.searched = store.revision + 1 - (oldest >> MAIN_SHIFT) if oldest else 0
            for key, changes, newest, size in connection.execute(_HOT.format(where=VISIBLE), (last, budget.items)):
                found.children.add(
                    path=key, changes=changes, mod_revision=newest >> MAIN_SHIFT, keys=1 - (newest & 1), bytes=size
                )
                budget.use(len(key))
                if budget.is_used_up:
                    break
        return found.SerializeToString()

    return DeferredAnswer(Task(max(0, store.compact_revision), work))
