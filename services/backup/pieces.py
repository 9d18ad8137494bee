"""The format of a piece: a line of JSON, steps, and the SHA-256 of both. docs/continuous-backup.md describes it."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass, fields
from struct import Struct
from typing import Final

from quorate.storage.backup.changes import KEYS, META, MOMENTS, TABLES, Edit, Position, Step

BUCKETS: Final = (KEYS, MOMENTS, META, *TABLES)  # an edit names its bucket by the position here
DIGEST_BYTES: Final = 32
_STEP: Final = Struct(">qQ?I")  # time, revision, whether it is whole, number of edits
_EDIT: Final = Struct(">BIi")  # bucket, bytes of the key, bytes of the value or -1; key and value follow
_NUMBERS: Final = {name: number for number, name in enumerate(BUCKETS)}


@dataclass(frozen=True, slots=True)
class Header:
    """Where a piece belongs, and the state after it."""

    history: str
    segment: str
    number: int
    parent_segment: str  # empty unless piece 0 of this segment has the state of an earlier piece
    parent_number: int
    time_ms: int  # all changes before this time are included
    position: Position
    total_bytes: int  # of the steps in this piece and in all that it continues
    had_base: bool  # its writer knew a full backup that leads here
    member: str  # name of its writer
    public_key: str  # empty without encryption


def pack_steps(steps: Iterable[Step]) -> bytes:
    parts: list[bytes] = []
    for time_ms, revision, is_whole, edits in steps:
        parts.append(_STEP.pack(time_ms, revision, is_whole, len(edits)))
        for bucket, key, value in edits:
            parts += (_EDIT.pack(_NUMBERS[bucket], len(key), -1 if value is None else len(value)), key, value or b"")
    return b"".join(parts)


def unpack_steps(body: bytes) -> Iterator[Step]:
    """The steps of a body whose checksum was right."""
    at = 0
    while at < len(body):
        time_ms, revision, is_whole, count = _STEP.unpack_from(body, at)
        at += _STEP.size
        edits: list[Edit] = []
        for _ in range(count):
            number, key_bytes, value_bytes = _EDIT.unpack_from(body, at)
            key_at = at + _EDIT.size
            value_at = key_at + key_bytes
            at = value_at + max(0, value_bytes)
            edits.append((BUCKETS[number], body[key_at:value_at], None if value_bytes < 0 else body[value_at:at]))
        yield Step(time_ms, revision, is_whole, edits)


def pack(header: Header, body: bytes) -> bytes:
    line = json.dumps(asdict(header) | {"position": header.position._asdict()}).encode() + b"\n"
    digest = hashlib.sha256(line)
    digest.update(body)
    return b"".join((line, body, digest.digest()))


def unpack(piece: bytes) -> tuple[Header, bytes]:
    """The header and the packed steps. ValueError if the piece is not what was written."""
    content = piece[:-DIGEST_BYTES]
    if hashlib.sha256(content).digest() != piece[-DIGEST_BYTES:]:
        raise ValueError("its checksum is wrong")
    line, _, body = content.partition(b"\n")
    try:
        given = json.loads(line)
        given["position"] = Position(*(given["position"][name] for name in Position._fields))
        return Header(*(given[field.name] for field in fields(Header))), body
    except (KeyError, TypeError) as error:
        raise ValueError("its first line is no header") from error
