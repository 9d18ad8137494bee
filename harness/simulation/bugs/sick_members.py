"""Mistakes that let one faulty member harm others, or hide its loss.

SQLite's WAL-reset bug needs real threads, so `tests/storage/db/test_threads.py` plants that one.
"""

from __future__ import annotations

from dataclasses import replace
from math import inf
from typing import Any

from harness.simulation.bugs.planting import KEYS, Bug, Patch, around, instead_of
from harness.simulation.whole.plan import Links
from harness.simulation.whole.system.world import SECOND
from quorate.consensus.cluster import handover
from quorate.consensus.cluster.handover import Facts, Fitness
from quorate.consensus.log import loss_mark, wal_format
from quorate.consensus.loop import storage_stream
from quorate.consensus.peers import handshake
from quorate.consensus.raft import replication
from quorate.consensus.raft.core import RaftCore
from quorate.storage import commits, proposer

LAST_COPY = ("last copy",)


@Bug("clipped commits", 5, ("lost past",), ("keys",), nodes=3, seconds=20, catchup_entries=100_000)
@instead_of(replication, "_learn_commit")
def a_lost_end_of_the_log_is_ignored(state: Any, commit: int) -> None:
    """A commit index beyond the log is reduced to the last entry, as in most implementations of Raft.

    The run keeps a long log, or the member would heal from a snapshot by chance.
    """
    state.advance_commit(min(commit, state.log.last_index))


@Bug("here", 4, ("full database",), ("keys",), nodes=3, seconds=40)
@around(commits.Commits, "on_disk_full")
def a_full_disk_raises_the_cluster_alarm(bear: Any, self: Any, finding: Any) -> None:
    """The alarm is meant for the quota. A full disk concerns only its own member."""
    bear(self, finding)
    self._state.space.on_quota_reached()


@Bug("here", 4, ("stop the leader's storage",), ("keys",), nodes=3, links=Links(lag_entries_max=20), seconds=60)
@instead_of(Fitness, "tick")
def a_leader_with_stalled_storage_keeps_leading(_self: Fitness, _facts: Facts) -> None:
    """It sends heartbeats, so that no election starts, but it rejects all writes once its storage lags too far."""
    return


@Bug("here", 73, ("power loss at a step",), ("sparse",) * 4, nodes=1)
def an_unwritten_sector_counts_as_rot(patch: Patch) -> None:
    """A sector of zeros should contain a single bit. The member refuses to start, although it lost nothing."""
    patch.setattr(wal_format, "SECTOR_BYTES", 1 << 30)


@Bug("here", 0, LAST_COPY, ("keys",), nodes=3, seconds=20)
def a_database_is_continued_by_its_index_alone(patch: Patch) -> None:
    """The log may have lost the entries that the database applied, or have others in their place."""
    patch.setattr(storage_stream, "compare_history", lambda *_: storage_stream.Comparison.SAME)


@Bug("here", 0, LAST_COPY, ("keys",), nodes=3, seconds=20)
def an_emptied_founder_votes(patch: Patch) -> None:
    """It has the same id as before, and no memory of what it acknowledged."""
    patch.setattr(handshake, "has_forgotten", lambda *_: False)


@Bug("here", 4, LAST_COPY, ("keys",), nodes=3, seconds=20)
def a_membership_newer_than_the_log_is_accepted(patch: Patch) -> None:
    """The membership is the only evidence that the log lost its end."""
    patch.setattr(loss_mark, "check_end", lambda *_: None)


@Bug("here", 5, LAST_COPY, KEYS, nodes=3, seconds=20, catchup_entries=2)
def a_leader_ignores_what_its_database_applied(patch: Patch) -> None:
    """It sends no snapshot beyond its commit index, which cannot grow until the follower has that snapshot."""
    patch.setattr(RaftCore, "recall_commit", lambda *_: None)


@Bug("here", 1, ("slow requests",), ("leases",), nodes=3, seconds=30, think=SECOND)
def a_slow_request_moves_the_leadership(patch: Patch) -> None:
    """A busy storage counts as one that stands still, although every member has the same work."""
    patch.setattr(handover, "BUSY_SHARE", inf)


@Bug("here", 1, ("stop the leader's storage",), ("leases",), nodes=3, seconds=30, think=10 * SECOND)
def an_idle_leader_ignores_its_hung_storage(patch: Patch) -> None:
    """Storage is judged only while a write waits, although it also has to end leases."""
    tick = Fitness.tick
    patch.setattr(Fitness, "tick", lambda self, facts: tick(self, replace(facts, needs_storage=False)))


@Bug("here", 1, ("compaction",), ("leases", "stale"), nodes=3, seconds=90, think=SECOND, is_far=True)
def only_the_newest_confirmation_counts(patch: Patch) -> None:
    """Far members answer each question after the next one was sent, so no lease ends."""
    patch.setattr(proposer, "CONFIRMATIONS_MAX", 1)
