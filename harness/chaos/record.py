"""The record of a run: its history, its verdict, and a line of figures that can be summed."""

from __future__ import annotations

import json
import pickle
import sqlite3
import time
from collections import Counter
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from harness.chaos.clients.workload import Clients
from harness.chaos.cluster import ChaosCluster
from harness.checking.client import Histories
from harness.checking.history import Fate
from harness.nodes import servers

FIGURES: Final = Path("build") / "chaos" / "figures.jsonl"
FINDINGS_MAX: Final = 20


@dataclass(slots=True)
class Record:
    """The record of one run."""

    seed: int
    size: int
    seconds: float
    lasted: float
    history: Histories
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
        history = clients.histories()
        history.compacted = cluster.compacted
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
            "operations": len(history.operations) + len(history.txns),
            "served_per_s": round(self.served / self.lasted),
            "rounds_served": self.rounds_served,
            "options": self.more,
            "unknown": fates[Fate.UNKNOWN.name],
            "abandoned": len(history.abandoned),
            "changes": len(history.log),
            "events": history.events,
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
