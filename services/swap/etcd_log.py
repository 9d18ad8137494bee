"""Reads etcd's write-ahead log.

A segment is a row of frames. A frame has a length of 8 bytes, a record, and padding to a multiple of 8. The low seven
bytes of the length count the record; the high byte is 0x80 plus the padding, or 0. A length of 0 ends the segment.
A record is a protobuf message of type (1), checksum (2) and data (3). The checksum is the CRC-32C of the data of all
records so far, in all segments. Each segment begins with a record that repeats it.

The last segment may end with an interrupted write: a frame that the file cuts short, or an invalid one with a sector of
zeros. etcd drops such a frame and everything after it, and so does this reader. Any other invalid frame is damage.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from pathlib import Path
from typing import Any, BinaryIO, Final, NamedTuple

import google_crc32c

from quorate.wire.varints import fields

LENGTH_BYTES: Final = 8
SECTOR_BYTES: Final = 512
NORMAL: Final = 0  # the type of an entry that changes no members
_V2_TAGS: Final = (b"\x08", b"\x12")  # a request of the v2 API begins with its id or its method


class RecordType(IntEnum):
    """The first field of a record."""

    METADATA = 1  # member id (1), cluster id (2)
    ENTRY = 2  # type (1), term (2), index (3), data (4)
    STATE = 3  # term (1), vote (2), commit index (3)
    CHECKSUM = 4
    SNAPSHOT = 5  # index (1), term (2), configuration (3)


class DamagedEtcdLog(ValueError):
    """The log is not as etcd writes it. The text says where."""


class EtcdEntry(NamedTuple):
    """An entry of etcd's log."""

    index: int  # type: ignore[assignment]  # the Raft term; it hides tuple.index, which is not used
    term: int
    type: int
    data: bytes
    written: int  # the number of its record


class SnapshotRecord(NamedTuple):
    """The record of a snapshot that the member made or received."""

    index: int  # type: ignore[assignment]  # as above
    term: int
    conf: bytes = b""  # voters (1), learners (2), outgoing voters (3); empty before etcd 3.5
    written: int = 0


@dataclass(slots=True)
class EtcdLog:
    """The Raft state of an etcd member."""

    member_id: int = 0
    cluster_id: int = 0
    term: int = 0
    vote: int = 0
    commit_index: int = 0
    entries: list[EtcdEntry] = field(default_factory=list)  # consecutive, up to the end of the log
    marks: list[SnapshotRecord] = field(default_factory=list)
    is_torn: bool = False  # something other than zeros follows the last valid record

    @property
    def snapshot(self) -> SnapshotRecord:
        """The newest snapshot. A snapshot counts only once a state record has committed its index."""
        return max((mark for mark in self.marks if mark.index <= self.commit_index), default=SnapshotRecord(0, 0))

    def after(self, index: int) -> list[EtcdEntry]:
        """The entries with a higher index."""
        return self.entries[max(0, index + 1 - self.entries[0].index) :] if self.entries else []

    def term_at(self, index: int) -> int | None:
        """The term of an entry; None if the log does not hold it."""
        is_held = self.entries and self.entries[0].index <= index <= self.entries[-1].index
        return self.entries[index - self.entries[0].index].term if is_held else None


def read(segments: Sequence[Path], applied_index: int) -> EtcdLog:
    """Read the segments in the order of their names. Raises DamagedEtcdLog or OSError.

    To bound the memory, entries up to `applied_index` keep only changes of members and possible requests of v2.
    """
    log = EtcdLog()
    for written, (kind, data) in enumerate(_records(segments, log)):
        try:
            _note(log, kind, fields(data), written, applied_index)
        except (ValueError, IndexError) as error:
            raise DamagedEtcdLog(f"record {written} is none of etcd's ({error})") from error
    if not log.member_id:
        raise DamagedEtcdLog("it names no member")
    return log


def _note(log: EtcdLog, kind: int, found: dict[int, Any], written: int, applied_index: int) -> None:
    match kind:
        case RecordType.ENTRY:
            index, data = _number(found, 3), _bytes(found, 4)
            if index <= applied_index and _number(found, 1) == NORMAL and not data.startswith(_V2_TAGS):
                data = b""
            position = index - log.entries[0].index if log.entries else 0
            del log.entries[position if 0 <= position <= len(log.entries) else 0 :]  # a gap follows a snapshot
            log.entries.append(EtcdEntry(index, _number(found, 2), _number(found, 1), data, written))
        case RecordType.STATE:
            log.term, log.vote, log.commit_index = _number(found, 1), _number(found, 2), _number(found, 3)
        case RecordType.SNAPSHOT:
            log.marks.append(SnapshotRecord(_number(found, 1), _number(found, 2), _bytes(found, 3), written))
        case RecordType.METADATA:
            ids = _number(found, 1), _number(found, 2)
            if log.member_id and ids != (log.member_id, log.cluster_id):
                raise ValueError("it names another member")
            log.member_id, log.cluster_id = ids
        case _:
            raise ValueError(f"type {kind}")


def _number(found: dict[int, Any], number: int) -> int:
    value = found.get(number, 0)
    if not isinstance(value, int) or value >> 64:
        raise ValueError(f"field {number} is no number")
    return value


def _bytes(found: dict[int, Any], number: int) -> bytes:
    value = found.get(number, b"")
    if not isinstance(value, bytes):
        raise ValueError(f"field {number} is a number")
    return value


def _records(segments: Sequence[Path], log: EtcdLog) -> Iterator[tuple[int, bytes]]:
    """Type and data of all records but the checksums. Sets `log.is_torn`."""
    crc = None  # older segments may have been deleted
    for path in segments:
        with path.open("rb") as file:
            size, offset = os.fstat(file.fileno()).st_size, 0
            while length := int.from_bytes(file.read(LENGTH_BYTES), "little"):
                record_bytes = length & (1 << 56) - 1
                frame_bytes = record_bytes + (length >> 56 & 7 if length >> 63 else 0)
                start = offset + LENGTH_BYTES
                is_cut = start + frame_bytes > size
                frame = b"" if is_cut else file.read(frame_bytes)
                if is_cut or (record := _checked(frame[:record_bytes], crc)) is None:
                    if path != segments[-1] or not (is_cut or _has_empty_sector(frame, start)):
                        raise DamagedEtcdLog(f"{path} has an invalid record at byte {offset}")
                    log.is_torn = True
                    return
                kind, crc, data = record
                if kind != RecordType.CHECKSUM:
                    yield kind, data
                offset = start + frame_bytes
            if path == segments[-1]:
                log.is_torn = not _is_blank(file)


def _checked(record: bytes, crc: int | None) -> tuple[int, int, bytes] | None:
    """Type, checksum and data of a record that continues the checksum `crc`; None for any other."""
    try:
        found = fields(record)
        kind, stated, data = _number(found, 1), _number(found, 2), _bytes(found, 3)
    except (ValueError, IndexError):
        return None
    if kind == RecordType.CHECKSUM:
        is_valid = crc in (None, stated) and not stated >> 32
    else:
        is_valid = crc is not None and google_crc32c.extend(crc, data) == stated
    return (kind, stated, data) if is_valid else None


def _has_empty_sector(frame: bytes, offset: int) -> bool:
    """Whether the part of a frame in one sector of the file is all zeros."""
    starts = range(-(offset % SECTOR_BYTES), len(frame), SECTOR_BYTES)
    return any(not any(frame[max(0, start) : start + SECTOR_BYTES]) for start in starts)


def _is_blank(file: BinaryIO) -> bool:
    while block := file.read(1 << 20):
        if block != bytes(len(block)):
            return False
    return True
