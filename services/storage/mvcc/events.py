"""The EVENTS messages for watch: one message for each applied batch."""

from __future__ import annotations

from typing import Final

from quorate.storage.db.database import Row
from quorate.storage.db.records import frame_bytes, key_value_of, varint
from quorate.storage.mvcc.kvstore import Store
from quorate.wire.messages import EVENT, EVENTS

SHORT_KEY_BYTES_MAX: Final = 127  # the length of such a key is a varint of one byte
SHORT_KEY_START: Final = 2  # in its KeyValue: after the tag and that byte


def pack_events(store: Store, rows: list[Row], before: int, after: int, with_previous: bool) -> list[bytes]:
    """The parts of an EVENTS message for the rows made between two revisions."""
    parts = [EVENTS.pack(before, after, len(rows))]
    if with_previous:
        for (record, _, key, blob), previous in zip(rows, store.previous_blobs(rows), strict=True):
            parts += event_parts(record, key, blob, key_value_of(previous) if previous else b"")
        return parts
    pack = EVENT.pack
    for record, _, key, blob in rows:
        start = frame_bytes(len(blob))
        key_bytes = len(key)
        key_start = SHORT_KEY_START if key_bytes <= SHORT_KEY_BYTES_MAX else _key_start(key_bytes)
        parts.append(pack(record, key_bytes, len(blob) - start, 0, key_start) + blob[start:])
    return parts


def event_parts(record: int, key: bytes, blob: bytes, previous: bytes) -> tuple[bytes, bytes, bytes]:
    """One event: its header, its KeyValue and the KeyValue before it."""
    key_value = key_value_of(blob)
    key_bytes = len(key)
    key_start = SHORT_KEY_START if key_bytes <= SHORT_KEY_BYTES_MAX else _key_start(key_bytes)
    return EVENT.pack(record, key_bytes, len(key_value), len(previous), key_start), key_value, previous


def _key_start(key_bytes: int) -> int:
    """Position of the key in its KeyValue, if the key is long: after the tag and the length."""
    return 1 + len(varint(key_bytes))
