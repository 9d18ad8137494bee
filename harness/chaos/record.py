"""The record of a run: its history, its verdict, and a line of figures that can be summed."""

from __future__ import annotations

import json
import pickle
import sqlite3
import time
from collections import Counter
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from harness.chaos.clients.workload import Clients
from harness.chaos.cluster import ChaosCluster
from harness.checking.history import Fate
from harness.nodes import servers

FIGURES: Final = Path("build") / "chaos" / "figures.jsonl"
FINDINGS_MAX: Final = 20


class Record:
    """The record of one run that had faults for `seconds` and `lasted` longer."""

    def __init__(self, cluster: ChaosCluster, clients: Clients, faults: Counter[str], seconds: float, lasted: float):
        self.history = clients.histories()
        self.history.compacted = cluster.compacted
        self.findings = cluster.findings  # the same list: with a finding, the cluster keeps its directory
        self.directory = cluster.directory
        self.failures = clients.crowd.failures
        self.more = ""  # further options of the run
        self._cluster = cluster
        self._served = clients.crowd.done
        self._faults = faults
        self._seconds = seconds
        self._lasted = lasted
        self._judged_s = 0.0

    def judge(self) -> None:
        """Apply all rules. On a finding, keep all files."""
        began = time.monotonic()
        for violation in self.history.violations():
            self.findings.append(violation)
            if len(self.findings) >= FINDINGS_MAX:
                break
        self._judged_s = time.monotonic() - began
        if self.findings:
            (self.directory / "history.pickle").write_bytes(pickle.dumps(self.history))
            (self.directory / "notes.txt").write_text("\n".join(self._cluster.notes) + "\n")
            (self.directory / "findings.txt").write_text("\n".join(self.findings) + "\n")

    @property
    def replay(self) -> str:
        """The command that replays the same plan."""
        seed, size, more = self._cluster.seed, len(self._cluster.nodes), f" MORE='{self.more}'" if self.more else ""
        return f"make chaos SEED={seed} SECONDS={self._seconds:g} NODES={size} RUNS=1{more}"

    def figures(self) -> dict[str, object]:
        """Figures that can be summed over many runs."""
        history = self.history
        fates = Counter(op.fate.name for op in history.operations)
        return {
            "at": datetime.now(UTC).isoformat(timespec="seconds"),
            "commit": servers.quorate().version,
            "sqlite": sqlite3.sqlite_version,
            "seed": self._cluster.seed,
            "nodes": len(self._cluster.nodes),
            "seconds": round(self._lasted, 1),
            "operations": len(history.operations) + len(history.txns),
            "served_per_s": round(self._served / self._lasted),
            "rounds_served": self._cluster.rounds_served,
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
            "faults": dict(sorted(self._faults.items())),
            "judged_s": round(self._judged_s, 2),
            "findings": self.findings[:3],
        }

    def keep(self, path: Path = FIGURES) -> None:
        """Append the figures to the file."""
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a") as file:
            file.write(json.dumps(self.figures()) + "\n")
