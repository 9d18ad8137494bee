"""Rules of leases and locks, checked against the log and the times at which clients saw changes.

A lease ends by a revoke or by its expiry, which counts from the grant or the last acknowledged renewal. Its keys
disappear with it, in one revision. A lock belongs to the oldest key below its name: a client that was granted the lock
has a key that exists and is the oldest. Writes under a lock, on condition that its key exists, carry tokens that never
decrease.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from harness.checking.history import Change, Fate, Model


class Renewal(NamedTuple):
    """An acknowledged grant or renewal."""

    invoked_ns: int
    returned_ns: int
    ttl_s: int


class Leasing(NamedTuple):
    """One lease and the keys that one client put under it. Each value occurs once in a history."""

    lease: int
    renewals: Sequence[Renewal]  # beginning with the grant
    keys: Sequence[bytes]
    revoked: Fate | None = None  # None: no revoke was requested
    revoke_invoked_ns: int = 0


class Holding(NamedTuple):
    """One answer of Lock: the key of the claim, and the header's revision."""

    name: bytes  # the prefix, with its slash
    key: bytes
    revision: int


class Fenced(NamedTuple):
    """A write on condition that the lock's key exists. The create revision of that key is its token."""

    name: bytes
    key: bytes
    token: int
    revision: int


MARGIN_NS = 50_000_000  # clocks of one machine, read by two processes


def check_leases(
    leasings: Sequence[Leasing], log: Sequence[Change], seen_ns: dict[int, int], margin_ns: int = MARGIN_NS
) -> Iterable[str]:
    """Violations by leases. `seen_ns` is an upper bound for the time of each revision: the moment when a watcher
    received it. `margin_ns` is the possible difference between clocks.
    """
    gone: dict[bytes, int] = {}
    for revision, key, value in log:
        if value is None:
            gone[key] = revision
    for leasing in leasings:
        ends = {gone[key] for key in leasing.keys if key in gone}
        if len(ends) > 1:
            yield f"the keys of lease {leasing.lease:x} went at {sorted(ends)}, not together"
        if not ends or leasing.revoked is not None:
            continue
        end = min(ends)
        for renewal in leasing.renewals:
            early = renewal.invoked_ns + renewal.ttl_s * 10**9 - seen_ns.get(end, renewal.invoked_ns + 10**18)
            if early > margin_ns:
                yield (
                    f"lease {leasing.lease:x} was good for {renewal.ttl_s} s and ended {early / 1e9:.3f} s early, "
                    f"at revision {end}"
                )


def check_locks(holdings: Sequence[Holding], fences: Sequence[Fenced], log: Sequence[Change]) -> Iterable[str]:
    """Violations by locks. The log decides who held each lock."""
    model = Model(log)
    claims: dict[bytes, dict[bytes, list[tuple[int, int]]]] = {}  # name -> key -> (created, deleted)
    names = {holding.name for holding in holdings} | {fence.name for fence in fences}
    for revision, key, value in log:
        name = key[: key.rfind(b"/") + 1]
        if name not in names:
            continue
        lives = claims.setdefault(name, {}).setdefault(key, [])
        if value is None:
            lives[-1] = (lives[-1][0], revision)
        elif not lives or lives[-1][1] <= revision:
            lives.append((revision, 1 << 62))
    for holding in holdings:
        oldest = _oldest(claims.get(holding.name, {}), holding.revision)
        if oldest != holding.key:
            there = model.at(holding.key, holding.revision)[0] is not None
            yield f"{holding} was told to hold the lock; its key is {'' if there else 'not '}there, {oldest!r} holds it"
    last: dict[bytes, int] = {}
    for fence in sorted(fences, key=lambda fence: fence.revision):
        if fence.token < last.get(fence.name, 0):
            yield f"{fence} wrote after token {last[fence.name]}"
        last[fence.name] = fence.token
        if _oldest(claims.get(fence.name, {}), fence.revision - 1) != fence.key:
            yield f"{fence} wrote without holding the lock"


def _oldest(claims: dict[bytes, list[tuple[int, int]]], revision: int) -> bytes | None:
    alive = [(created, key) for key, lives in claims.items() for created, gone in lives if created <= revision < gone]
    return min(alive)[1] if alive else None
