"""The layout of bbolt files, for the writer here and the reader of `quorateutl`.

Facts of the format (bbolt's page.go, meta.go, bucket.go): all pages have one size, and each has a 16-byte head. A page
that needs more room continues in the following pages (overflow). Two meta pages are written alternately and carry an
FNV-1a checksum. Branch and leaf elements follow the head. Each gives the position of its key relative to itself; the
value follows the key. A bucket is a leaf value that names its root page.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

HEAD: Final = Struct("<QHHI")  # page id, flags, count, overflow pages
META: Final = Struct("<IIIIQQQQQ")  # magic, version, page size, flags, root, sequence, freelist, high water, txid
CHECKSUM: Final = Struct("<Q")
LEAF: Final = Struct("<IIII")  # flags, position, key bytes, value bytes
BRANCH: Final = Struct("<IIQ")  # position, key bytes, page id
BUCKET: Final = Struct("<QQ")  # root page id, sequence
MAGIC: Final = 0xED0CDAED
VERSION: Final = 2
BRANCH_PAGE: Final = 0x01
LEAF_PAGE: Final = 0x02
META_PAGE: Final = 0x04
FREELIST_PAGE: Final = 0x10
IS_BUCKET: Final = 0x01  # flag of a leaf element


def fnv1a(content: bytes) -> int:
    """64-bit FNV-1a, the checksum of the meta pages."""
    state = 0xCBF29CE484222325
    for byte in content:
        state = (state ^ byte) * 0x100000001B3 & 0xFFFFFFFFFFFFFFFF
    return state
