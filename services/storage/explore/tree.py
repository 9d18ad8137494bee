"""The folders of a prefix with exact counts, from the key index alone.

The index is sorted, so a folder costs two bisections however many keys it holds.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

from sortedcontainers import SortedList

from quorate.proto import explore_pb2 as explore
from quorate.storage.auth.permissions import IntervalSet
from quorate.storage.explore.views import Interval, Room, View, end_of
from quorate.storage.mvcc.kvstore import Store
from quorate.wire.messages import MAIN_SHIFT

CHILDREN_MAX: Final = 100  # in one answer: about a millisecond of the main thread
JOINED_BYTES_MAX: Final = 4096  # of a folder that is merged with its subfolders


def answer(store: Store, readable: IntervalSet, question: explore.Tree) -> bytes:
    """The children of a prefix in order, at most CHILDREN_MAX at a time."""
    view = View.of(readable, question.prefix, end_of(question.prefix))
    found = explore.Answer(
        revision=store.revision, compact_revision=store.compact_revision, partial=view.is_partial, total=0
    )
    room = Room(question.limit, CHILDREN_MAX)
    for first, end in view.parts:
        last = end_position(store.index.live, end)
        found.total += max(0, last - store.index.live.bisect_left(first))
        if not found.next and (end is None or question.start < end):
            _walk(store, (max(first, question.start), end), question, found, room)
    return found.SerializeToString()


def _walk(store: Store, part: Interval, question: explore.Tree, found: explore.Answer, room: Room) -> None:
    """Add the children of a part."""
    index = store.index
    key, end = part
    sets = [index.live, index.dead] if question.deleted else [index.live]
    while True:
        starts = [keys.bisect_left(key) for keys in sets]
        nearest = min((keys[at] for keys, at in zip(sets, starts, strict=True) if at < len(keys)), default=None)
        if nearest is None or (end is not None and nearest >= end):
            return
        if room.is_used_up:
            found.next = nearest
            return
        room.use(len(nearest))
        cut = nearest.find(question.delimiter, len(question.prefix)) if question.delimiter else -1
        if cut < 0:
            record = index.newest[nearest]
            is_dead = record & 1
            found.children.add(path=nearest, keys=1 - is_dead, deleted=is_dead, mod_revision=record >> MAIN_SHIFT)
            key = nearest + b"\0"
            continue
        folder = nearest[: cut + len(question.delimiter)]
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
        add_folder(found, folder, joined(ends, folder, question.delimiter), counts)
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
