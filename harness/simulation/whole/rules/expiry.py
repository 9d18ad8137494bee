"""The rule of expiry: leases end on time during faults too, not only after them.

A new leader restarts the time of all leases, so the rule has two parts:

1. While a majority is healthy and the term stays, a lease ends soon after its TTL. The leader need not be healthy: if
   it cannot end leases, it has to give up its term.
2. While all members are healthy, the term stays. Slow requests are no fault of a member.
"""

from __future__ import annotations

from harness.simulation.whole.cluster import SimCluster
from harness.simulation.whole.node import SimNode
from harness.simulation.whole.plan import slow_request_time
from harness.simulation.whole.rules.service import ELECTIONS, SETTLE, is_majority, well_majority
from harness.simulation.whole.system.world import MS, SECOND, Violation

LATE = 3 * SECOND  # plus some election timeouts and two slow requests: by so much a lease may outlive its TTL


class Expiry:
    """Checks both parts several times per election timeout."""

    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster
        self._election = cluster.plan.knobs["election_ms"] * MS
        self._late = LATE + ELECTIONS * self._election + 3 * slow_request_time(cluster.plan)
        self._well: set[SimNode] = set()  # healthy, in `_term`, since `_seen` was last cleared
        self._term = 0
        self._seen: dict[tuple[int, int], int] = {}  # when each lease was first seen, by id and last renewal
        self._all_well_since = 0

    def begin(self) -> None:
        self._cluster.world.after(self._election // 3, self._check)

    def _check(self) -> None:
        cluster, now = self._cluster, self._cluster.world.now
        if cluster.world_calm:
            return
        self.begin()
        present, term = well_majority(cluster), max(cluster.ledger.leaders, default=0)
        is_quiet = len(present) == len(cluster.members()) and not (cluster.is_changing or cluster.is_resting)
        self._all_well_since = max(self._all_well_since, cluster.disturbed_at) if is_quiet else now
        if term != self._term and now - self._all_well_since > SETTLE + ELECTIONS * self._election:
            raise Violation(f"all members are well, and the leader changed in term {term}")
        self._well &= present
        leader = cluster.leader()
        if term != self._term or leader is None or not is_majority(cluster, self._well) or cluster.had_wrong_clocks:
            self._well, self._term, self._seen = present, term, {}
        else:
            self._check_leases(leader)

    def _check_leases(self, leader: SimNode) -> None:
        cluster, now = self._cluster, self._cluster.world.now
        states = [node.storage.state for node in sorted(self._well, key=lambda node: node.number)]
        newest = max(filter(None, states), key=lambda state: state.database.marks.applied_index, default=None)
        leases = newest.lessor.leases if newest is not None else {}
        cluster.leases_judged += len({lease_id for lease_id, _ in self._seen} - leases.keys())
        seen, self._seen = self._seen, {}
        for lease in leases.values():
            name = (lease.lease_id, lease.renewed_index)
            self._seen[name] = seen.get(name, now)
            lived = now - max(self._seen[name], leader.storage.opened_at)
            if lived > lease.granted_ttl * SECOND + self._late:
                raise Violation(
                    f"a majority is well, and a lease of {lease.granted_ttl} s is still there after "
                    f"{lived / SECOND:.1f} s under {leader.name}"
                )
