"""Leases: keys that are deleted when nobody renews their lease in time. Pure; time arrives as seconds of a monotonic
clock.

Grants, renewals and revocations are commands in the log. Every member counts the time to live from the moment at which
it applied the last grant or renewal. The leader proposes to expire overdue leases. The proposal names the last renewal
that the leader saw. If another renewal was ordered before the proposal, the proposal has no effect on any member.

Nobody can renew a lease while there is no leader. So with the first entry of a new leader, every member restarts the
time of all leases and adds an election timeout (`extend`, etcd's Promote). A client that renews in rounds then has the
whole TTL for its next round. The time also restarts after a restart of the process. A lease may thus live longer than
granted, never shorter. With the feature gate LeaseCheckpoint, the leader writes the remaining time of long leases to
the log every few minutes, and a new leader or a restarted member begins with that time.

A renewal is identified by its log index. It does not change the row of its lease. All renewals since the last commit
are written as one record (`RENEWED`). When the records repeat the same leases often enough, a single record replaces
them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from heapq import heapify, heappop, heappush
from itertools import islice
from math import ceil
from struct import Struct, unpack_from
from typing import Final

from quorate.node.buckets import Buckets
from quorate.wire import errors
from quorate.wire.errors import CallFailed

TTL_MAX: Final = 9_000_000_000  # seconds; etcd's limit
EXPIRE_RETRY_S: Final = 7.0  # a proposal to expire without effect after this time was lost
NO_LEASE: Final = 0
RENEWED: Final = Struct("<QI")  # log index and number of the leases granted or renewed there; their ids (i64) follow
DEADLINES_SPARE: Final = 1_000  # stale heap entries allowed in addition to one for each lease
RENEWALS_KEPT: Final = 50_000  # ids written to records before they are replaced, in addition to four for each lease
EXPIRIES_A_SECOND_MAX: Final = 750  # after an election: 3/4 of the rate of proposals; the rest is for other leases
CHECKPOINT_S: Final = 300  # etcd's interval; shorter leases end or are renewed before a checkpoint matters
CHECKPOINT_TTL_MAX: Final = (1 << 32) - 1  # the most a checkpoint can hold; longer leases restart their time


class StoredLease:
    """One lease. `renewed_index` is replicated state, `deadline` is local to this member."""

    __slots__ = ("deadline", "granted_ttl", "keys", "lease_id", "remaining_ttl", "renewed_index")

    def __init__(
        self, lease_id: int, granted_ttl: int, renewed_index: int, remaining_ttl: int, deadline: float
    ) -> None:
        self.lease_id = lease_id
        self.granted_ttl = granted_ttl  # seconds
        self.renewed_index = renewed_index  # log index of its grant or last renewal
        self.remaining_ttl = remaining_ttl  # seconds left at the start of the process
        self.deadline = deadline
        self.keys: set[bytes] = set()

    def remaining(self, now: float) -> float:
        """Seconds left; negative when overdue."""
        return self.deadline - now


class Lessor:
    """All leases of the store. `dirty_leases`, `dirty_keys` and the renewals collect the changes to be written."""

    def __init__(self, ttl_min: int) -> None:
        self.leases: dict[int, StoredLease] = {}
        self.lease_of: dict[bytes, int] = {}  # lease of each attached key
        self.dirty_leases: set[int] = set()
        self.dirty_keys: set[bytes] = set()
        self.granted = self.revoked = self.renewed = self.expired = 0
        self.ttls = Buckets(1.0, 2, 24)  # of those granted, in seconds
        self._ttl_min = ttl_min
        self._deadlines: list[tuple[float, int]] = []  # a heap; its deadlines may be outdated, and their leases revoked
        self._expiring: dict[int, float] = {}  # leases proposed to expire, and the time of the proposal
        self._next_round = 0.0
        self._round: list[int] = []  # leases still to be checked for a checkpoint in this round
        self._renewed: list[bytes] = []  # since the last commit: RENEWED and ids in turn
        self._renewals_written = 0  # ids in all records

    def load(
        self,
        leases: Iterable[tuple[int, int, int]],
        renewed: Iterable[bytes],
        attachments: Iterable[tuple[bytes, int]],
        now: float,
    ) -> None:
        """Restore stored rows: (lease id, granted TTL, remaining TTL), records of renewals, (key, lease id)."""
        for lease_id, granted_ttl, remaining_ttl in leases:
            self.leases[lease_id] = StoredLease(lease_id, granted_ttl, 0, remaining_ttl, now + remaining_ttl)
        for record in renewed:
            self._load_renewals(record)
        for key, lease_id in attachments:
            self.leases[lease_id].keys.add(key)
            self.lease_of[key] = lease_id
        self._deadlines = [(lease.deadline, lease.lease_id) for lease in self.leases.values()]
        heapify(self._deadlines)

    def _load_renewals(self, record: bytes) -> None:
        position = 0
        while position < len(record):
            index, count = RENEWED.unpack_from(record, position)
            position += RENEWED.size
            for lease_id in unpack_from(f"<{count}q", record, position):
                lease = self.leases.get(lease_id)
                if lease is not None:
                    lease.renewed_index = index
            position += 8 * count
            self._renewals_written += count

    # --- commands ----------------------------------------------------------------------------------------------------

    def grant(self, lease_id: int, ttl: int, now: float, index: int) -> StoredLease:
        """Create a lease. A TTL below the minimum is raised to the minimum."""
        if ttl > TTL_MAX:
            raise CallFailed(errors.LEASE_TTL_TOO_LARGE)
        if lease_id == NO_LEASE:
            raise CallFailed(errors.LEASE_NOT_FOUND)
        if lease_id in self.leases:
            raise CallFailed(errors.LEASE_EXIST)
        ttl = max(ttl, self._ttl_min)
        lease = self.leases[lease_id] = StoredLease(lease_id, ttl, index, ttl, now + ttl)
        self._note_deadline(lease)
        self.dirty_leases.add(lease_id)
        self._renewed += (RENEWED.pack(index, 1), lease_id.to_bytes(8, "little", signed=True))
        self.granted += 1
        self.ttls.add(ttl)
        return lease

    def renew(self, packed_ids: bytes, now: float, index: int) -> list[int]:
        """Renew leases, given as consecutive i64 ids. Returns their TTLs, 0 for an unknown lease."""
        count = len(packed_ids) // 8
        leases = self.leases
        expiring = self._expiring
        ttls = []
        for lease_id in unpack_from(f"<{count}q", packed_ids):
            lease = leases.get(lease_id)
            if lease is None:
                ttls.append(0)
                continue
            ttl = lease.granted_ttl
            lease.renewed_index = index
            lease.deadline = now + ttl
            if lease.remaining_ttl != ttl:
                lease.remaining_ttl = ttl
                self.dirty_leases.add(lease_id)
            if expiring and expiring.pop(lease_id, None) is not None:
                self._note_deadline(lease)
            ttls.append(ttl)
        self._renewed += (RENEWED.pack(index, count), packed_ids)
        self.renewed += count
        return ttls

    def revoke(self, lease_id: int) -> list[bytes]:
        """Remove the lease. Returns its keys in byte order; the caller deletes them."""
        lease = self.leases.pop(lease_id, None)
        if lease is None:
            raise CallFailed(errors.LEASE_NOT_FOUND)
        for key in lease.keys:
            del self.lease_of[key]
        self.dirty_keys |= lease.keys
        self.dirty_leases.add(lease_id)
        self._expiring.pop(lease_id, None)
        self.revoked += 1
        return sorted(lease.keys)

    def expire(self, lease_id: int, renewed_index: int) -> list[bytes]:
        """Remove the lease unless it was renewed since the proposal. Returns the keys to delete."""
        lease = self.leases.get(lease_id)
        if lease is None or lease.renewed_index != renewed_index:
            return []
        self.expired += 1
        return self.revoke(lease_id)

    def checkpoint(self, lease_id: int, renewed_index: int, remaining_ttl: int, now: float) -> None:
        """Store the remaining time that the leader proposed. No effect if the lease was renewed since."""
        lease = self.leases.get(lease_id)
        if lease is None or lease.renewed_index != renewed_index:
            return
        lease.remaining_ttl = remaining_ttl
        self.dirty_leases.add(lease_id)
        if now + remaining_ttl < lease.deadline - 1:  # this member counted from its own start
            lease.deadline = now + remaining_ttl
            self._note_deadline(lease)

    # --- keys --------------------------------------------------------------------------------------------------------

    def check(self, lease_id: int) -> None:
        """CallFailed if the lease does not exist. NO_LEASE is always valid."""
        if lease_id != NO_LEASE and lease_id not in self.leases:
            raise CallFailed(errors.LEASE_NOT_FOUND)

    def attach(self, key: bytes, lease_id: int) -> None:
        """Attach a key to a lease, or to none. The key is detached from its previous lease."""
        before = self.lease_of.get(key, NO_LEASE)
        if before == lease_id:
            return
        if before != NO_LEASE:
            self.leases[before].keys.discard(key)
            del self.lease_of[key]
        if lease_id != NO_LEASE:
            self.leases[lease_id].keys.add(key)
            self.lease_of[key] = lease_id
        self.dirty_keys.add(key)

    def keys_of(self, lease_id: int) -> list[bytes]:
        """The keys of a lease in byte order; none for an unknown lease."""
        lease = self.leases.get(lease_id)
        return sorted(lease.keys) if lease else []

    # --- expiry ------------------------------------------------------------------------------------------------------

    def extend(self, now: float, seconds: float) -> None:
        """Restart the time of every lease and add `seconds`, because there is a new leader."""
        recent: deque[float] = deque(maxlen=EXPIRIES_A_SECOND_MAX)
        for lease in sorted(self.leases.values(), key=lambda lease: lease.remaining_ttl):
            deadline = now + seconds + lease.remaining_ttl
            if len(recent) == EXPIRIES_A_SECOND_MAX:
                deadline = max(deadline, recent[0] + 1.0)
            recent.append(deadline)
            lease.deadline = deadline
        self._expiring.clear()
        self._deadlines = [(lease.deadline, lease.lease_id) for lease in self.leases.values()]
        heapify(self._deadlines)

    def has_overdue(self, now: float) -> bool:
        """Whether `overdue` may return anything."""
        if self._deadlines and self._deadlines[0][0] <= now:
            return True
        return any(now - proposed >= EXPIRE_RETRY_S for proposed in islice(self._expiring.values(), 1))

    def overdue(self, now: float, most: int) -> list[StoredLease]:
        """Up to `most` leases that the leader has to propose to expire. Proposals without effect are repeated after a
        while.
        """
        due: list[StoredLease] = []
        for lease_id, proposed in self._expiring.items():
            if now - proposed < EXPIRE_RETRY_S or len(due) == most:
                break
            due.append(self.leases[lease_id])
        deadlines = self._deadlines
        while deadlines and deadlines[0][0] <= now and len(due) < most:
            _, lease_id = heappop(deadlines)
            lease = self.leases.get(lease_id)
            if lease is None or lease_id in self._expiring:
                continue
            if lease.deadline > now:
                heappush(deadlines, (lease.deadline, lease_id))
                continue
            due.append(lease)
        for lease in due:
            self._expiring.pop(lease.lease_id, None)
            self._expiring[lease.lease_id] = now
        return due

    def _note_deadline(self, lease: StoredLease) -> None:
        """Push the deadline onto the heap that `overdue` reads.

        Only the leader pops the heap, so entries of revoked leases stay in it. Rebuild the heap when more than half of
        it is stale.
        """
        heappush(self._deadlines, (lease.deadline, lease.lease_id))
        if len(self._deadlines) > 2 * len(self.leases) + DEADLINES_SPARE:
            kept = (one for one in self.leases.values() if one.lease_id not in self._expiring)
            self._deadlines = [(one.deadline, one.lease_id) for one in kept]
            heapify(self._deadlines)

    def checkpoints(self, now: float, most: int) -> list[tuple[int, int, int]]:
        """(lease id, renewed index, seconds left) of long leases that were not renewed for minutes, for the leader to
        propose.

                Each call checks up to `most` leases. A round over all leases starts every five minutes.
        """
        if not self._round and now >= self._next_round:
            self._next_round = now + CHECKPOINT_S
            self._round = list(self.leases)
        due: list[tuple[int, int, int]] = []
        for _ in range(min(most, len(self._round))):
            lease = self.leases.get(self._round.pop())
            if lease is None or lease.granted_ttl <= CHECKPOINT_S:
                continue
            remaining_ttl = ceil(lease.remaining(now))
            if 0 < remaining_ttl <= CHECKPOINT_TTL_MAX and lease.remaining_ttl - remaining_ttl >= CHECKPOINT_S / 2:
                due.append((lease.lease_id, lease.renewed_index, remaining_ttl))
        return due

    # --- writing -----------------------------------------------------------------------------------------------------

    def drain_renewals(self) -> tuple[bytes, bool]:
        """The record of all grants and renewals since the last call, empty if there were none.

        The second value is true if the record covers all leases, so that all earlier records can be deleted.
        """
        if not self._renewed:
            return b"", False
        record = b"".join(self._renewed)
        self._renewed = []
        self._renewals_written += len(record) // 8  # a slight overestimate
        if self._renewals_written <= RENEWALS_KEPT + 4 * len(self.leases):
            return record, False
        self._renewals_written = len(self.leases)
        parts: list[bytes] = []
        for lease in self.leases.values():
            parts += (RENEWED.pack(lease.renewed_index, 1), lease.lease_id.to_bytes(8, "little", signed=True))
        return b"".join(parts), True

    def by_remaining_time(self) -> list[int]:
        """All lease ids, ordered by remaining time, the shortest first."""
        return [lease.lease_id for lease in sorted(self.leases.values(), key=lambda lease: lease.deadline)]
