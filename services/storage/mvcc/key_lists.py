"""Ranges without values, made from memory. Kubernetes counts the objects of each resource in this way every minute.

The *row* of a record is its pair without the value, encoded as in a RangeResponse. A record never changes, so its row
is valid for ever. The first list reads the records of its keys. `Store` remembers their rows, and the next list only
joins them.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate.storage.db.records import without_value
from quorate.storage.mvcc.kvstore import Store


class KeyList:
    """Pairs without values, in order. Records with unknown rows leave a gap until `fill`."""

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
