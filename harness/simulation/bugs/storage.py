"""Mistakes of storage, planted like those in `bank`."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable
from contextlib import suppress
from struct import unpack_from
from typing import Any

import pytest

from quorate.storage import proposer, service
from quorate.storage.db import database
from quorate.storage.machine import apply, headers, lessor, txn
from quorate.storage.mvcc import compaction

Patch = pytest.MonkeyPatch


# Data


def the_revision_goes_back_after_a_crash(patch: Patch) -> None:
    """etcd #13766, #17780: the stored revision is one transaction behind the rows."""
    marks = database.Database._marks

    def _marks(self: Any) -> Any:
        applied, term, revision, scheduled, finished = marks(self)
        return applied, term, max(1, revision - bool(self.pending)), scheduled, finished

    patch.setattr(database.Database, "_marks", _marks)


def the_applied_index_is_written_before_the_rows(patch: Patch) -> None:
    """etcd #14685: a crash between the two commits loses the rows."""
    commit = database.Database.commit

    def late(self: Any) -> None:
        kept, self.pending = self.pending[-1:], self.pending[:-1]
        commit(self)
        self.pending = kept

    patch.setattr(database.Database, "commit", late)


def rows_are_dropped_when_the_disk_is_full(patch: Patch) -> None:
    take_back = database.Database._roll_back

    def _roll_back(self: Any) -> None:
        take_back(self)
        self.pending = []

    patch.setattr(database.Database, "_roll_back", _roll_back)


def a_failed_checkpoint_counts_as_durable(patch: Patch) -> None:
    """fsyncgate: consensus drops entries from its log that the database loses in a power cut."""
    run_checkpoint = database.Database._run_checkpoint

    def _run_checkpoint(self: Any) -> None:
        with suppress(sqlite3.OperationalError):
            run_checkpoint(self)

    patch.setattr(database.Database, "_run_checkpoint", _run_checkpoint)


def a_restarted_storage_serves_older_reads(patch: Patch) -> None:
    """A restarted storage answers serializable reads at once, from a state older than clients have seen."""
    handle = service.Service._handle

    def _handle(self: Any, channel: Any, messages: Any) -> None:
        self._current_from = 0
        handle(self, channel, messages)

    patch.setattr(service.Service, "_handle", _handle)
    patch.setattr(
        service.Service, "_current_from", property(lambda _self: 0, lambda _self, _value: None), raising=False
    )


def a_deletion_without_keys_makes_a_revision(patch: Patch) -> None:
    delete_range = apply.Applier.delete_range

    def deleted(self: Any, body: bytes) -> bytes:
        answer = delete_range(self, body)
        if len(answer) < 30:
            self.store.sub = self.store.sub or 1
            self.store.finish()
        return answer

    patch.setattr(apply.Applier, "delete_range", deleted)


def comparisons_are_ignored(patch: Patch) -> None:
    patch.setattr(txn, "holds", lambda _store, _compare: True)


def each_put_of_a_transaction_has_its_own_revision(patch: Patch) -> None:
    put = txn.put

    def alone(store: Any, lessor_: Any, request: Any) -> bytes:
        fields = put(store, lessor_, request)
        store.finish()
        return fields

    patch.setattr(txn, "put", alone)


def answers_carry_the_previous_revision(patch: Patch) -> None:
    at = headers.Headers.at
    patch.setattr(headers.Headers, "at", lambda self, revision: at(self, max(1, revision - 1)))


def compaction_drops_visible_records(patch: Patch) -> None:
    """A record is dropped that is still visible at the compact revision."""
    advance = compaction.Compaction.advance

    def further(self: Any, *arguments: int) -> None:
        if self._target < 0:
            newest = self._store.index.newest
            doomed = [(record,) for record in list(newest.values())[:1] if not record & 1]
            self._store.database.run_many(compaction._DELETE, doomed)
        advance(self, *arguments)

    patch.setattr(compaction.Compaction, "advance", further)


def compaction_drops_the_deletion_at_its_revision(patch: Patch) -> None:
    """etcd #18089, #19179: a watch from the compact revision misses the deletion."""
    patch.setattr(compaction, "main_revision", lambda record: (record >> 24) - 1)


def members_apply_by_their_own_clocks(patch: Patch) -> None:
    """etcd #14571's class: the result of an entry depends on more than the entry."""
    grant = lessor.Lessor.grant

    def granted(self: Any, lease_id: int, ttl: int, now: float, index: int) -> Any:
        return grant(self, lease_id, ttl + int(now) % 2, now, index)

    patch.setattr(lessor.Lessor, "grant", granted)


# Leases


def a_renewal_does_not_move_the_deadline(patch: Patch) -> None:
    renew = lessor.Lessor.renew

    def renewed(self: Any, ids: bytes, now: float, index: int) -> list[int]:
        known = [self.leases.get(lease_id) for lease_id in unpack_from(f"<{len(ids) // 8}q", ids)]
        before = [(lease, lease.deadline) for lease in known if lease is not None]
        ttls = renew(self, ids, now, index)
        for lease, deadline in before:
            lease.deadline = deadline
        return ttls

    patch.setattr(lessor.Lessor, "renew", renewed)


def a_restart_loses_the_remaining_time_of_leases(patch: Patch) -> None:
    load = lessor.Lessor.load

    def loaded(self: Any, leases: Iterable[tuple[int, int, int]], renewed: Any, attached: Any, now: float) -> None:
        load(self, [(one, ttl, 0) for one, ttl, _ in leases], renewed, attached, now)

    patch.setattr(lessor.Lessor, "load", loaded)


def leases_never_expire(patch: Patch) -> None:
    """No member proposes the expiry of leases."""
    patch.setattr(proposer.Proposer, "expiries", lambda self, is_leader: [])


def an_expired_lease_leaves_its_keys(patch: Patch) -> None:
    expire = apply.Applier.expire

    def expired(self: Any, body: bytes) -> bytes:
        delete, self._delete_leased = self._delete_leased, lambda keys: None
        try:
            return expire(self, body)
        finally:
            self._delete_leased = delete

    patch.setattr(apply.Applier, "expire", expired)


def leases_get_no_new_time_after_an_election(patch: Patch) -> None:
    """They expire before their clients can renew them with the new leader."""
    patch.setattr(lessor.Lessor, "extend", lambda self, now, seconds: None)
