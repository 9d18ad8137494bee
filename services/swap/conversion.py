"""Replaces the files of an etcd member by Quorate's. The originals stay in a folder of their own directory.

One rename decides: that of the new database over etcd's. Before it, etcd's files are untouched, and the next attempt
discards the drafts. After it, etcd cannot open the database, and the next start completes the remaining moves. No file
leaves its directory tree, because the directories of the database and of the log may be volumes.

| step | beside the database | beside the log |
|---|---|---|
| 1 | `converting` gets the new database and a link to etcd's | `converting` gets the new log |
| 2 | **the new database replaces `db`** | |
| 3 | etcd's snapshots move into `converting` | etcd's files move into `etcd-original` |
| 4 | | `converting` becomes `converted`, and its files move up |
| 5 | `converting` becomes `etcd-original` | |
"""

from __future__ import annotations

import fcntl
import os
import shutil
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from quorate.consensus.log.segments import DIRECTORY_MODE, write_durably
from quorate.consensus.log.wal import SEGMENT_BYTES, Wal, batch_bytes
from quorate.consensus.members.meta import MetaFiles
from quorate.node import logs
from quorate.node.disk.directories import sync_directory
from quorate.node.launcher.etcd_data import is_etcds_database
from quorate.node.places import CONVERTING, ETCDS_FILES, REVERTING, SEGMENT_VARIABLE, SWAPPED
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2
from quorate.storage.backup import etcd_reader, restoration
from quorate.storage.backup.bbolt.reader import BboltFile
from quorate.swap import dry_run, etcd_member, moves, undo
from quorate.swap.etcd_member import EtcdMember
from quorate.swap.refusal import BY_FILE, REPLACE, SwapRefused
from quorate.wire import system
from quorate.wire.varints import fields, varint

log = logs.named()

NEW_DATABASE: Final = "new.db"
CONVERTED: Final = "converted"
QUOTA_SHARE: Final = 0.9  # small records take more room than in etcd
PROGRESS_S: Final = 2.0  # between two lines of the log


def convert(config: Config) -> None:
    """Convert a member whose directories the caller has locked, or complete an interrupted conversion.

    Raises SwapRefused, and the errors of damaged files and of the disk. Until step 2, etcd's files are unchanged.
    """
    directory = config.database_path.parent
    if is_etcds_database(config.database_path):
        with config.database_path.open("rb") as original:
            try:
                fcntl.flock(original, fcntl.LOCK_EX | fcntl.LOCK_NB)  # etcd holds this lock while it runs
            except BlockingIOError:
                raise SwapRefused("an etcd is running on it", "stop that first") from None
            _prepare(config)
            (directory / CONVERTING / NEW_DATABASE).rename(config.database_path)
    elif (directory / REVERTING).exists():
        raise SwapRefused("`quorateutl unswap` was interrupted", "run it again")
    elif (directory / CONVERTING / NEW_DATABASE).exists():
        raise SwapRefused(f"{config.database_path} was lost after an interrupted conversion", REPLACE)
    sync_directory(directory)
    _complete(config)
    originals = [str(place / ETCDS_FILES) for place in (directory, config.wal_path)]
    log.info("converted the data of etcd", originals=originals)


def _prepare(config: Config) -> None:
    directory = config.database_path.parent
    drafts = directory / CONVERTING, config.wal_path / CONVERTING
    if config.force_new_cluster:
        raise SwapRefused("--force-new-cluster is set", "drop the flag")
    if directory.samefile(config.wal_path):
        raise SwapRefused("its log and its database are in one directory", BY_FILE)
    for place in (directory / ETCDS_FILES, config.wal_path / ETCDS_FILES):
        if place.exists():
            raise SwapRefused(f"{place} is left from an earlier conversion", "move it away")
    log.info("converting the data of etcd", data_dir=config.data_dir)
    member = etcd_member.read(config)
    _remove(*drafts, directory / REVERTING)
    try:
        for draft in drafts:
            draft.mkdir(mode=DIRECTORY_MODE)
        _write_database(member, drafts[0] / NEW_DATABASE, config.quota_bytes)
        _write_log(member, drafts[1])
        _keep(config.database_path, drafts[0] / config.database_path.name)
        for made in (*drafts, directory, config.wal_path):
            sync_directory(made)
    except BaseException:
        _remove(*drafts)
        raise


def _remove(*directories: Path) -> None:
    for directory in filter(Path.exists, directories):
        shutil.rmtree(directory)


def _keep(database: Path, second_name: Path) -> None:
    try:
        second_name.hardlink_to(database)
    except OSError:  # the file system has no links
        shutil.copyfile(database, second_name)
        with second_name.open("rb") as copy:
            os.fsync(copy.fileno())


class _Source:
    """etcd's database as it is converted: with progress in the log, and each lease with its whole TTL.

    A checkpoint has shortened the stored time of a lease, and the entry that takes this back is not translated.
    """

    def __init__(self, file: BboltFile) -> None:
        self._file = file

    def buckets(self) -> list[bytes]:
        """No optional buckets: etcd carries along those of a restored backup of Quorate, and they are out of date."""
        return []

    def items(self, bucket: bytes) -> Iterator[tuple[bytes, bytes]]:
        items = self._file.items(bucket)
        if bucket == b"lease":
            return ((key, _without_checkpoint(value)) for key, value in items)
        return self._logged(items) if bucket == b"key" else items

    def _logged(self, items: Iterable[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
        read_bytes, due = 0, system.clock.monotonic() + PROGRESS_S
        for key, value in items:
            yield key, value
            read_bytes += len(value)
            if (now := system.clock.monotonic()) >= due:
                due = now + PROGRESS_S
                log.info("converting the history", read_bytes=read_bytes, file_bytes=self._file.size_bytes)


def _without_checkpoint(lease: bytes) -> bytes:
    found = fields(lease)
    return b"\x08" + varint(found.get(1, 0)) + b"\x10" + varint(found.get(2, 0))


def _write_database(member: EtcdMember, target: Path, quota_bytes: int | None) -> None:
    meta = member.meta
    with etcd_reader.opened(member.database) as file:
        etcd_reader.write_database(_Source(file), target)
        alarms = [(found.get(2, 0), found.get(1, 0)) for found in (fields(key) for key, _ in file.items(b"alarm"))]
        has_auth = dict(file.items(b"auth")).get(b"authEnabled") == b"\1"
    size_bytes, is_full = target.stat().st_size, any(kind == rpc_pb2.NOSPACE for kind, _ in alarms)
    if quota_bytes is not None and size_bytes > QUOTA_SHARE * quota_bytes and not is_full:
        reason = f"Quorate needs {size_bytes} bytes for its data, and would soon refuse writes"
        raise SwapRefused(reason, f"give all members --quota-backend-bytes={2 * size_bytes}, or compact etcd first")
    restoration.place(target, meta.snapshot_index, meta.snapshot_term, meta.membership.cluster_id, alarms)
    dry_run.check(target, member.entries, has_auth or bool(alarms))


def _write_log(member: EtcdMember, directory: Path) -> None:
    meta, state = member.meta, member.hard_state
    segment_bytes = int(os.environ.get(SEGMENT_VARIABLE, SEGMENT_BYTES))
    MetaFiles(directory).write(meta)
    wal = Wal.create(directory, meta.membership.cluster_id, meta.member_id, segment_bytes)
    try:
        before = state._replace(commit=meta.snapshot_index)
        wal.reset(meta.snapshot_index, meta.snapshot_term, before)
        batch, size = [], 0
        for entry in member.entries:
            batch.append(entry)
            size += batch_bytes([entry])
            if size > segment_bytes // 8:
                wal.append(batch, before)
                batch, size = [], 0
        wal.append(batch, state)
        wal.append([], state)  # so that damage to the last entries is not taken for an interrupted write
        write_durably(directory / SWAPPED, undo.promises(wal, meta))
    finally:
        wal.abandon()


def _complete(config: Config) -> None:
    """Steps 3 to 5. Each of them can be repeated."""
    directory, wal = config.database_path.parent, config.wal_path
    if not any((wal / name).exists() for name in (CONVERTING, CONVERTED, SWAPPED)):
        raise SwapRefused(
            f"its conversion was interrupted, and the log is not in {wal}", "give the same --wal-dir again"
        )
    moves.move(filter(moves.is_etcds_snapshot, moves.files(directory)), directory / CONVERTING)
    if (wal / CONVERTING).exists():
        (wal / ETCDS_FILES).mkdir(mode=DIRECTORY_MODE, exist_ok=True)
        moves.move(moves.files(wal), wal / ETCDS_FILES)
        (wal / CONVERTING).rename(wal / CONVERTED)
        sync_directory(wal)
    if (wal / CONVERTED).exists():
        moves.move(moves.files(wal / CONVERTED), wal)
        (wal / CONVERTED).rmdir()
    sync_directory(wal)
    (directory / CONVERTING).rename(directory / ETCDS_FILES)
    sync_directory(directory)
