"""The encoding of the log on disk, and the classification of damage. Pure.

A log is a sequence of segments. A segment is a 4 KiB header followed by records. One fsync writes one *batch*: entry
records and one STATE record, which contains the hard state and closes the batch. A batch without its STATE record is
void, because it was never acknowledged.

Three properties connect the records, so that damage is detected wherever it is:

- every record begins with the segment's nonce, which is new whenever a file is (re)used. The remains of a recycled file
  can therefore never be taken for records, and records after a damaged place are found by searching for four bytes;
- every entry has a chain hash over its predecessor's chain, its index, term and payload checksum. This detects lost,
  stale or reordered records that are valid by themselves;
- batches are numbered. Batch n+1 exists only because batch n was synced. A bad record is therefore the torn end of the
  log exactly if no part of a later batch follows. Otherwise an acknowledged batch is damaged.

A segment header describes the log at the start of the segment (last index, its term and chain, number of the last
batch). Entries of earlier segments beyond that index are void, so replacing entries across segments rewrites no file.

Rejected: a rolling checksum over everything, as in etcd, because single records could not be verified when read back.

An invalid last batch is either incomplete because of a crash, or was damaged after it was written. An interrupted write
leaves sectors with their old content: zeros, or the remains of a recycled file. Decay flips single bits. If flipping
one bit makes the whole batch valid, up to its end mark, the batch was damaged. There is one exception: a sector of
zeros that should contain only this one bit was never written.

Damage to more than one bit of the last batch cannot be distinguished from an interrupted write, and is treated as one.
An idle or closed log ends with an empty batch (`Wal.settle`), so this affects only the last moment before a crash. The
bit is never repaired: over a long payload other damage would sometimes look like a single bit.
"""

from __future__ import annotations

import mmap
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from hashlib import blake2b
from struct import Struct
from struct import error as struct_error
from typing import Final, NamedTuple

import google_crc32c

from quorate.consensus.raft.messages import Entry, HardState

HEADER_BYTES: Final = 4096
ALIGNMENT: Final = 8
SECTOR_BYTES: Final = 512  # a disk writes a whole sector or a part of it
RECORD_BYTES_MAX: Final = 1 << 30  # a greater length means damage
STATE_KIND: Final = 0x80  # local to this member; all entry kinds are smaller

_HEADER = Struct("<8sIIQQQQQQQ")  # magic, nonce, flags, cluster, member, seq, base index, term, chain, last batch
_MAGIC = b"QRWAL\x00\x00\x01"
_RESET = 1  # all earlier segments are void: the log starts at the base, after a snapshot
_CRC = Struct("<I")
_RECORD = Struct("<IIIIBBHIQQQQ")  # nonce, header crc, length, payload crc, kind, 0, 0, 0, batch, index, term, chain
_RECORD_TAIL = Struct("<IIBBHIQQQQ")  # the fields from the length on, which the header crc covers
_NONCE = Struct("<I")
_STATE = Struct("<QQII")  # vote, commit, entries in this batch, end mark
_STATE_READ = Struct("<QQI")
_END_MARK = 0x5A5A5A5A  # combined with the nonce, so that the remains of a recycled file never end a batch
_LINK = Struct("<QQQIB")  # chain before, index, term, payload crc, kind

RECORD_BYTES: Final = _RECORD.size
STATE_BYTES: Final = RECORD_BYTES + (_STATE.size + ALIGNMENT - 1) // ALIGNMENT * ALIGNMENT

Readable = bytes | mmap.mmap
PIECE_BYTES: Final = 1024 * 1024  # searched at a time
CASTAGNOLI: Final = 0x82F63B78
SEARCHED_BYTES_MAX: Final = 4 << 20  # takes about one second


class DamagedLog(Exception):
    """An acknowledged part of the log is unreadable. The text is one sentence with file and offset."""

    def __init__(self, file: str, offset: int, what: str) -> None:
        super().__init__(f"the log is damaged: {what} in {file} at offset {offset}")
        self.file = file
        self.offset = offset


class Base(NamedTuple):
    """The last entry before a part of the log."""

    index: int  # type: ignore[assignment]  # hides tuple.index, which is not used
    term: int
    chain: int


@dataclass(frozen=True, slots=True)
class SegmentHeader:
    """The header of a segment."""

    nonce: int
    cluster_id: int
    member_id: int
    seq: int
    base: Base
    batch: int  # number of the last batch before this segment
    reset: bool = False

    def pack(self) -> bytes:
        """Encode the header in HEADER_BYTES bytes."""
        fixed = _HEADER.pack(
            _MAGIC,
            self.nonce,
            _RESET if self.reset else 0,
            self.cluster_id,
            self.member_id,
            self.seq,
            *self.base,
            self.batch,
        )
        return (fixed + _CRC.pack(google_crc32c.value(fixed))).ljust(HEADER_BYTES, b"\0")

    @classmethod
    def unpack(cls, file: str, data: Readable) -> SegmentHeader:
        """Decode the result of `pack`. DamagedLog for anything else."""
        fixed = bytes(data[: _HEADER.size])
        crc = bytes(data[_HEADER.size : _HEADER.size + _CRC.size])
        if len(fixed) < _HEADER.size or fixed[:8] != _MAGIC or crc != _CRC.pack(google_crc32c.value(fixed)):
            raise DamagedLog(file, 0, "the segment header is unreadable")
        _, nonce, flags, cluster_id, member_id, seq, index, term, chain, batch = _HEADER.unpack(fixed)
        return cls(nonce, cluster_id, member_id, seq, Base(index, term, chain), batch, bool(flags & _RESET))


def link(chain: int, index: int, term: int, kind: int, payload_crc: int) -> int:
    """The chain hash of an entry whose predecessor has `chain`."""
    packed = _LINK.pack(chain, index, term, payload_crc, kind)
    return int.from_bytes(blake2b(packed, digest_size=8).digest(), "little")


class Encoded(NamedTuple):
    """An encoded batch."""

    data: bytes
    offsets: list[int]  # of the entries' records, from the start of `data`
    chains: list[int]  # of the entries


def encode_batch(nonce: int, batch: int, base: Base, entries: Sequence[Entry], state: HardState) -> Encoded:
    """Encode batch number `batch`: `entries`, which follow `base`, and the closing STATE record."""
    parts: list[bytes] = []
    offsets: list[int] = []
    chains: list[int] = []
    position = 0
    index, _, chain = base
    for index, term, kind, payload in entries:
        length = len(payload)
        payload_crc = google_crc32c.value(payload)
        chain = link(chain, index, term, kind, payload_crc)
        padding = -length % ALIGNMENT
        parts += (_record(nonce, length, payload_crc, kind, batch, index, term, chain), payload, bytes(padding))
        offsets.append(position)
        chains.append(chain)
        position += RECORD_BYTES + length + padding
    body = _STATE.pack(state.vote, state.commit, len(entries), nonce ^ _END_MARK)
    parts.append(
        _record(nonce, len(body), google_crc32c.value(body), STATE_KIND, batch, index, state.term, chain) + body
    )
    parts.append(bytes(-len(body) % ALIGNMENT))
    return Encoded(b"".join(parts), offsets, chains)


def _record(
    nonce: int, length: int, payload_crc: int, kind: int, batch: int, index: int, term: int, chain: int
) -> bytes:
    tail = _RECORD_TAIL.pack(length, payload_crc, kind, 0, 0, 0, batch, index, term, chain)
    return _NONCE.pack(nonce) + _CRC.pack(google_crc32c.value(tail)) + tail


class Record(NamedTuple):
    """A record with a valid header."""

    length: int
    payload_crc: int
    kind: int
    batch: int
    index: int  # type: ignore[assignment]  # hides tuple.index, which is not used
    term: int
    chain: int

    @property
    def size(self) -> int:
        return RECORD_BYTES + self.length + (-self.length % ALIGNMENT)


def read_record(data: Readable, offset: int, nonce: int) -> Record | None:
    """The record at `offset`; None if its header is invalid. The payload is not checked."""
    try:
        fields = _RECORD.unpack_from(data, offset)
    except struct_error:
        return None
    if fields[0] != nonce or fields[1] != google_crc32c.value(bytes(data[offset + 8 : offset + RECORD_BYTES])):
        return None
    _, _, length, payload_crc, kind, _, _, _, batch, index, term, chain = fields
    if length > RECORD_BYTES_MAX:
        return None
    return Record(length, payload_crc, kind, batch, index, term, chain)


def read_payload(data: Readable, offset: int, record: Record) -> bytes | None:
    """The payload of the record at `offset`; None if it is damaged."""
    start = offset + RECORD_BYTES
    payload = bytes(data[start : start + record.length])
    if len(payload) != record.length or google_crc32c.value(payload) != record.payload_crc:
        return None
    return payload


class Place(NamedTuple):
    """The position of an entry's record in its segment."""

    index: int  # type: ignore[assignment]  # hides tuple.index, which is not used
    term: int
    kind: int
    chain: int
    offset: int
    size: int  # of the whole record


class Tail(Enum):
    """The state of a segment's end."""

    CLEAN = "clean"
    TORN = "torn"  # the last write is incomplete or damaged, and no later batch follows


@dataclass(slots=True)
class SegmentContent:
    """The content of a segment."""

    places: list[Place]  # in the order written; a later entry replaces all earlier ones with the same or a higher index
    hard_state: HardState | None
    base: Base  # index, term and chain after the last valid batch
    batch: int
    end: int  # offset of the next batch
    tail: Tail
    last: int = HEADER_BYTES  # offset of the last valid batch; equal to `end` if there is none


def scan_segment(file: str, data: Readable, header: SegmentHeader) -> SegmentContent:
    """Read all valid batches of a segment. DamagedLog if a synced batch is damaged."""
    scan = SegmentContent([], None, header.base, header.batch, HEADER_BYTES, Tail.CLEAN)
    chains = {header.base.index: header.base.chain}
    while True:
        end = _scan_batch(file, data, header.nonce, scan, chains)
        if end is None:
            break
        scan.last, scan.end = scan.end, end
    scan.tail = _classify_tail(file, data, header.nonce, scan)
    return scan


def _scan_batch(file: str, data: Readable, nonce: int, scan: SegmentContent, chains: dict[int, int]) -> int | None:
    """Add the next batch to `scan`. Returns its end, or None if no complete batch follows."""
    offset = scan.end
    places: list[Place] = []
    pending = dict[int, int]()
    index, chain = scan.base.index, scan.base.chain
    term = scan.base.term
    while True:
        record = read_record(data, offset, nonce)
        if record is None or record.batch != scan.batch + 1:
            return None
        payload = read_payload(data, offset, record)
        if payload is None:
            return None
        if record.kind == STATE_KIND:
            break
        before = pending.get(record.index - 1, chains.get(record.index - 1))
        if before is None or record.chain != link(before, record.index, record.term, record.kind, record.payload_crc):
            raise DamagedLog(file, offset, f"entry {record.index} does not continue the log before it")
        index, term, chain = record.index, record.term, record.chain
        pending[index] = chain
        places.append(Place(index, term, record.kind, chain, offset, record.size))
        offset += record.size
    if len(payload) < _STATE_READ.size:
        raise DamagedLog(file, offset, "the end of a batch is cut short")
    vote, commit, count = _STATE_READ.unpack_from(payload)
    if count != len(places) or record.index != index or record.chain != chain:
        raise DamagedLog(file, offset, "a batch does not hold what its end says")
    scan.places += places
    chains.update(pending)
    scan.base = Base(index, term, chain)
    scan.hard_state = HardState(record.term, vote, commit)
    scan.batch += 1
    return offset + record.size


def _classify_tail(file: str, data: Readable, nonce: int, scan: SegmentContent) -> Tail:
    """Decide whether the data after the last valid batch was ever acknowledged."""
    needle = _NONCE.pack(nonce)
    tail = Tail.TORN if data[scan.end : scan.end + len(needle)] == needle else Tail.CLEAN
    for position in _occurrences(data, needle, scan.end):
        record = read_record(data, position, nonce)
        if record is not None:
            if record.batch > scan.batch + 1:
                raise DamagedLog(
                    file, scan.end, f"batch {scan.batch + 1} is unreadable although batch {record.batch} follows it"
                )
            if record.batch == scan.batch + 1:
                tail = Tail.TORN
    if has_rotted(data, scan.end, nonce, scan.batch + 1):
        raise DamagedLog(file, scan.end, f"one bit of batch {scan.batch + 1} has flipped")
    return tail


def _occurrences(data: Readable, needle: bytes, start: int) -> Iterator[int]:
    """The positions of `needle` from `start` on.

    Searches in copies, because before Python 3.11.4 `mmap.find` may read the byte after the mapping (CPython
    gh-105235).
    """
    for begin in range(start, len(data), PIECE_BYTES):
        piece = bytes(data[begin : begin + PIECE_BYTES + len(needle) - 1])
        position = -1
        while (position := piece.find(needle, position + 1)) >= 0:
            yield begin + position


def has_rotted(data: Readable, offset: int, nonce: int, batch: int) -> bool:
    """True if flipping a single bit makes the invalid batch at `offset` valid."""
    start = offset
    while True:
        record = read_record(data, offset, nonce)
        if record is None:
            turned = _turned_in_header(bytes(data[offset : offset + RECORD_BYTES]), nonce)
        elif record.batch != batch or (record.kind == STATE_KIND and read_payload(data, offset, record) is not None):
            return False
        elif read_payload(data, offset, record) is None:
            begin = offset + RECORD_BYTES
            turned = flipped_bit(bytes(data[begin : begin + record.length]), record.payload_crc)
            turned = turned + 8 * RECORD_BYTES if turned is not None else None
        else:
            offset += record.size
            continue
        if turned is None:
            return False
        place = offset + turned // 8
        sector = place - place % SECTOR_BYTES
        if not any(data[sector : sector + SECTOR_BYTES]):
            return False  # an interrupted write: this sector would contain a single bit only
        mended = bytearray(data[start:])
        mended[place - start] ^= 1 << turned % 8
        return _is_whole(bytes(mended), nonce, batch)


def _turned_in_header(header: bytes, nonce: int) -> int | None:
    """The flipped bit in a record's header; None if there is no single one."""
    if len(header) < RECORD_BYTES:
        return None
    found_nonce, found_crc = _RECORD.unpack(header)[:2]
    computed = google_crc32c.value(header[8:])
    wrong: int
    if found_nonce != nonce:
        wrong = found_nonce ^ nonce
        return wrong.bit_length() - 1 if is_one_bit(wrong) and computed == found_crc else None
    wrong = computed ^ found_crc
    if is_one_bit(wrong):
        return 32 + wrong.bit_length() - 1
    turned = flipped_bit(header[8:], found_crc)
    return turned + 64 if turned is not None else None


def _is_whole(data: bytes, nonce: int, batch: int) -> bool:
    """True if `data` begins with a complete batch of this number."""
    offset = 0
    while (record := read_record(data, offset, nonce)) is not None and record.batch == batch:
        if read_payload(data, offset, record) is None:
            return False
        if record.kind == STATE_KIND:
            return True
        offset += record.size
    return False


def flipped_bit(content: bytes, crc: int) -> int | None:
    """The single bit whose flip makes `content` match `crc`; None if there is none.

    Bits are numbered from the first byte on, the lowest bit of a byte first.
    """
    wanted = google_crc32c.value(content) ^ crc
    if wanted == 0 or len(content) > SEARCHED_BYTES_MAX:
        return None
    difference = CASTAGNOLI  # of the last bit; the loop goes to the front bit by bit
    for bit in reversed(range(8 * len(content))):
        if difference == wanted:
            return bit
        difference = difference >> 1 ^ CASTAGNOLI if difference & 1 else difference >> 1
    return None


def is_one_bit(number: int) -> bool:
    """True if exactly one bit is set."""
    return number != 0 and number & number - 1 == 0
