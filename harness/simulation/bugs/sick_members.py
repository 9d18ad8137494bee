"""Mistakes that let one faulty member harm others, or hide its loss, planted like those in `bank`.

SQLite's WAL-reset bug needs real threads, so `tests/storage/db/test_threads.py` plants that one.
"""

from __future__ import annotations

from dataclasses import replace
from math import inf
from typing import Any

import pytest

from quorate.consensus.cluster import handover
from quorate.consensus.cluster.handover import Facts, Fitness
from quorate.consensus.log import loss_mark, wal_format
from quorate.consensus.loop import storage_stream
from quorate.consensus.peers import handshake
from quorate.consensus.raft import replication
from quorate.consensus.raft.core import RaftCore
from quorate.storage import commits, proposer

Patch = pytest.MonkeyPatch


def a_lost_end_of_the_log_is_ignored(patch: Patch) -> None:
    """A commit index beyond the log is reduced to the last entry, as in most implementations of Raft."""

    def _learn_commit(state: Any, commit: int) -> None:
        state.advance_commit(min(commit, state.log.last_index))

    patch.setattr(replication, "_learn_commit", _learn_commit)


def a_full_disk_raises_the_cluster_alarm(patch: Patch) -> None:
    """The alarm is meant for the quota. A full disk concerns only its own member."""
    bear = commits.Commits.on_disk_full

    def on_disk_full(self: Any, finding: Any) -> None:
        bear(self, finding)
        self._state.space.on_quota_reached()

    patch.setattr(commits.Commits, "on_disk_full", on_disk_full)


def a_leader_with_stalled_storage_keeps_leading(patch: Patch) -> None:
    """It sends heartbeats, so that no election starts, but it rejects all writes once its storage lags too far."""

    def tick(_self: Fitness, _facts: Facts) -> None:
        return

    patch.setattr(Fitness, "tick", tick)


def an_unwritten_sector_counts_as_rot(patch: Patch) -> None:
    """A sector of zeros should contain a single bit. The member refuses to start, although it lost nothing."""
    patch.setattr(wal_format, "SECTOR_BYTES", 1 << 30)


def a_database_is_continued_by_its_index_alone(patch: Patch) -> None:
    """The log may have lost the entries that the database applied, or have others in their place."""
    patch.setattr(storage_stream, "compare_history", lambda *_: storage_stream.Verdict.SAME)


def an_emptied_founder_votes(patch: Patch) -> None:
    """It has the same id as before, and no memory of what it acknowledged."""
    patch.setattr(handshake, "has_forgotten", lambda *_: False)


def a_membership_newer_than_the_log_is_accepted(patch: Patch) -> None:
    """The membership is the only evidence that the log lost its end."""
    patch.setattr(loss_mark, "check_end", lambda *_: None)


def a_leader_ignores_what_its_database_applied(patch: Patch) -> None:
    """It sends no snapshot beyond its commit index, which cannot grow until the follower has that snapshot."""
    patch.setattr(RaftCore, "recall_commit", lambda *_: None)


def a_slow_request_moves_the_leadership(patch: Patch) -> None:
    """A busy storage counts as one that stands still, although every member has the same work."""
    patch.setattr(handover, "BUSY_SHARE", inf)


def an_idle_leader_ignores_its_hung_storage(patch: Patch) -> None:
    """Storage is judged only while a write waits, although it also has to end leases."""
    tick = Fitness.tick
    patch.setattr(Fitness, "tick", lambda self, facts: tick(self, replace(facts, needs_storage=False)))


def only_the_newest_confirmation_counts(patch: Patch) -> None:
    """Far members answer each question after the next one was sent, so no lease ends."""
    patch.setattr(proposer, "CONFIRMATIONS_MAX", 1)
