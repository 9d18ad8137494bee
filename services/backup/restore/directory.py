"""Creates the data directory of one member of a new cluster from a backup.

The data is written to a temporary directory beside the target, which is renamed as the last step. So an interrupted
restore leaves nothing from which a node would start.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from quorate.consensus.log.segments import write_durably
from quorate.consensus.members.membership import Meta
from quorate.consensus.start import new_cluster as log
from quorate.node.disk.directories import sync_directory
from quorate.node.launcher import run_directory
from quorate.node.places import ETCDS_MEMBER, LOCK_FILE, RESTORED_FROM, RUN_LINK
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.config import Config
from quorate.storage.backup import etcd_reader
from quorate.storage.backup import restoration as database
from quorate.storage.db import schema

DRAFT: Final = "restoring"
AT_START: Final = "restoring-at-start"
LOG_BEGUN: Final = "restoring-wal-dir"  # marks a data directory whose log, in another directory, is incomplete
OF_VOLUMES: Final = ("lost+found", ".snapshot", ".zfs")  # may exist at the top of a file system
OF_NODES: Final = (RUN_LINK, LOCK_FILE, "fixtures", ETCDS_MEMBER)  # fixtures: the certificates of --auto-tls
DIRECTORY_MODE: Final = 0o700


@dataclass(frozen=True, slots=True)
class RestoreOptions:
    """The options of a restore besides the target and the member."""

    skip_hash_check: bool = False
    bump_revision: int = 0
    mark_compacted: bool = False


def restore(backup: Path, config: Config, options: RestoreOptions, meta: Meta | None = None) -> Meta:
    """Create the data directory that `config` names. Returns the initial membership. OperatorError,
    DamagedDatabase or BboltError if that fails.
    """
    check_free(config)
    meta = meta or log.beginning(config)
    found = database.digests(backup)
    if not options.skip_hash_check:
        check_digest(found)
    create(config, options, meta, partial(_write_database, backup, found.content_bytes))
    return meta


def check_free(config: Config) -> None:
    """OperatorError if the directories that `config` names hold data."""
    directory = Path(config.data_dir)
    if directory.exists() and not _is_free(directory):
        raise OperatorError(f'data-dir "{directory}" not empty or could not be read')
    if config.wal_dir and not _is_empty(config.wal_path) and not _is_begun(directory / LOG_BEGUN, config.wal_path):
        raise OperatorError(f'wal-dir "{config.wal_path}" exists')


def create(config: Config, options: RestoreOptions, meta: Meta, write_database: Callable[[Path], None]) -> None:
    """Create the data directory after `check_free`. `write_database` gets a path in an empty directory."""
    directory = Path(config.data_dir)
    begun = directory / LOG_BEGUN
    draft = directory / DRAFT
    shutil.rmtree(draft, ignore_errors=True)
    directory.mkdir(mode=DIRECTORY_MODE, parents=True, exist_ok=True)
    try:
        target = draft / config.database_path.relative_to(config.member_path)
        target.parent.mkdir(mode=DIRECTORY_MODE, parents=True)
        write_database(target)
        _renew(target, options, meta)
        if config.wal_dir:
            _begin(begun, config.wal_path)
        log.write_log(config.wal_path if config.wal_dir else draft / "wal", meta)
        for made in (draft, config.wal_path.parent) if config.wal_dir else (draft,):
            sync_directory(made)
        draft.rename(config.member_path)
    except BaseException:
        shutil.rmtree(draft, ignore_errors=True)
        raise
    sync_directory(directory)
    begun.unlink(missing_ok=True)
    sync_directory(directory.parent)


def draft_database(config: Config) -> Path:
    """The place of a draft for a member whose directories exist already, and are locked by its launcher."""
    (draft := Path(config.data_dir) / AT_START).mkdir(mode=DIRECTORY_MODE)
    sync_directory(draft.parent)
    return draft / config.database_path.name


def install_draft(config: Config, options: RestoreOptions, meta: Meta) -> None:
    """Make the draft the member's database, and write its log. Until the log exists, `clear_draft` undoes this."""
    draft = Path(config.data_dir) / AT_START
    _renew(draft / config.database_path.name, options, meta)
    for name in (RESTORED_FROM, config.database_path.name):
        (draft / name).rename(config.database_path.with_name(name))
    sync_directory(config.database_path.parent)
    log.write_log(config.wal_path, meta)
    shutil.rmtree(draft)
    sync_directory(draft.parent)


def clear_draft(config: Config) -> bool:
    """Remove an unfinished restore of a member that has no log. Returns whether the member has no database then."""
    draft, path = Path(config.data_dir) / AT_START, config.database_path
    if draft.exists():
        if not path.exists() or database.is_unused(path):
            for installed in (path, *path.parent.glob(f"{path.name}-*"), path.with_name(RESTORED_FROM)):
                installed.unlink(missing_ok=True)
            sync_directory(path.parent)
        shutil.rmtree(draft)
    return not path.exists()


def _renew(target: Path, options: RestoreOptions, meta: Meta) -> None:
    target.with_name(RESTORED_FROM).touch()
    index, cluster_id = meta.snapshot_index, meta.membership.cluster_id
    database.renew(target, index, log.FIRST_TERM, options.bump_revision, options.mark_compacted, cluster_id)


def check_digest(found: database.Digests) -> None:
    """OperatorError unless the file ends with the SHA-256 of its other bytes."""
    if not found.stated:
        raise OperatorError("snapshot missing hash but --skip-hash-check=false")
    if found.stated != found.actual:
        stated, actual = (_as_go(digest) for digest in (found.stated, found.actual))
        raise OperatorError(f"expected sha256 {stated}, got {actual}")


def _as_go(digest: bytes) -> str:
    return "[" + " ".join(map(str, digest)) + "]"


def _is_free(directory: Path) -> bool:
    """Whether a data directory holds no data: at most what a node or an interrupted restore has left."""
    return _holds_only(directory, {DRAFT, AT_START, LOG_BEGUN, f"{LOG_BEGUN}.tmp", *OF_NODES, *OF_VOLUMES})


def _is_empty(log_directory: Path) -> bool:
    return not log_directory.exists() or _holds_only(log_directory, {LOCK_FILE, *OF_VOLUMES})


def _holds_only(directory: Path, names: set[str]) -> bool:
    try:
        return all(path.name in names or run_directory.is_derived(path) for path in directory.iterdir())
    except OSError:
        return False


def _is_begun(note: Path, log_directory: Path) -> bool:
    """Whether an interrupted restore created this directory."""
    return note.exists() and note.read_text() == str(log_directory.absolute())


def _begin(note: Path, log_directory: Path) -> None:
    if _is_begun(note, log_directory) and log_directory.exists():
        for path in log_directory.iterdir():
            if path.name not in OF_VOLUMES:
                path.unlink()
    write_durably(note, str(log_directory.absolute()).encode())


def _write_database(backup: Path, content_bytes: int, target: Path) -> None:
    if etcd_reader.is_etcd_file(backup):
        etcd_reader.convert(backup, target)
    else:
        if schema.has_wal(backup):
            database.contents(backup)  # the two files may have been copied at different moments
        database.copy(backup, content_bytes, target)
        database.contents(target)
