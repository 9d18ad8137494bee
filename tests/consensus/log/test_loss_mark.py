"""A log that lost acknowledged entries stays marked until its member has a new id, or the operator accepts the loss."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from quorate.consensus.log import loss_mark
from quorate.consensus.log.loss_mark import MARK
from quorate.consensus.log.wal_format import DamagedLog
from quorate.consensus.members.membership import Member
from quorate.consensus.raft.messages import Entry, EntryKind, HardState, Heartbeat
from quorate.consensus.recovery.lost_log import Hooks
from quorate.consensus.recovery.replacement import Grant, ReplacementClaim
from quorate.consensus.start import bootstrap
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.config import Config
from tests.consensus.local_member import (
    SEGMENT_BYTES,
    TWO,
    config_for,
    member,
    other_id,
)
from tests.consensus.start.starts import nobody


def marked(tmp_path: Path, **settings: Any) -> Config:
    """The configuration of a member whose log is marked."""
    config = config_for(tmp_path, initial_cluster=TWO, **settings)
    bootstrap.start(config, nobody, SEGMENT_BYTES).wal.close()
    loss_mark.leave_mark(config.wal_path, "entry 9 is missing")
    return config


async def test_a_heartbeat_that_proves_a_loss_marks_the_log(tmp_path: Path) -> None:
    async with member(tmp_path, initial_cluster=TWO) as driver:
        other = other_id(driver)
        driver.enqueue([Heartbeat(other, driver.member_id, 1, 7, 0)])
        driver.turn()
        assert isinstance(driver.failure.exception(), DamagedLog)
        with pytest.raises(DamagedLog, match="this member acknowledged entry 7, and its log ends at 0"):
            loss_mark.check_mark(driver.wal.directory)


def test_a_marked_log_is_not_used_again(tmp_path: Path) -> None:
    config = marked(tmp_path)
    for _ in range(2):
        with pytest.raises(OperatorError, match="lost entries: entry 9 is missing"):
            bootstrap.start(config, nobody, SEGMENT_BYTES)


def test_a_new_id_removes_the_mark_with_the_old_log(tmp_path: Path) -> None:
    config = marked(tmp_path)
    claims: list[ReplacementClaim] = []

    def ask(_url: str, claim: ReplacementClaim) -> Grant:
        claims.append(claim)
        return Grant(claim.cluster_id, 12, True, (Member(12, ("http://localhost:2380",), is_learner=True),))

    start = bootstrap.start(config, nobody, SEGMENT_BYTES, Hooks(ask))
    assert (start.meta.member_id, len(claims)) == (12, 1)
    assert not (config.wal_path / MARK).exists()
    assert list(config.wal_path.glob(f"quarantine/*/{MARK}"))
    start.wal.close()


def test_force_new_cluster_accepts_the_loss(tmp_path: Path) -> None:
    marked(tmp_path)
    forced = config_for(tmp_path, initial_cluster=TWO, force_new_cluster=True)
    bootstrap.start(forced, nobody, SEGMENT_BYTES).wal.close()
    assert not (forced.wal_path / MARK).exists()


def test_a_membership_newer_than_the_log_reveals_the_loss(tmp_path: Path) -> None:
    config = config_for(tmp_path, initial_cluster=TWO)
    start = bootstrap.start(config, nobody, SEGMENT_BYTES)
    start.wal.append([Entry(1, 1, EntryKind.NOOP, b"")], HardState(1, 0, 1))
    membership = start.meta.membership
    start.meta_files.write(replace(start.meta, membership=replace(membership, index=1)))
    start.wal.close()
    bootstrap.start(config, nobody, SEGMENT_BYTES).wal.close()
    start.meta_files.write(replace(start.meta, membership=replace(membership, index=50)))
    with pytest.raises(OperatorError, match="the membership is as of entry 50, and the log ends at 1"):
        bootstrap.start(config, nobody, SEGMENT_BYTES)
