"""The folders of a prefix with exact counts, from the key index alone.

The index is sorted, so a folder costs two bisections however many keys it holds.

For a recent revision, the key index of now is corrected by the keys changed since. Older revisions are not answered
here, because the changes since are read on the main thread. api then reads the keys.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

from sortedcontainers import SortedList

from quorate.proto import explore_pb2 as explore
from quorate.storage.auth.permissions import IntervalSet
from quorate.storage.explore.views import AnswerRoom, Interval, ReadableView, end_of
from quorate.storage.mvcc.kvstore import Store
from quorate.wire.messages import MAIN_SHIFT

CHILDREN_MAX: Final = 100  # in one answer: about a millisecond of the main thread
JOINED_BYTES_MAX: Final = 4096  # of a folder that is merged with its subfolders
CHANGES_MAX: Final = 5000  # between the revision and the present: a few milliseconds of the main thread


def answer(store: Store, readable: IntervalSet, request: explore.Tree) -> bytes:
    """The children of a prefix in order, at most CHILDREN_MAX at a time."""
    view = ReadableView.of(readable, request.prefix, end_of(request.prefix))
    found = explore.Answer(
        revision=store.revision, compact_revision=store.compact_revision, partial=view.is_partial, total=0
    )
    budget = AnswerRoom(request.limit, CHILDREN_MAX)
    for first, end in view.parts:
        last = end_position(store.index.live, end)
        found.total += max(0, last - store.index.live.bisect_left(first))
        if not found.next and (end is None or request.start < end):
            _walk(store, (max(first, request.start), end), request, found, budget)
    return found.SerializeToString()


def _walk(store: Store, part: Interval, request: explore.Tree, found: explore.Answer, budget: AnswerRoom) -> None:
    """Add the children of a part."""
    index = store.index
    key, end = part
    sets = [index.live, index.dead] if request.deleted else [index.live]
    while True:
        starts = [keys.bisect_left(key) for keys in sets]
        nearest = min((keys[at] for keys, at in zip(sets, starts, strict=True) if at < len(keys)), default=None)
        if nearest is None or (end is not None and nearest >= end):
            return
        if budget.is_used_up:
            found.next = nearest
            return
        budget.use(len(nearest))
        cut = nearest.find(request.delimiter, len(request.prefix)) if request.delimiter else -1
        if cut < 0:
            record = index.newest[nearest]
            is_dead = record & 1
            found.children.add(path=nearest, keys=1 - is_dead, deleted=is_dead, mod_revision=record >> MAIN_SHIFT)
            key = nearest + b"\0"
            continue
        folder = nearest[: cut + len(request.delimiter)]
        beyond = end_of(folder)
        if beyond is None or (end is not None and end < beyond):
            beyond = end
        stops = [end_position(keys, beyond) for keys in sets]
        counts = [max(0, stop - start) for start, stop in zip(starts, stops, strict=True)]
        ends = [
            each
            for keys, start, stop in zip(sets, starts, stops, strict=True)
            if start < stop
            for each in (keys[start], keys[stop - 1])
        ]
        add_folder(found, folder, joined(ends, folder, request.delimiter), counts)
        if beyond is None:
            return
        key = beyond


def add_folder(found: explore.Answer, folder: bytes, path: bytes, counts: list[int]) -> None:
    """Add a folder with its numbers of live and deleted keys."""
    deleted = counts[1] if len(counts) > 1 else 0
    last = found.children[-1] if found.children else None
    if last is not None and last.folder and last.path.startswith(folder):  # continued in another part of the view
        last.path = folder
        last.keys += counts[0]
        last.deleted += deleted
    else:
        found.children.add(path=path, folder=True, keys=counts[0], deleted=deleted)


def joined(ends: list[bytes], folder: bytes, delimiter: bytes) -> bytes:
    """The deepest folder that contains all keys between these. It saves users from opening folders with a single
    subfolder.
    """
    low, high = min(ends)[:JOINED_BYTES_MAX], max(ends)
    same = bisect_left(range(len(low)), True, key=lambda at: not high.startswith(low[: at + 1]))
    common = low[:same]
    cut = common.rfind(delimiter) + len(delimiter)
    return common[:cut] if cut > len(folder) else folder


def end_position(keys: SortedList[bytes], end: bytes | None) -> int:
    """The position of the first key beyond an interval."""
    return len(keys) if end is None else int(keys.bisect_left(end))


class LiveKeys:
    """The keys that were alive at a revision, in order."""

    def __init__(self, store: Store, revision: int) -> None:
        self._live = store.index.live
        self._newest = store.index.newest
        self._then = store.rewind(revision)
        gone: list[bytes] = []
        new: list[bytes] = []
        for key, record in self._then.items():
            was_alive = bool(record) and not record & 1
            if was_alive != (not self._newest.get(key, 1) & 1):
                (gone if was_alive else new).append(key)
        self._gone: SortedList[bytes] = SortedList(gone)  # alive then, not now
        self._new: SortedList[bytes] = SortedList(new)  # alive now, not then

    def count(self, first: bytes, end: bytes | None) -> int:
        """Number of keys in an interval."""
        live, gone, new = (
            max(0, end_position(keys, end) - keys.bisect_left(first)) for keys in (self._live, self._gone, self._new)
        )
        return live + gone - new

    def first(self, begin: bytes, end: bytes | None) -> bytes | None:
        """The first key of an interval, None if there is none."""
        return min(self._ends(begin, end, is_last=False), default=None)

    def last(self, begin: bytes, end: bytes | None) -> bytes | None:
        """The last key of an interval, None if there is none."""
        return max(self._ends(begin, end, is_last=True), default=None)

    def record(self, key: bytes) -> int:
        """The record of a key that was alive."""
        return self._then.get(key) or self._newest[key]

    def _is_new(self, key: bytes) -> bool:
        record = self._then.get(key, 2)
        return not record or bool(record & 1)

    def _ends(self, begin: bytes, end: bytes | None, *, is_last: bool) -> list[bytes]:
        found = []
        for keys in (self._live, self._gone):
            ordered = keys.irange(begin, end, (True, False), reverse=is_last)
            nearest = next((key for key in ordered if keys is self._gone or not self._is_new(key)), None)
            if nearest is not None:
                found.append(nearest)
        return found


def past_answer(store: Store, readable: IntervalSet, request: explore.PastTree) -> bytes:
    """The children of a prefix in order, at most CHILDREN_MAX at a time. `interrupted`: the revision is too old."""
    tree = request.tree
    revision = store.check_revision(request.revision)
    view = ReadableView.of(readable, tree.prefix, end_of(tree.prefix))
    found = explore.Answer(revision=revision, compact_revision=store.compact_revision, partial=view.is_partial)
    if _is_too_old(store, revision):
        found.interrupted = True
        return found.SerializeToString()
    keys = LiveKeys(store, revision)
    budget = AnswerRoom(tree.limit, CHILDREN_MAX)
    for first, end in view.parts:
        found.total += keys.count(first, end)
        if found.next or (tree.start and end is not None and end <= tree.start):
            continue
        _walk_past(keys, (max(first, tree.start), end), tree, found, budget)
    return found.SerializeToString()


def _is_too_old(store: Store, revision: int) -> bool:
    """Whether there were too many changes since. One revision may have any number of them."""
    if store.revision - revision > CHANGES_MAX:
        return True
    beyond = "SELECT 1 FROM history WHERE id >= ? ORDER BY id LIMIT 1 OFFSET ?"
    return bool(store.database.connection.execute(beyond, (revision + 1 << MAIN_SHIFT, CHANGES_MAX)).fetchall())


def _walk_past(keys: LiveKeys, part: Interval, tree: explore.Tree, found: explore.Answer, budget: AnswerRoom) -> None:
    """Add the children of a part."""
    begin, end = part
    while (nearest := keys.first(begin, end)) is not None:
        if budget.is_used_up:
            found.next = nearest
            return
        budget.use(len(nearest))
        cut = nearest.find(tree.delimiter, len(tree.prefix)) if tree.delimiter else -1
        if cut < 0:
            found.children.add(path=nearest, keys=1, mod_revision=keys.record(nearest) >> MAIN_SHIFT)
            begin = nearest + b"\0"
            continue
        folder = nearest[: cut + len(tree.delimiter)]
        beyond = end_of(folder)
        if beyond is None or (end is not None and end < beyond):
            beyond = end
        last = keys.last(nearest, beyond)
        assert last is not None, "the nearest key is in its folder"
        add_folder(found, folder, joined([nearest, last], folder, tree.delimiter), [keys.count(nearest, beyond)])
        if beyond is None:
            return
        begin = beyond
