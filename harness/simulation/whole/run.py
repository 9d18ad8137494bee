"""One run: a plan, its cluster, and the verdict."""

from __future__ import annotations

from dataclasses import dataclass, field
from hashlib import blake2b

from harness.checking.history import Fate, Kind, Model
from harness.simulation.whole.clients.client import SimClient
from harness.simulation.whole.clients.keys import Impatient, Keys, Leases, Locks, Sparse, Stale, Transactions
from harness.simulation.whole.clients.rights import Outsider, SimAdministrator, SimGuest
from harness.simulation.whole.clients.watchers import SimWatcher
from harness.simulation.whole.cluster import SimCluster, simulated
from harness.simulation.whole.faults.kinds import attack
from harness.simulation.whole.plan import Plan, Visitor
from harness.simulation.whole.rules.expiry import Expiry
from harness.simulation.whole.rules.ledger import demand
from harness.simulation.whole.rules.service import watch_service
from harness.simulation.whole.system.scripts import start
from harness.simulation.whole.system.world import SECOND, Violation

CLIENTS: dict[str, type[SimClient]] = {
    "keys": Keys,
    "stale": Stale,
    "sparse": Sparse,
    "impatient": Impatient,
    "transactions": Transactions,
    "leases": Leases,
    "locks": Locks,
    "warden": SimAdministrator,
    "guest": SimGuest,
    "outsider": Outsider,
}
RECOVERY = 90  # seconds of simulated time without faults


@dataclass(slots=True)
class Outcome:
    """The result of a run."""

    seed: int
    violation: str = ""
    events: int = 0
    checks: int = 0
    simulated_us: int = 0
    operations: int = 0
    answered: int = 0
    revisions: int = 0
    faults: dict[str, int] = field(default_factory=dict)
    digest: str = ""
    told: int = 0  # events that watchers received
    visits: int = 0  # calls that were checked by the rules of rights
    served: int = 0  # how often all members of a healthy majority had to serve, and did
    expired: int = 0  # leases that had to end during the faults, and did
    abandoned: int = 0  # writes that were judged by the term in which they were given up


def run(plan: Plan) -> Outcome:
    """Run to the end or to the first violation. The same plan gives the same outcome, to the last byte."""
    outcome = Outcome(plan.seed)
    with simulated(plan) as cluster:
        try:
            _live(cluster, plan)
        except AssertionError as violation:
            said = f"{type(violation).__name__}: {violation}"
            outcome.violation = said.replace(cluster.base, "")
        world, ledger, histories = cluster.world, cluster.ledger, cluster.histories
        outcome.events, outcome.simulated_us, outcome.checks = world.events, world.now, ledger.checks
        outcome.operations = len(histories.operations) + len(histories.txns)
        outcome.answered, outcome.revisions = cluster.answered, ledger.revision
        outcome.faults = cluster.faults_done
        outcome.told, outcome.visits = histories.events, len(histories.visits)
        outcome.served, outcome.expired = cluster.rounds_served, cluster.leases_judged
        outcome.abandoned = len(histories.abandoned)
        seen = (histories.operations, histories.txns, histories.visits)
        everything = (world.trace, ledger.log, *seen, outcome.violation)
        outcome.digest = blake2b(repr(everything).encode(), digest_size=8).hexdigest()
    return outcome


def _live(cluster: SimCluster, plan: Plan) -> None:
    world = cluster.world
    cluster.start()
    patience = (RECOVERY + plan.knobs["election_ms"] // 50) * SECOND
    for fault in plan.founding_faults:
        world.at(fault.at, attack, cluster, fault)
    if plan.founding_faults:
        world.run(max(fault.at + fault.duration for fault in plan.founding_faults) + SECOND)
    demand(world.run(world.now + patience, cluster.has_converged), "the cluster never came up")
    began = world.now
    clients = [CLIENTS[visitor.kind](cluster, visitor) for visitor in plan.visitors if visitor.kind != "watch"]
    watchers = [SimWatcher(cluster, visitor) for visitor in plan.visitors if visitor.kind == "watch"]
    for client in clients:
        client.begin()
    for watcher in watchers:
        watcher.begin()
    start(watch_service(cluster))
    Expiry(cluster).begin()
    for fault in plan.faults:
        world.at(began + fault.at, attack, cluster, fault)
    world.run(began + plan.length)
    cluster.calm()
    calm_at = world.now
    for client in clients:
        client.is_over = True
    last = Writer(cluster)
    last.begin()
    recovered = world.run(calm_at + patience, lambda: last.is_over and cluster.has_converged())
    demand(recovered, "no progress after all faults ended")
    for watcher in watchers:
        watcher.resume()

    rested_at = calm_at + 2 * plan.lease_ttl * SECOND + plan.rest

    def is_quiet() -> bool:
        is_over = world.now > rested_at and not cluster.open_calls
        return is_over and cluster.has_converged() and not _behind(watchers)

    # Wait until the last lease has ended. A new leader gives each lease its whole time again.
    world.run(world.now + patience + rested_at - calm_at, lambda: is_quiet() and not cluster.has_leases())
    demand(is_quiet(), f"still behind: {_behind(watchers)}")
    for watcher in watchers:
        watcher.finish()
    cluster.check_replicas()
    judge(cluster)


def _behind(watchers: list[SimWatcher]) -> list[int]:
    return [watcher.number for watcher in watchers if watcher.is_behind]


class Writer(Keys):
    """The last client: each member must accept its write once the cluster is healthy."""

    KINDS = (Kind.PUT,)

    def __init__(self, cluster: SimCluster) -> None:
        super().__init__(cluster, Visitor(999, "keys", 1, SECOND // 10))
        self._left = cluster.members()
        self._seen = 1 << 60  # operations in the history before its latest call

    async def act(self) -> None:
        done = len(self.histories.operations)
        if done > self._seen:
            last = self.histories.operations[-1]
            if last.client == self.present_connection() and last.fate is Fate.DONE:
                self._left.pop()
        self._seen = done
        self._left = [node for node in self._left if not node.is_gone]
        if not self._left:
            self.is_over = True
            return
        self.node = self._left[-1]
        if self.node.api.is_open:
            await super().act()


def judge(cluster: SimCluster) -> None:
    """Check everything that clients saw."""
    histories, ledger = cluster.histories, cluster.ledger
    histories.log, histories.acknowledged, histories.compacted = ledger.log, ledger.written, ledger.compact_revision
    histories.seen_ns = {revision: at * 1000 for revision, at in enumerate(ledger.times)}
    lease = (cluster.plan.lease_ttl + 2) * SECOND
    margin = (SECOND // 20 + lease * (2 if cluster.had_wrong_clocks else 0)) * 1000
    found = list(histories.violations(margin))
    model = Model(ledger.log)
    for key in sorted(histories.leased):
        if model.at(key, model.last_revision)[1]:
            found.append(f"{key!r} is still there, though every lease has ended")
    for node in cluster.members():
        if node.has_leases():
            found.append(f"{node.name} still has leases whose time is long over")
    if found:
        raise Violation(f"{len(found)} violations: " + "; ".join(found[:5]))
