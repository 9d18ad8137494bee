"""Read an etcd database file: history, leases, users, and the checksums that etcd's tools print."""

from __future__ import annotations

import sqlite3
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from struct import Struct
from struct import error as StructError  # noqa: N812 - it is one
from typing import Final, Protocol

import google_crc32c
from google.protobuf.message import DecodeError

from quorate.proto import auth_pb2, kv_pb2
from quorate.storage.backup import importer, moments_backup, v2_backup
from quorate.storage.backup.bbolt.layout import HEAD, MAGIC
from quorate.storage.backup.bbolt.reader import BboltError, BboltFile
from quorate.storage.backup.importer import AuthData, CompactRevisions, EtcdRecord, TimeToLive
from quorate.wire.varints import read_varint

_REVISION: Final = Struct(">QcQ")
_TOMBSTONE: Final = b"t"
_NOT_ETCDS: Final = (  # raised by records that etcd would not write
    *(DecodeError, UnicodeDecodeError, StructError, IndexError, OverflowError, sqlite3.IntegrityError),
)
_META_PAGES: Final = (0, *(1 << bits for bits in range(9, 17)))  # the second meta page follows the first after one page


class EtcdBuckets(Protocol):
    """The content of an etcd database file, as `BboltFile` reads it."""

    def buckets(self) -> list[bytes]: ...
    def items(self, bucket: bytes) -> Iterator[tuple[bytes, bytes]]: ...


def is_etcd_file(path: Path) -> bool:
    """Whether the file is a bbolt database."""
    with path.open("rb") as file:
        return is_etcd_start(file.read(2 * _META_PAGES[-1]))


def is_etcd_start(start: bytes) -> bool:
    """Whether one of bbolt's two meta pages is among the first bytes of a file."""
    return any(start.startswith(MAGIC.to_bytes(4, "little"), page + HEAD.size) for page in _META_PAGES)


@contextmanager
def opened(path: Path) -> Iterator[BboltFile]:
    """Open the file for the block; BboltError for damaged pages and for records that etcd would not write."""
    with BboltFile(path) as file:
        try:
            yield file
        except _NOT_ETCDS as error:
            raise BboltError(f"{path} is damaged: it holds a record that is none of etcd's ({error})") from error


@dataclass(frozen=True, slots=True)
class EtcdContents:
    """The figures that etcdutl prints about a file."""

    hash: int
    revision: int
    live_keys: int
    size_bytes: int
    version: str


def contents(path: Path) -> EtcdContents:
    """Read the whole file; BboltError if it is damaged."""
    crc, revision = 0, 0
    live: set[bytes] = set()
    version = ""
    with opened(path) as file:
        for bucket in file.buckets():
            crc = int(google_crc32c.extend(crc, bucket))
            for key, value in file.items(bucket):
                crc = int(google_crc32c.extend(crc, key + value))
                if bucket == b"key":
                    revision = int.from_bytes(key[:8], "big")
                    user_key = kv_pb2.KeyValue.FromString(value).key
                    (live.discard if _is_tombstone(key) else live.add)(user_key)
                elif bucket == b"meta" and key == b"storageVersion":
                    version = value.decode()
        live.discard(b"")
        return EtcdContents(crc, revision, len(live), file.size_bytes, version)


def check_records(path: Path) -> None:
    """Decode the history, leases and users as `convert` does; BboltError if one is damaged."""
    with opened(path) as file:
        deque(_records(file), maxlen=0)
        _leases(file)
        _users(file)


def convert(path: Path, target: Path) -> None:
    """Write the contents of etcd's file to a Quorate database; BboltError if the file is damaged."""
    with opened(path) as file:
        write_database(file, target)


def write_database(file: EtcdBuckets, target: Path) -> None:
    """`convert` for a file that is `opened`."""
    importer.write(target, _records(file), _leases(file), _users(file), compactions(file))
    if moments_backup.NAME in file.buckets():
        moments_backup.restore(target, file.items(moments_backup.NAME))
    if v2_backup.NAME in file.buckets():
        v2_backup.restore(target, file.items(v2_backup.NAME))


def hash_kv(path: Path, revision: int, compact_revision: int) -> int:
    """HashKV at a revision, as a member with this file would return it."""
    with opened(path) as file:
        kept: dict[bytes, bytes] = {}  # user key: the record that is visible at the revision
        for key, value in file.items(b"key"):
            if int.from_bytes(key[:8], "big") > revision:
                break
            kept[kv_pb2.KeyValue.FromString(value).key] = key
        visible = {key for key in kept.values() if not _is_tombstone(key)}
        crc = int(google_crc32c.extend(0, b"key"))
        for key, value in file.items(b"key"):
            main = int.from_bytes(key[:8], "big")
            if main > revision:
                break
            if main > compact_revision or key in visible:
                crc = int(google_crc32c.extend(crc, key + value))
        return crc


def compactions(file: EtcdBuckets) -> CompactRevisions:
    """The latest compact revision, scheduled or finished, and the latest finished one."""
    meta = dict(file.items(b"meta"))
    scheduled, finished = (_main(meta.get(name)) for name in (b"scheduledCompactRev", b"finishedCompactRev"))
    return CompactRevisions(max(scheduled, finished), finished)


def _main(revision: bytes | None) -> int:
    return int.from_bytes(revision[:8], "big") if revision else -1


def _is_tombstone(key: bytes) -> bool:
    return len(key) > _REVISION.size and key.endswith(_TOMBSTONE)


def _records(file: EtcdBuckets) -> Iterator[EtcdRecord]:
    for key, value in file.items(b"key"):
        if len(key) < _REVISION.size:
            raise BboltError(f"the revision {key!r} is cut short")
        main, _, sub = _REVISION.unpack_from(key)
        yield EtcdRecord(main, sub, _is_tombstone(key), value)


def _leases(file: EtcdBuckets) -> dict[int, TimeToLive]:
    """Leases by id. A lease is a message of ID (1), TTL (2) and RemainingTTL (3), set only if it is shorter."""
    leases: dict[int, TimeToLive] = {}
    for _, value in file.items(b"lease"):
        fields = {1: 0, 2: 0, 3: 0}
        position = 0
        while position < len(value):
            tag, position = read_varint(value, position)
            fields[tag >> 3], position = read_varint(value, position)
        lease = fields[1] - (fields[1] >> 63 << 64)  # as a signed number
        leases[lease] = TimeToLive(fields[2], fields[3] or fields[2])
    return leases


def _users(file: EtcdBuckets) -> AuthData:
    auth = dict(file.items(b"auth"))
    return AuthData(
        auth.get(b"authEnabled") == b"\x01",
        int.from_bytes(auth.get(b"authRevision", b"\x01"), "big"),
        [auth_pb2.User.FromString(value) for _, value in file.items(b"authUsers")],
        [auth_pb2.Role.FromString(value) for _, value in file.items(b"authRoles")],
    )
