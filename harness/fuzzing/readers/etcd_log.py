"""etcd's log: arbitrary bytes, and arbitrary records with valid checksums, as the conversion reads them."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

import google_crc32c

from harness.fuzzing.scratch import file
from harness.fuzzing.scratch import world as world
from quorate.swap import etcd_log
from quorate.swap.etcd_log import DamagedEtcdLog, RecordType
from quorate.swap.refusal import SwapRefused
from quorate.swap.translation import translate
from quorate.wire.varints import varint

RAW, MADE = range(2)

Record = tuple[int, bytes]  # type and data


def message(*parts: tuple[int, int | bytes]) -> bytes:
    """Encode pairs of field number and value as protobuf."""
    return b"".join(
        varint(tag << 3) + varint(value)
        if isinstance(value, int)
        else varint(tag << 3 | 2) + varint(len(value)) + value
        for tag, value in parts
    )


def entry(index: int, term: int, data: bytes = b"", kind: int = 0) -> Record:
    """The record of an entry."""
    return RecordType.ENTRY, message((1, kind), (2, term), (3, index), (4, data))


def segment(records: Iterable[Record], crc: int = 0) -> tuple[bytes, int]:
    """A segment that continues the checksum `crc`, and the checksum at its end."""
    frames = []
    for kind, data in [(RecordType.CHECKSUM, b""), *records]:
        crc = int(google_crc32c.extend(crc, data))
        record = message((1, kind), (2, crc), (3, data))
        padding = -len(record) % 8
        length = len(record) | (0x80 | padding if padding else 0) << 56
        frames.append(length.to_bytes(8, "little") + record + bytes(padding))
    return b"".join(frames), crc


METADATA: Final[Record] = (RecordType.METADATA, message((1, 7), (2, 9)))


def seeds() -> list[bytes]:
    """A log with each type of record and several requests, as a file and as a row of records."""
    caller = (100, message((1, 5), (2, b"root"), (3, 2)))
    records = [
        METADATA,
        (RecordType.SNAPSHOT, message((1, 0), (2, 0))),
        entry(1, 2, message((4, message((1, b"key"), (2, b"value"))), caller)),
        entry(2, 2, message((1301, message((1, 7), (2, message((1, b"name"), (2, b"http://a"))))))),
        entry(3, 2, message((1, 5), (2, b"PUT"), (3, b"/0/members/7/attributes"), (4, b'{"name":"a"}'))),
        entry(3, 3, message((1100, message((1, b"user"), (4, b"aGFzaA=="))), caller)),
        (RecordType.STATE, message((1, 3), (2, 7), (3, 2))),
    ]
    row = b"".join(bytes((kind, len(data))) + data for kind, data in records)
    return [bytes((RAW,)) + segment(records)[0], bytes((MADE,)) + row]


def run(data: bytes) -> bool:
    """The result must be consecutive entries or DamagedEtcdLog, and each entry must be translated or refused."""
    content = data[1:]
    if data[:1] == bytes((MADE,)):
        records, at = [], 0
        while at + 2 <= len(content):
            records.append((content[at], content[at + 2 : at + 2 + content[at + 1]]))
            at += 2 + content[at + 1]
        content = segment(records)[0]
    try:
        log = etcd_log.read([file(content)], 0)
    except DamagedEtcdLog:
        return False
    for number, found in enumerate(log.entries):
        assert found.index == log.entries[0].index + number
        with suppress(SwapRefused):
            assert translate(found)[:2] == found[:2]
    return True
