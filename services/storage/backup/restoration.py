"""Turns a backup into the database of a new member: keys, leases and users stay, data of the old cluster is removed.

The last 32 bytes of a backup are the SHA-256 of everything before them. A file from a data directory has no such
digest. Its latest transactions may be in a second file, the WAL, which is read as well if it is there.

The new database has a log index, and the log of the new cluster begins after this index. So a member without this data
can never be brought up to date from the log alone.
"""

from __future__ import annotations

import hashlib
import os
import shutil
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

import google_crc32c

from quorate.node.disk.directories import sync_directory
from quorate.proto.kv_pb2 import KeyValue
from quorate.storage.db import schema, snapshot
from quorate.storage.db.database import checked
from quorate.storage.db.records import parsed
from quorate.storage.machine import lineage
from quorate.storage.mvcc import hashkv, moments
from quorate.wire.lineage import NO_ENTRY, Lineage
from quorate.wire.messages import MAIN_SHIFT

DIGEST_BYTES: Final = 32
UNIT_BYTES: Final = 512  # a backup is a multiple of this size plus a digest; a plain database file has no digest
_BLOCK_BYTES: Final = 1 << 20
_SQLITE_MAGIC: Final = b"SQLite format 3\0"
_LIVE_KEYS: Final = "SELECT count(*) FROM (SELECT max(id) AS id FROM history GROUP BY key) WHERE id & 1 = 0"
_LIVE_RECORDS: Final = """
SELECT h.* FROM (SELECT key, max(id) AS id FROM history WHERE substr(key, 1, ?) = ? GROUP BY key) AS newest
JOIN history AS h USING (id) WHERE h.id & 1 = 0 ORDER BY newest.key
"""
_DELETE_SUPERSEDED: Final = "DELETE FROM history WHERE id IN (SELECT prev FROM history WHERE id >= ? AND id < ?)"
_DELETE_TOMBSTONES: Final = "DELETE FROM history WHERE id >= ? AND id < ? AND id & 1"


@dataclass(frozen=True, slots=True)
class Digests:
    """The digest stored in a file and the actual one. `stated` is empty if the file has none."""

    stated: bytes
    actual: bytes
    content_bytes: int


def digests(path: Path) -> Digests:
    """Read a backup once and compute its digest."""
    size = path.stat().st_size
    content_bytes = size - DIGEST_BYTES if size % UNIT_BYTES == DIGEST_BYTES else size
    hasher = hashlib.sha256()
    with path.open("rb") as file:
        left = content_bytes
        while left and (block := file.read(min(left, _BLOCK_BYTES))):
            hasher.update(block)
            left -= len(block)
        return Digests(file.read(), hasher.digest(), content_bytes)


def checksum(path: Path, content_bytes: int) -> int:
    """CRC-32C of the first bytes of a file and of the WAL beside it."""
    crc = 0
    parts = [(path, content_bytes)]
    if schema.has_wal(path):
        parts.append((schema.wal_of(path), schema.wal_of(path).stat().st_size))
    for part, left in parts:
        with part.open("rb") as file:
            while left and (block := file.read(min(left, _BLOCK_BYTES))):
                crc = int(google_crc32c.extend(crc, block))
                left -= len(block)
    return crc


def may_lack_writes(path: Path) -> bool:
    """Whether the file was probably copied from a data directory without its WAL.

    Only a stopped member has no WAL. A file that is still in its data directory has lost none.
    """
    if schema.wal_of(path).exists() or path.absolute().parts[-3:-1] == ("member", "snap"):
        return False
    with path.open("rb") as file:
        head = file.read(snapshot.JOURNAL_MODE_OFFSET + 2)
    return head.startswith(_SQLITE_MAGIC) and head.endswith(snapshot.WAL_MODE)


def copy(path: Path, content_bytes: int, target: Path) -> None:
    """Write the database to a new file, from a backup or from a data directory's file and its WAL."""
    if schema.has_wal(path):
        with closing(schema.open_reader(path)) as connection:
            connection.execute("VACUUM INTO CAST(? AS TEXT)", (bytes(target.absolute()),))
    else:
        shutil.copyfile(path, target)
        os.truncate(target, content_bytes)
    target.chmod(0o600)


@dataclass(frozen=True, slots=True)
class Contents:
    """Summary of a database."""

    revision: int
    compact_revision: int  # -1 if there was no compaction
    live_keys: int


def contents(path: Path) -> Contents:
    """Read the summary of a database or backup. DamagedDatabase if it is not a database of ours or is damaged."""
    schema.check(path)
    with closing(schema.open_reader(path)) as connection:
        connection.execute("BEGIN")  # a running member may be writing to the file
        _, _, revision, compact_revision, _ = schema.marks(connection)
        revisions = main = 0
        for record, *_ in checked(connection.execute("SELECT * FROM history ORDER BY id")):
            if record >> MAIN_SHIFT != main:
                main = record >> MAIN_SHIFT
                revisions += main > compact_revision
        if schema.has_wal(path) and revisions != revision - max(1, compact_revision):
            raise schema.DamagedDatabase(
                f"the database {path} and its WAL are of different moments: copy both while the member is stopped,"
                " or use `quoratectl snapshot save`"
            )
        (live_keys,) = connection.execute(_LIVE_KEYS).fetchone()
        schema.check_records(connection, revision)
        return Contents(revision, compact_revision, live_keys)


@contextmanager
def live_pairs(path: Path, prefix: bytes) -> Iterator[tuple[int, Iterator[KeyValue]]]:
    """The revision of a database, and its pairs below a prefix in key order. DamagedDatabase."""
    with closing(schema.open_reader(path)) as connection:
        connection.execute("BEGIN")  # a running member may be writing to the file
        revision = schema.marks(connection)[2]
        rows = checked(connection.execute(_LIVE_RECORDS, (len(prefix), prefix)))
        yield revision, (parsed(blob) for *_, blob in rows)


class TableSize(NamedTuple):
    """The size of a table. `bytes` counts the content of its texts and blobs, without SQLite's own bytes."""

    name: str
    rows: int
    bytes: int


def table_sizes(path: Path) -> list[TableSize]:
    """All tables of a database, by name. DamagedDatabase if it is not a database of ours."""
    import sqlite_utils  # 12 MB, which a node never needs

    schema.check_ours(path)
    with closing(schema.open_reader(path)) as connection:
        database = sqlite_utils.Database(connection, execute_plugins=False)
        connection.execute("BEGIN")  # a running member may be writing to the file
        sizes = []
        for table in database.tables:
            lengths = [f"total(length(CAST({one.name} AS BLOB)))" for one in table.columns if one.type != "INTEGER"]
            (row,) = table.rows_where(select=f"count(*) AS count, {' + '.join(lengths) or 0} AS content")
            sizes.append(TableSize(table.name, row["count"], int(row["content"])))
        return sorted(sizes)


def hash_of(path: Path, revision: int, compact_revision: int) -> int:
    """HashKV of a database or backup at a revision."""
    return hashkv.hash_kv(path, compact_revision, revision + 1 << MAIN_SHIFT)


def finish_compaction(path: Path) -> None:
    """Delete the records that a closed database has only for revisions below its compact revision, and shrink it.

    A member would do so after its start, but until then they would count against its quota.
    """
    with closing(schema.open_writer(path)) as connection:
        _, _, _, scheduled, finished = schema.marks(connection)
        if finished == scheduled:
            return
        connection.execute("PRAGMA journal_mode = OFF")  # the caller deletes the file after a failure
        connection.execute("PRAGMA cache_spill = ON")
        connection.execute("BEGIN IMMEDIATE")
        first = max(0, finished) << MAIN_SHIFT
        connection.execute(_DELETE_SUPERSEDED, (first, scheduled + 1 << MAIN_SHIFT))
        connection.execute(_DELETE_TOMBSTONES, (first, scheduled << MAIN_SHIFT))
        connection.execute("UPDATE state SET finished_compact_revision = scheduled_compact_revision")
        schema.seal(connection)
        connection.execute("COMMIT")
        connection.executescript("PRAGMA incremental_vacuum")


def is_unused(path: Path) -> bool:
    """Whether a database has applied no command since `renew`."""
    with closing(schema.open_reader(path)) as connection:
        return lineage.stored(connection).is_restored


def place(path: Path, index: int, term: int, cluster_id: int, alarms: Iterable[tuple[int, int]]) -> None:
    """Turn a closed database into the state of an existing cluster after a log entry. It is synced when this returns.

    `alarms` has pairs of kind and member id. The lineage gets no witness: other members may still hold this entry.
    """
    rows = [
        schema.checksummed((kind, member_id - (member_id >> 63 << 64))) for kind, member_id in alarms
    ]  # as signed ids
    with closing(schema.open_writer(path)) as connection:
        connection.execute("PRAGMA synchronous = FULL")
        connection.execute("BEGIN IMMEDIATE")
        connection.executemany("INSERT INTO alarm VALUES (?, ?, ?)", rows)
        connection.execute(lineage.WRITE, lineage.row_of(Lineage(cluster_id)))
        connection.execute("UPDATE state SET applied_index = ?, applied_term = ?", (index, term))
        schema.seal(connection)
        connection.execute("COMMIT")
        connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    with path.open("rb") as file:
        os.fsync(file.fileno())


def renew(path: Path, index: int, term: int, bump: int = 0, mark_compacted: bool = False, cluster_id: int = 0) -> None:
    """Turn a closed database into the start of a new cluster. It is synced when this returns.

    `bump` is added to the revision, so that it is above every revision that the old cluster issued after the backup.
    With `mark_compacted`, everything up to the new revision is compacted, so that older watches end with an error.
    Alarms are deleted: they name members that no longer exist, and all new members start with the same data. Tokens are
    deleted, too. The database names `cluster_id` afterwards, or no cluster if that is 0.
    """
    with closing(schema.open_writer(path)) as connection:
        connection.execute("PRAGMA synchronous = FULL")
        connection.execute("BEGIN IMMEDIATE")
        connection.execute("DELETE FROM alarm")
        connection.execute("DELETE FROM renewal")  # they refer to the old cluster's log
        connection.execute(lineage.WRITE, lineage.row_of(Lineage(cluster_id, index, NO_ENTRY)))
        connection.execute("DELETE FROM auth WHERE kind = 'token'")
        connection.execute("UPDATE state SET applied_index = ?, applied_term = ?", (index, term))
        connection.execute("UPDATE state SET revision = revision + ?", (bump,))
        moments.interrupt(connection)
        if mark_compacted:
            connection.execute("UPDATE state SET scheduled_compact_revision = revision")
        schema.seal(connection)
        schema.marks(connection)
        connection.execute("COMMIT")
        connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    sync_directory(path.parent)
