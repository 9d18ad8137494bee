"""Recognizes a data directory of etcd, and one that `etcdutl snapshot restore` made and no etcd has used.

The second kind founds a cluster from its database alone (`ctl/files/adoption.py`). A member that has run continues its
cluster, with its log (`swap`).
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from struct import Struct
from struct import error as StructError  # noqa: N812 - it is one
from typing import Any, Final, NamedTuple

from quorate.node.disk.directories import sync_directory
from quorate.node.places import ADOPTION, CONVERTING, REVERTING
from quorate.node.settings.config import Config
from quorate.wire.varints import fields

BBOLT_MARK: Final = (0xED0CDAED).to_bytes(4, sys.byteorder)  # after the header of the page
BBOLT_MARK_AT: Final = 16

# etcd's log: each record has a length, whose highest byte tells the padding, and then a type (1) and data (3).
_LENGTH: Final = Struct("<Q")
_METADATA, _ENTRY, _STATE, _SNAPSHOT = 1, 2, 3, 5
_CONF_CHANGE: Final = 1
_RECORD_BYTES_MAX: Final = 1 << 20  # far above the record of a member


class RestoredCluster(NamedTuple):
    """The cluster that a restore founded."""

    cluster_id: int
    member_id: int  # of this directory
    members: list[dict[str, Any]]  # with id, peerURLs and name


def is_etcds_database(path: Path) -> bool:
    """Whether the file is a bbolt database, etcd's format: its first page has bbolt's magic number."""
    try:
        with path.open("rb") as file:
            return file.read(len(BBOLT_MARK) + BBOLT_MARK_AT)[BBOLT_MARK_AT:] == BBOLT_MARK
    except OSError:
        return False


def needs_conversion(config: Config) -> bool:
    """Whether the member has etcd's database and a log, or the remains of an interrupted conversion."""
    if is_etcds_database(config.database_path):
        return any(config.wal_path.glob("*.wal"))
    return any(config.database_path.with_name(name).exists() for name in (CONVERTING, REVERTING))


def restored_cluster(config: Config) -> RestoredCluster | None:
    """The cluster in a directory that etcdutl restored and that can be taken over; None for any other directory."""
    if config.wal_dir or not is_etcds_database(config.database_path):
        return None
    try:
        (log,) = config.wal_path.glob("*.wal")
        return _unused(log)
    except (OSError, ValueError, LookupError, TypeError, StructError):
        return None


def complete_adoption(data_dir: Path) -> None:
    """Put the converted member in its place once the original has left it. A kill may fall between the two steps."""
    converted, member = data_dir / ADOPTION / "member", data_dir / "member"
    if converted.is_dir() and not member.exists():
        converted.rename(member)
        sync_directory(data_dir)
        with suppress(OSError):
            converted.parent.rmdir()


def _unused(log: Path) -> RestoredCluster | None:
    """A restore writes one entry of term 1 for each member, and a snapshot behind them. Any start adds a later term."""
    metadata, members, snapshot_index = {}, [], 0
    for kind, data in _records(log):
        if kind == _METADATA:
            metadata = data
        elif kind == _SNAPSHOT:
            snapshot_index = data.get(1, 0)
        elif kind == _STATE and data.get(1) != 1:
            return None
        elif kind == _ENTRY:
            if (data.get(1), data.get(2)) != (_CONF_CHANGE, 1):
                return None
            members.append(json.loads(fields(data[4])[4]))
    return RestoredCluster(metadata[2], metadata[1], members) if 0 < snapshot_index == len(members) else None


def _records(log: Path) -> Iterator[tuple[int, dict[int, Any]]]:
    with log.open("rb") as file:
        while (head := file.read(_LENGTH.size)).strip(b"\0"):
            (length,) = _LENGTH.unpack(head)
            size, padding = length & (1 << 56) - 1, length >> 56 & 7
            if size > _RECORD_BYTES_MAX:
                raise ValueError("no record of a restore")
            record = fields(file.read(size + padding)[:size])
            yield record[1], fields(record.get(3, b""))
