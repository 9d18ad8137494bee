"""The format of a piece: a line of JSON, steps, and the SHA-256 of both. docs/continuous-backup.md describes it."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass, fields, replace
from struct import Struct
from typing import Any, Final

from quorate.storage.backup.changes import KEYS, META, MOMENTS, TABLES, ChangeStep, Edit, HistoryPosition

BUCKETS: Final = (KEYS, MOMENTS, META, *TABLES)  # an edit names its bucket by the position here
DIGEST_BYTES: Final = 32
_STEP: Final = Struct(">qQ?I")  # time, revision, whether it is whole, number of edits
_EDIT: Final = Struct(">BIi")  # bucket, bytes of the key, bytes of the value or -1; key and value follow
_NUMBERS: Final = {name: number for number, name in enumerate(BUCKETS)}

Period = tuple[int, int]  # Unix times in ms: after the first, up to the second


@dataclass(frozen=True, slots=True)
class Header:
    """Where a piece belongs, and the state after it. Pieces of release 0.3.0 lack the fields with a default."""

    history: str
    segment: str
    number: int
    parent_segment: str  # empty unless piece 0 of this segment has the state of an earlier piece
    parent_number: int
    time_ms: int  # all changes before this time are included, unless it lies in a period of `unseen`
    position: HistoryPosition
    total_bytes: int  # of the steps in this piece and in all that it continues
    had_base: bool  # its writer knew a full backup that leads here
    member: str  # name of its writer
    public_key: str  # empty without encryption
    clock: str = ""  # the segment since which the times continue each other
    elapsed_ms: int = 0  # how long the history has been shipped, by monotonic clocks
    unseen: tuple[Period, ...] = ()  # the writer does not know when in these periods the changes were made
    unread: tuple[Period, ...] = ()  # likewise for leases, users and the v2 API
    peers: tuple[tuple[str, ...], ...] = ()  # the peer URLs of each member
    predecessors: tuple[
        str, ...
    ] = ()  # `name` of the last piece of related histories at the beginning (`relatives.py`)
    began_empty: bool = False  # the cluster's data was not restored when the history began
    has_lost_files: bool = False  # the target had lost the history; until a full backup is requested

    @property
    def name(self) -> str:
        return name_of(self.history, self.segment, self.number)

    def continued_in(self, segment: str) -> Header:
        """Piece 0 of a segment that begins at the end of this piece."""
        return replace(
            self,
            segment=segment,
            number=0,
            parent_segment=self.segment,
            parent_number=self.number,
            unseen=(),
            unread=(),
        )


def name_of(history: str, segment: str, number: int) -> str:
    """The name of a piece for `quorateutl restore --piece`."""
    return f"{history}/{segment}/{number}"


def pack_steps(steps: Iterable[ChangeStep]) -> bytes:
    parts: list[bytes] = []
    for time_ms, revision, is_whole, edits in steps:
        parts.append(_STEP.pack(time_ms, revision, is_whole, len(edits)))
        for bucket, key, value in edits:
            parts += (_EDIT.pack(_NUMBERS[bucket], len(key), -1 if value is None else len(value)), key, value or b"")
    return b"".join(parts)


def unpack_steps(body: bytes) -> Iterator[ChangeStep]:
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
        yield ChangeStep(time_ms, revision, is_whole, edits)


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
        given["position"] = HistoryPosition(*(given["position"][name] for name in HistoryPosition._fields))
        return Header(**{each.name: _frozen(given[each.name]) for each in fields(Header) if each.name in given}), body
    except (KeyError, TypeError) as error:
        raise ValueError("its first line is no header") from error


def _frozen(value: Any) -> Any:
    return tuple(map(_frozen, value)) if isinstance(value, list) else value
