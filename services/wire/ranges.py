"""The half-open ranges of keys in etcd's requests."""

from __future__ import annotations

from struct import Struct
from typing import Final, NamedTuple

OPEN_END: Final = b"\0"  # as range_end: every key from `key` on
_HEAD: Final = Struct("<QIBII")  # revision, keys, whether there are more, bytes of the last key and of the header
CHUNK_BYTES_MAX: Final = 4 * 1024 * 1024  # of key-value pairs; only a single larger pair may exceed it


def prefix_end(prefix: bytes) -> bytes:
    """The range_end for all keys with this prefix. OPEN_END if no key is greater than all of them."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes((stem[-1] + 1,)) if stem else OPEN_END


class RangeChunk(NamedTuple):
    """A part of a range, as KV.RangeStream reads it from storage: some keys in order, and where the next part begins.

    `api` requests one part after the other. So only one part is in memory, and a slow client delays nobody else. The
    first answer gives the revision at which the others are read.
    """

    revision: int  # of the store when it read this part
    keys: int
    has_more: bool
    last_key: bytes  # empty without keys
    header: bytes  # field 1 of a RangeResponse
    pairs: bytes  # its fields 2, one after the other

    def pack(self) -> bytes:
        head = _HEAD.pack(self.revision, self.keys, self.has_more, len(self.last_key), len(self.header))
        return b"".join((head, self.last_key, self.header, self.pairs))

    @classmethod
    def unpack(cls, body: bytes) -> RangeChunk:
        revision, keys, has_more, key_bytes, header_bytes = _HEAD.unpack_from(body)
        header_at = _HEAD.size + key_bytes
        pairs_at = header_at + header_bytes
        return cls(
            revision, keys, bool(has_more), body[_HEAD.size : header_at], body[header_at:pairs_at], body[pairs_at:]
        )
