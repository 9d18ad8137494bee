"""Transfer of a backup from storage to an api worker. The worker listens on a Unix socket; a process of storage sends.

The stream holds the size of the file (`SIZE`), the file, and its SHA-256. A stream that ends earlier is a failure.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

STORAGE_VERSION: Final = "3.6.0"  # of the file; etcd 3.6 cannot read a higher one, and etcd 3.7 raises it
SIZE: Final = Struct("<Q")
DIGEST_BYTES: Final = 32
_PATH_BYTES: Final = Struct("<H")


def pack_order(target: str, members: bytes) -> bytes:
    """Pack the body of Op.BACKUP: the path of the socket, and the members as a MemberListResponse."""
    path = target.encode()
    return _PATH_BYTES.pack(len(path)) + path + members


def unpack_order(body: bytes) -> tuple[str, bytes]:
    """Unpack the body of Op.BACKUP."""
    (length,) = _PATH_BYTES.unpack_from(body)
    end = _PATH_BYTES.size + length
    return body[_PATH_BYTES.size : end].decode(), body[end:]
