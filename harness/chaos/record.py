"""The record of a run: its history, its verdict, and a line of figures that can be summed."""

from __future__ import annotations

import json
import pickle
import sqlite3
import time
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Final

from harness.chaos.clients.watchers import joined
from harness.chaos.cluster import ChaosCluster
from harness.checking.abandoned import Abandoned, Acknowledged, check_order, check_terms
from harness.checking.checker import check
from harness.checking.history import Change, Fate, Operation, Txn
from harness.checking.leases import Fenced, Holding, Leasing, check_leases, check_locks
from harness.checking.rights import Grant, Visit, check_rights
from harness.checking.watches import Log, Watching, check_watch
from harness.nodes import servers

if TYPE_CHECKING:
    from harness.chaos.clients.workload import Clients

FIGURES: Final = Path("build") / "chaos" / "figures.jsonl"
FINDINGS_MAX: Final = 20


@dataclass(slots=True)
class History:
    """The input of all rules."""

    operations: list[Operation]
    leased: list[Operation]
    txns: list[Txn]
    leasings: list[Leasing]
    holdings: list[Holding]
    fences: list[Fenced]
    watchings: list[Watching]
    log: list[Change]
    seen_ns: dict[int, int]
    compacted: int  # highest revision that may have been compacted
    grants: list[Grant] = field(default_factory=list)
    visits: list[Visit] = field(default_factory=list)
    abandoned: list[Abandoned] = field(default_factory=list)
    acknowledged: list[Acknowledged] = field(default_factory=list)
    is_of_one_version: bool = True  # versions up to 0.2.0 break the rules for abandoned writes

    def violations(self) -> Iterable[str]:
        """Violations by rule. Each list is short."""
        yield from check([*self.operations, *self.leased], self.log, self.ended(), self.txns)
        if self.is_of_one_version:
            yield from check_order(self.operations, self.log)
            yield from check_terms(self.abandoned, self.acknowledged, self.log)
        yield from check_leases(self.leasings, self.log, self.seen_ns)
        yield from check_locks(self.holdings, self.fences, self.log)
        yield from check_rights(self.grants, self.visits)
        log = Log(self.log)
        for watching in self.watchings:
            yield from check_watch(watching, log, self.compacted)

    def ended(self) -> set[bytes]:
        """Keys that may disappear without a delete by a client."""
        return {key for leasing in self.leasings for key in leasing.keys}


@dataclass(slots=True)
class Record:
    """The record of one run."""

    seed: int
    size: int
    seconds: float
    lasted: float
    history: History
    faults: Counter[str]
    failures: dict[str, int]
    knobs: dict[str, tuple[str, ...]]
    notes: list[str]
    findings: list[str]
    directory: Path
    served: int
    rounds_served: int
    more: str = ""  # further options of the run
    judged_s: float = 0.0

    @classmethod
    def made(
        cls, cluster: ChaosCluster, clients: Clients, faults: Counter[str], seconds: float, lasted: float
    ) -> Record:
        log, seen_ns = joined(clients.collectors)
        tenants = (*clients.lease_holders, *clients.lockers)
        watchings = [w for watcher in (*clients.collectors, *clients.watchers) for w in watcher.done]
        history = History(
            [op for client in clients.writers for op in client.operations],
            [op for tenant in tenants for op in tenant.operations]
            + [op for guest in clients.guests for op in guest.operations],
            [txn for client in clients.registers for txn in client.txns],
            [leasing for tenant in tenants for leasing in tenant.leasings],
            [holding for locker in clients.lockers for holding in locker.holdings],
            [fence for locker in clients.lockers for fence in locker.fences],
            watchings,
            log,
            seen_ns,
            cluster.compacted,
            clients.administrator.grants if clients.administrator is not None else [],
            [visit for guest in clients.guests for visit in guest.visits],
            [write for client in clients.impatient for write in client.abandoned],
            [write for client in clients.writers for write in client.acknowledged],
        )
        return cls(
            cluster.seed, len(cluster.nodes), seconds, lasted, history, faults, clients.crowd.failures, cluster.knobs,
            cluster.notes, list(cluster.findings), cluster.directory, clients.crowd.done, cluster.rounds_served,
        )  # fmt: skip

    def judge(self) -> None:
        """Apply all rules. On a finding, keep all files."""
        began = time.monotonic()
        for violation in self.history.violations():
            self.findings.append(violation)
            if len(self.findings) >= FINDINGS_MAX:
                break
        self.judged_s = time.monotonic() - began
        if self.findings:
            (self.directory / "history.pickle").write_bytes(pickle.dumps(self.history))
            (self.directory / "notes.txt").write_text("\n".join(self.notes) + "\n")
            (self.directory / "findings.txt").write_text("\n".join(self.findings) + "\n")

    @property
    def replay(self) -> str:
        """The command that replays the same plan."""
        more = f" MORE='{self.more}'" if self.more else ""
        return f"make chaos SEED={self.seed} SECONDS={self.seconds:g} NODES={self.size} RUNS=1{more}"

    def figures(self) -> dict[str, object]:
        """Figures that can be summed over many runs."""
        history = self.history
        fates = Counter(op.fate.name for op in history.operations)
        return {
            "at": datetime.now(UTC).isoformat(timespec="seconds"),
            "commit": servers.quorate().version,
            "sqlite": sqlite3.sqlite_version,
            "seed": self.seed,
            "nodes": self.size,
            "seconds": round(self.lasted, 1),
            "operations": len(history.operations) + len(history.leased) + len(history.txns),
            "served_per_s": round(self.served / self.lasted),
            "rounds_served": self.rounds_served,
            "options": self.more,
            "unknown": fates[Fate.UNKNOWN.name],
            "abandoned": len(history.abandoned),
            "changes": len(history.log),
            "events": sum(len(told.events) for watching in history.watchings for told in watching.told),
            "watchers": len(history.watchings),
            "leases": len(history.leasings),
            "locks": len(history.holdings),
            "rights": len(history.grants),
            "visits": len(history.visits),
            "faults": dict(sorted(self.faults.items())),
            "judged_s": round(self.judged_s, 2),
            "findings": self.findings[:3],
        }

    def keep(self, path: Path = FIGURES) -> None:
        """Append the figures to the file."""
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a") as file:
            file.write(json.dumps(self.figures()) + "\n")
