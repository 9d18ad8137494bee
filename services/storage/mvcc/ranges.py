"""The options of a range: revision, filters, order, limit, and the fields that are sent."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from quorate.proto import kv_pb2, rpc_pb2
from quorate.storage.db.records import integer_field, key_of, parsed, without_value
from quorate.storage.mvcc.kvstore import REWOUND_REVISIONS_MIN, Selection, Store
from quorate.wire.messages import MAIN_SHIFT
from quorate.wire.ranges import CHUNK_BYTES_MAX, RangeChunk

INLINE_KEYS_MAX: Final = 500  # ranges with more keys are read off the main thread: half a millisecond of fetching
INLINE_BYTES_MAX: Final = 1024 * 1024
MORE_FIELD: Final = b"\x18\x01"
COUNT_TAG: Final = b"\x20"
CHUNK_PIECE: Final = 64  # records read at once until a part of a range is large enough

Fetch = Callable[[list[int]], list[bytes]]
RangeRequest = rpc_pb2.RangeRequest

_SORT_VALUES: Final[dict[int, Callable[[kv_pb2.KeyValue], int | bytes]]] = {
    RangeRequest.VERSION: lambda pair: pair.version,
    RangeRequest.CREATE: lambda pair: pair.create_revision,
    RangeRequest.VALUE: lambda pair: pair.value,
}


class TooMuch(Exception):
    """The pairs of a range on the main thread turned out to be large."""


def is_plain(request: RangeRequest) -> bool:
    """Whether the range is in key order and unfiltered, so that the limit may apply before anything is read."""
    return (
        request.sort_order != RangeRequest.DESCEND
        and (request.sort_target == RangeRequest.KEY)
        and not has_filters(request)
    )


def is_whole_and_plain(store: Store, request: RangeRequest) -> bool:
    """Whether the range is plain (`is_plain`) and the limit excludes no key."""
    limit = limit_of(request)
    return is_plain(request) and (not limit or limit >= store.count(request.key, request.range_end))


def has_filters(request: RangeRequest) -> bool:
    """Whether the request filters keys by their revisions."""
    return bool(
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    )


def limit_of(request: RangeRequest) -> int:
    """The limit, 0 for none."""
    return max(0, request.limit)


def records_wanted(request: RangeRequest) -> int:
    """Number of keys to select in key order, 0 for all.

    With a sort target but no sort order, etcd sorts at most one key more than the limit.
    """
    limit = limit_of(request)
    if not limit or is_plain(request):
        return limit
    return limit + 1 if request.sort_order == RangeRequest.NONE and not has_filters(request) else 0


def is_large(store: Store, request: RangeRequest, revision: int) -> bool:
    """Whether reading this range on the main thread would delay later requests."""
    if not request.range_end:
        return False
    span = store.count(request.key, request.range_end)
    if revision != store.seen_revision:
        behind = store.seen_revision - revision
        if behind > max(REWOUND_REVISIONS_MIN, span // 4):
            dead = store.index.dead_span(request.key, request.range_end)
            if span + dead > INLINE_KEYS_MAX:
                return True
        elif behind > 20 * INLINE_KEYS_MAX:
            return True
    if request.count_only:
        return False
    return min(records_wanted(request) or span, span) > INLINE_KEYS_MAX


def is_large_chunk(store: Store, request: RangeRequest, revision: int) -> bool:
    """The same as `is_large` for a part of a range, which needs no count."""
    if not request.range_end:
        return False
    return request.limit > INLINE_KEYS_MAX or store.seen_revision - revision > REWOUND_REVISIONS_MIN


def chunk(request: RangeRequest, records: list[int], revision: int, header: bytes, fetch: Fetch) -> RangeChunk:
    """A part of a range in key order.

    `records` holds one key more than the part may have, if there is one. That shows whether more keys follow.
    """
    wanted = records[: request.limit]
    blobs: list[bytes] = []
    size = 0
    for start in range(0, len(wanted), CHUNK_PIECE):
        for blob in fetch(wanted[start : start + CHUNK_PIECE]):
            size += len(blob)
            if size > CHUNK_BYTES_MAX and blobs:
                break
            blobs.append(blob)
        if size > CHUNK_BYTES_MAX:
            break
    last_key = key_of(blobs[-1]) if blobs else b""
    if request.keys_only:
        blobs = [without_value(blob) for blob in blobs]
    return RangeChunk(revision, len(blobs), len(records) > len(blobs), last_key, header, b"".join(blobs))


def select(store: Store, request: RangeRequest, revision: int) -> Selection:
    """The records that `respond` needs."""
    return store.select(request.key, request.range_end, revision, 1 if request.count_only else records_wanted(request))


def answer(store: Store, request: RangeRequest, revision: int, header: bytes, fetch: Fetch) -> bytes:
    """The RangeResponse, read on the main thread."""
    selected = select(store, request, revision)
    return b"".join(respond(request, selected.records, selected.count, header, fetch))


def respond(request: RangeRequest, records: list[int], count: int, header: bytes, fetch: Fetch) -> list[bytes]:
    """The parts of the RangeResponse from the selected records. There must be at least `records_wanted` of them, or
    all.
    """
    if request.count_only:
        return [header, integer_field(COUNT_TAG, count)]
    limit = limit_of(request)
    if is_plain(request):
        more = bool(limit) and count > limit
        blobs = fetch(records[:limit] if limit else records)
    else:
        blobs, more = _sorted_and_cut(request, records, limit, fetch)
    if request.keys_only:
        blobs = [without_value(blob) for blob in blobs]
    return [header, *blobs, ending(count, more)]


def ending(count: int, more: bool) -> bytes:
    """The fields of a RangeResponse after its pairs."""
    return (MORE_FIELD if more else b"") + integer_field(COUNT_TAG, count)


def _sorted_and_cut(request: RangeRequest, records: list[int], limit: int, fetch: Fetch) -> tuple[list[bytes], bool]:
    descending = request.sort_order == RangeRequest.DESCEND
    if wanted := records_wanted(request):
        records = records[:wanted]
    if request.min_mod_revision:
        records = [record for record in records if record >> MAIN_SHIFT >= request.min_mod_revision]
    if request.max_mod_revision:
        records = [record for record in records if record >> MAIN_SHIFT <= request.max_mod_revision]
    filters_creation = request.min_create_revision or request.max_create_revision
    sort_value = _SORT_VALUES.get(request.sort_target)
    if not filters_creation and not sort_value:
        if request.sort_target == RangeRequest.MOD:
            records = sorted(records, key=_main, reverse=descending)
        elif descending:
            records = records[::-1]
        return fetch(records[:limit] if limit else records), bool(limit) and len(records) > limit
    pairs = [(parsed(blob), record, blob) for record, blob in zip(records, fetch(records), strict=True)]
    if request.min_create_revision:
        pairs = [each for each in pairs if each[0].create_revision >= request.min_create_revision]
    if request.max_create_revision:
        pairs = [each for each in pairs if each[0].create_revision <= request.max_create_revision]
    if sort_value:
        pairs.sort(key=lambda each: sort_value(each[0]), reverse=descending)
    elif request.sort_target == RangeRequest.MOD:
        pairs.sort(key=lambda each: _main(each[1]), reverse=descending)
    elif descending:
        pairs.reverse()
    blobs = [blob for _, _, blob in (pairs[:limit] if limit else pairs)]
    return blobs, bool(limit) and len(pairs) > limit


def _main(record: int) -> int:
    return record >> MAIN_SHIFT


def fetch_inline(store: Store) -> Fetch:
    """A function that fetches blobs on the main thread. It raises TooMuch once the pairs are too large for that."""

    def fetch(records: list[int]) -> list[bytes]:
        if len(records) <= 16:
            return store.blobs(records)
        blobs: list[bytes] = []
        size = 0
        for start in range(0, len(records), 64):
            piece = store.blobs(records[start : start + 64])
            size += sum(map(len, piece))
            blobs += piece
            if size * len(records) > INLINE_BYTES_MAX * len(blobs) and len(blobs) < len(records):  # if all are alike
                raise TooMuch
        return blobs

    return fetch


class KeyList:
    """Ranges without values, made from memory. Kubernetes counts the objects of each resource in this way every minute.

    The *row* of a record is its pair without the value, encoded as in a RangeResponse. A record never changes, so its
    row is valid for ever. The first list reads the records of its keys. `Store` remembers their rows, and the next list
    only joins them.
    """

    def __init__(self, store: Store) -> None:
        self.missing: list[int] = []  # records to be read, in the order of the gaps
        self.learned: dict[int, bytes] = {}  # rows of the missing records, for `Store.remember_rows`
        self._store = store
        self._parts: list[bytes] = []  # rows, many of them joined already
        self._gaps: list[int] = []  # positions in `_parts`

    def add(self, records: list[int]) -> None:
        """Add live records."""
        known, known_before = self._store.known_rows
        rows = list(map(known.get, records))
        if all(rows):
            self._parts.append(b"".join(rows))  # type: ignore[arg-type]
            return
        for record, row in zip(records, rows, strict=True):
            if found := row or known_before.get(record):
                self._parts.append(found)
            else:
                self.add_missing(record)

    def add_missing(self, record: int) -> None:
        """Add a record that still has to be read."""
        self._gaps.append(len(self._parts))
        self._parts.append(b"")
        self.missing.append(record)

    def fill(self, blobs: Iterable[bytes]) -> None:
        """Fill the gaps with the blobs of `missing`. An empty blob means that there is no pair."""
        for position, record, blob in zip(self._gaps, self.missing, blobs, strict=True):
            if blob:
                self._parts[position] = self.learned[record] = without_value(blob)
        self._gaps, self.missing = [], []
        self._parts = [b"".join(self._parts)]

    def pack(self) -> list[bytes]:
        """All pairs, encoded as in a RangeResponse, in parts."""
        assert not self._gaps, "a pair is missing"
        return self._parts
