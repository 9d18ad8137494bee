"""Puts etcd's files back, while the member has promised nothing under Quorate.

A vote or an acknowledged entry is a promise. With its old files the member would forget it, and could form a second
majority with the remaining members of etcd. The conversion notes the Raft state in the file `swapped`, and consensus
removes this file when it first knows a leader.

The steps are those of the conversion in reverse. The folder `reverting` keeps Quorate from starting meanwhile, and etcd
can open the database only after the last rename.
"""

from __future__ import annotations

import json
import shutil

from quorate.consensus.log import loss_mark
from quorate.consensus.log.wal import Wal
from quorate.consensus.members.membership import Meta
from quorate.consensus.members.meta import MetaFiles
from quorate.node.disk.directories import sync_directory
from quorate.node.launcher.etcd_data import is_etcds_database
from quorate.node.places import CONVERTING, ETCDS_FILES, REVERTING, SWAPPED
from quorate.node.settings.advice import BACK_TO_ETCD
from quorate.node.settings.config import Config
from quorate.swap import moves
from quorate.swap.refusal import SwapRefused


def promises(wal: Wal, meta: Meta) -> bytes:
    """The parts of a member's state that change with each vote and each acknowledged entry."""
    state, last_index = wal.hard_state, wal.last_index
    numbers = [wal.member_id, state.term, state.vote, meta.snapshot_index, last_index, wal.term(last_index)]
    return json.dumps(numbers).encode()


def revert(config: Config) -> None:
    """Revert a member whose directories the caller has locked, or complete an interrupted attempt.

    Raises SwapRefused, DamagedLog or OSError.
    """
    database, directory, wal = config.database_path, config.database_path.parent, config.wal_path
    if is_etcds_database(database):
        return
    if not (directory / REVERTING).exists():
        _check(config)
        (directory / ETCDS_FILES).rename(directory / REVERTING)
        sync_directory(directory)
    if (wal / ETCDS_FILES).exists():
        for path in moves.files(wal):
            path.unlink()
        sync_directory(wal)
        (wal / ETCDS_FILES).rename(wal / REVERTING)
        sync_directory(wal)
    if (wal / REVERTING).exists():
        moves.move(moves.files(wal / REVERTING), wal)
        (wal / REVERTING).rmdir()
    if not Wal.exists(wal):
        raise SwapRefused(f"there is no log in {wal}", "give the member's --wal-dir")
    for path in moves.files(directory):
        if path != database and not moves.is_etcds_snapshot(path):
            path.unlink()
    moves.move(filter(moves.is_etcds_snapshot, moves.files(directory / REVERTING)), directory)
    moves.move([directory / REVERTING / database.name], directory)
    shutil.rmtree(directory / REVERTING)


def _check(config: Config) -> None:
    directory, path = config.database_path.parent, config.wal_path
    if (directory / CONVERTING).exists():
        raise SwapRefused("its conversion was interrupted", "start Quorate on it, stop it, and retry")
    if not (directory / ETCDS_FILES / config.database_path.name).exists() or not Wal.exists(path / ETCDS_FILES):
        raise SwapRefused(
            f"{directory} or {path} has no folder {ETCDS_FILES}", "give the --wal-dir of the member, if any"
        )
    if not (path / SWAPPED).exists() or (path / SWAPPED).read_bytes() != _current_promises(config):
        raise SwapRefused(
            "the member has taken part in an election under Quorate, and its old files could split the cluster",
            BACK_TO_ETCD,
        )


def _current_promises(config: Config) -> bytes | None:
    loss_mark.check_mark(config.wal_path)
    meta = MetaFiles(config.wal_path).read()
    if meta is None or not Wal.exists(config.wal_path):
        return None
    wal = Wal.recover(config.wal_path)
    try:
        return promises(wal, meta)
    finally:
        wal.abandon()
