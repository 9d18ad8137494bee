"""Mistakes of storage."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable
from contextlib import suppress
from struct import unpack_from
from typing import Any

from harness.simulation.bugs.planting import (
    BEHIND,
    ELECTIONS,
    LEASES,
    NARROW,
    POWER,
    RESTARTS,
    WATCH,
    Bug,
    Patch,
    around,
)
from quorate.storage import proposer, service
from quorate.storage.db import database
from quorate.storage.machine import apply, headers, lessor, txn
from quorate.storage.mvcc import compaction

# Data


@Bug("etcd #13766, #17780", 0, RESTARTS)
@around(database.Database, "_marks")
def the_revision_goes_back_after_a_crash(marks: Any, self: Any) -> Any:
    """etcd #13766, #17780: the stored revision is one transaction behind the rows."""
    applied, term, revision, scheduled, finished = marks(self)
    return applied, term, max(1, revision - bool(self.pending)), scheduled, finished


@Bug("etcd #14685", 0, RESTARTS)
@around(database.Database, "commit")
def the_applied_index_is_written_before_the_rows(commit: Any, self: Any) -> None:
    """etcd #14685: a crash between the two commits loses the rows."""
    kept, self.pending = self.pending[-1:], self.pending[:-1]
    commit(self)
    self.pending = kept


@Bug("ENOSPC", 0, BEHIND)
@around(database.Database, "_roll_back")
def rows_are_dropped_when_the_disk_is_full(take_back: Any, self: Any) -> None:
    take_back(self)
    self.pending = []


@Bug("fsyncgate", 227, ("failing database", *POWER), nodes=1)
@around(database.Database, "_run_checkpoint")
def a_failed_checkpoint_counts_as_durable(run_checkpoint: Any, self: Any) -> None:
    """fsyncgate: consensus drops entries from its log that the database loses in a power cut."""
    with suppress(sqlite3.OperationalError):
        run_checkpoint(self)


@Bug("here", 8, BEHIND, ("keys", "transactions", "stale", "stale", "stale"), links=NARROW)
def a_restarted_storage_serves_older_reads(patch: Patch) -> None:
    """A restarted storage answers serializable reads at once, from a state older than clients have seen."""
    handle = service.StorageService._handle

    def _handle(self: Any, channel: Any, messages: Any) -> None:
        self._current_from = 0
        handle(self, channel, messages)

    patch.setattr(service.StorageService, "_handle", _handle)
    patch.setattr(
        service.StorageService, "_current_from", property(lambda _self: 0, lambda _self, _value: None), raising=False
    )


@Bug("revisions without a hole", 0)
@around(apply.Applier, "delete_range")
def a_deletion_without_keys_makes_a_revision(delete_range: Any, self: Any, body: bytes) -> Any:
    answer = delete_range(self, body)
    if len(answer) < 30:
        self.store.sub = self.store.sub or 1
        self.store.finish()
    return answer


@Bug("lost update", 0)
def comparisons_are_ignored(patch: Patch) -> None:
    patch.setattr(txn, "holds", lambda _store, _compare: True)


@Bug("atomicity", 0)
@around(txn, "put")
def each_put_of_a_transaction_has_its_own_revision(put: Any, store: Any, lessor_: Any, request: Any) -> Any:
    fields = put(store, lessor_, request)
    store.finish()
    return fields


@Bug("etcd #18667's class", 0)
def answers_carry_the_previous_revision(patch: Patch) -> None:
    at = headers.Headers.at
    patch.setattr(headers.Headers, "at", lambda self, revision: at(self, max(1, revision - 1)))


@Bug("MVCC", 0, ("compaction", "kill storage"))
@around(compaction.Compaction, "advance")
def compaction_drops_visible_records(advance: Any, self: Any, *arguments: int) -> None:
    """A record is dropped that is still visible at the compact revision."""
    if self._target < 0:
        newest = self._store.index.newest
        doomed = [(record,) for record in list(newest.values())[:1] if not record & 1]
        self._store.database.run_many(compaction._DELETE, doomed)
    advance(self, *arguments)


@Bug("etcd #18089, #19179", 28, ("compaction", "kill api"), WATCH)
def compaction_drops_the_deletion_at_its_revision(patch: Patch) -> None:
    """etcd #18089, #19179: a watch from the compact revision misses the deletion."""
    patch.setattr(compaction, "main_revision", lambda record: (record >> 24) - 1)


@Bug("etcd #14571's class", 2, clients=LEASES, nodes=3)
@around(lessor.Lessor, "grant")
def members_apply_by_their_own_clocks(grant: Any, self: Any, lease_id: int, ttl: int, now: float, index: int) -> Any:
    """etcd #14571's class: the result of an entry depends on more than the entry."""
    return grant(self, lease_id, ttl + int(now) % 2, now, index)


# Leases


@Bug("leases", 0, clients=LEASES)
@around(lessor.Lessor, "renew")
def a_renewal_does_not_move_the_deadline(renew: Any, self: Any, ids: bytes, now: float, index: int) -> Any:
    known = [self.leases.get(lease_id) for lease_id in unpack_from(f"<{len(ids) // 8}q", ids)]
    before = [(lease, lease.deadline) for lease in known if lease is not None]
    ttls = renew(self, ids, now, index)
    for lease, deadline in before:
        lease.deadline = deadline
    return ttls


@Bug("leases", 0, RESTARTS, LEASES)
@around(lessor.Lessor, "load")
def a_restart_loses_the_remaining_time_of_leases(
    load: Any, self: Any, leases: Iterable[tuple[int, int, int]], renewed: Any, attached: Any, now: float
) -> None:
    load(self, [(one, ttl, 0) for one, ttl, _ in leases], renewed, attached, now)


@Bug("leases", 1, clients=LEASES)
def leases_never_expire(patch: Patch) -> None:
    """No member proposes the expiry of leases."""
    patch.setattr(proposer.Proposer, "expiries", lambda self, is_leader: [])


@Bug("leases", 0, clients=LEASES)
@around(apply.Applier, "expire")
def an_expired_lease_leaves_its_keys(expire: Any, self: Any, body: bytes) -> Any:
    delete, self._delete_leased = self._delete_leased, lambda keys: None
    try:
        return expire(self, body)
    finally:
        self._delete_leased = delete


@Bug("leases", 3, ELECTIONS, LEASES, nodes=3)
def leases_get_no_new_time_after_an_election(patch: Patch) -> None:
    """They expire before their clients can renew them with the new leader."""
    patch.setattr(lessor.Lessor, "extend", lambda self, now, seconds: None)
