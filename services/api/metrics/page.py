"""The page /metrics: the texts of a node's processes, merged so that a dashboard made for etcd sees one process.

Samples with the same name and labels are added. The counters of a process start from zero when it restarts. A sum would
then fall a little, and Prometheus would count all of the rest as new. So the `Ledger` keeps what each process reported
last, and adds it from then on. It is a file in the run directory, because the api workers share it and restart too.
"""

from __future__ import annotations

import fcntl
import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from prometheus_client.utils import floatToGoString

from quorate.api.calls.node_view import MetricsReport

SMALLEST: Final = frozenset(
    {"process_start_time_seconds", "quorate_certificate_days_left", "quorate_certificate_days_valid"}
)
LARGEST: Final = frozenset(  # limits of each process, not shared ones; and facts that every process reports, not counts
    {
        "process_max_fds",
        "os_fd_limit",
        "process_virtual_memory_max_bytes",
        "etcd_server_version",
        "etcd_server_healthcheck",
        "etcd_server_feature_enabled",
        "process_network_receive_bytes_total",
        "process_network_transmit_bytes_total",
    }
)
BARE_COUNTERS: Final = (  # etcd's names without _total
    "etcd_server_health_success",
    "etcd_server_health_failures",
    "etcd_server_learner_promote_successes",
)
COUNTING: Final = frozenset({"counter", "histogram"})
RESTARTS: Final = "quorate_service_restarts_total"

Samples = dict[str, float]  # by name and labels


@dataclass(slots=True)
class Family:
    """One metric: its comment lines by their keyword, HELP or TYPE, and its samples."""

    heads: dict[str, str] = field(default_factory=dict)
    samples: Samples = field(default_factory=dict)

    @property
    def counts(self) -> bool:
        return self.heads.get("TYPE", "").rpartition(" ")[2] in COUNTING


class Ledger:
    """The counts of a node's processes, the ended ones included."""

    def __init__(self, path: Path) -> None:
        self._path = path
        # By program: "start" numbers its newest process, "seen" has its counts, and "before" those of earlier ones.
        self._accounts: dict[str, dict[str, Any]] = {}
        self._is_saved = True

    def totals(self, counts: Iterable[tuple[MetricsReport, Samples]]) -> Samples:
        """Record the counts of a scrape. Returns the sums of all counters that are not zero."""
        counts = list(counts)
        try:
            self._record_in_file(counts)
        except OSError as error:  # the disk is full, or another worker has the lock: continue in memory
            self._is_saved &= isinstance(error, BlockingIOError)
            self._record(counts)
        totals: Samples = {}
        for account in self._accounts.values():
            _add(totals, account["before"])
            _add(totals, account["seen"])
        return totals

    def _record_in_file(self, counts: list[tuple[MetricsReport, Samples]]) -> None:
        with self._path.open("a+") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)  # a worker that is stopped must not stall the others
            file.seek(0)
            if self._is_saved:
                with suppress(ValueError):  # empty, or cut by a kill
                    self._accounts = json.load(file)
            self._record(counts)
            file.truncate(0)
            file.write(json.dumps(self._accounts))
        self._is_saved = True

    def _record(self, counts: list[tuple[MetricsReport, Samples]]) -> None:
        """Recording the same counts again changes nothing."""
        for report, samples in counts:
            account = self._accounts.setdefault(report.program, {"start": report.start, "seen": {}, "before": {}})
            if report.start > account["start"]:
                _add(account["before"], account["seen"])
                account.update(start=report.start, seen={})
            if report.start == account["start"]:
                seen = account["seen"]
                seen.update({name: value for name, value in samples.items() if value > seen.get(name, 0)})


def _add(totals: Samples, samples: Samples) -> None:
    for name, value in samples.items():
        totals[name] = totals.get(name, 0) + value


def merge(reports: Iterable[MetricsReport], ledger: Ledger | None = None) -> str:
    """Merge the reports into one text. A family keeps its first HELP and TYPE."""
    merged: dict[str, Family] = {}
    counts = []
    for report in reports:
        families = _parsed(report.text)
        counts.append((report, _counts(families)))
        for title, family in families.items():
            known = merged.setdefault(title, Family(family.heads))
            for name, value in family.samples.items():
                known.samples[name] = _combined(name, known.samples.get(name), value)
    totals = {} if ledger is None else ledger.totals(counts)
    lines: list[str] = []
    for family in merged.values():
        lines += family.heads.values()
        lines += [f"{name} {_number(totals.get(name, value))}" for name, value in family.samples.items()]
    text = "\n".join(lines) + "\n"
    for name in BARE_COUNTERS:
        text = text.replace(f"{name}_total", name)
    return text


def restarts(starts: Mapping[str, int]) -> str:
    """The metric of restarts, from the number of starts of each program."""
    heads = f"# HELP {RESTARTS} Times a process of this node was started again.\n# TYPE {RESTARTS} counter\n"
    return heads + "".join(f'{RESTARTS}{{service="{name}"}} {number - 1}\n' for name, number in starts.items())


def _parsed(text: str) -> dict[str, Family]:
    families: dict[str, Family] = {}
    family = Family()
    for line in text.splitlines():
        if line.startswith(("# HELP ", "# TYPE ")):
            _, keyword, title, *_ = line.split(maxsplit=3)
            family = families.setdefault(title, Family())
            family.heads.setdefault(keyword, line)
        elif line and not line.startswith("#"):
            name, _, value = line.rpartition(" ")
            family.samples[name] = float(value)
    return families


def _counts(families: Mapping[str, Family]) -> Samples:
    counting = (family for title, family in families.items() if family.counts and title not in LARGEST)
    return {name: value for family in counting for name, value in family.samples.items()}


def _combined(name: str, before: float | None, value: float) -> float:
    if before is None:
        return value
    title = name.partition("{")[0]
    if title in SMALLEST:
        return min(before, value)
    if title in LARGEST:
        return max(before, value)
    return before + value


def _number(value: float) -> str:
    if float(value).is_integer():
        return str(int(value))
    return str(floatToGoString(value))  # type: ignore[no-untyped-call]
