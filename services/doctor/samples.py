"""Reads figures from metrics in Prometheus' text format."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

Samples = dict[str, float]  # by Prometheus name with labels

SYNCS: Final = "etcd_disk_wal_fsync_duration_seconds"
_FIGURES: Final = {
    "puts": "etcd_mvcc_put_total",
    "deletes": "etcd_mvcc_delete_total",
    "ranges": "etcd_mvcc_range_total",
    "transactions": "etcd_mvcc_txn_total",
    "leader_changes": "etcd_server_leader_changes_seen_total",
    "pending": "etcd_server_proposals_pending",
    "slow_applies": "etcd_server_slow_apply_total",
}


def read(texts: Iterable[str]) -> Samples:
    """The samples of some texts, added up. Lines that are no samples are skipped."""
    samples: Samples = {}
    for text in texts:
        for line in text.splitlines():
            name, _, value = line.rpartition(" ")
            if name and not line.startswith("#"):
                try:
                    samples[name] = samples.get(name, 0.0) + float(value)
                except ValueError:  # the page of a proxy
                    continue
    return samples


def by_label(samples: Samples, metric: str, label: str) -> dict[str, float]:
    """The samples of a metric by the value of one of its labels."""
    pattern = re.compile(rf'{metric}\{{(?:.*,)?{label}="((?:[^"\\]|\\.)*)"')
    return {_unescaped(found[1]): value for name, value in samples.items() if (found := pattern.match(name))}


def _unescaped(text: str) -> str:
    return re.sub(r"\\(.)", lambda found: "\n" if found[1] == "n" else found[1], text)


def figures(samples: Samples) -> dict[str, float]:
    """The figures for pages and scripts, by short names."""
    found = {name: samples[sample] for name, sample in _FIGURES.items() if sample in samples}
    found["fsync_p99_ms"] = round(percentile(samples, SYNCS, 0.99) * 1000, 2)
    found["commit_p99_ms"] = round(percentile(samples, "etcd_disk_backend_commit_duration_seconds", 0.99) * 1000, 2)
    return found


def percentile(samples: Samples, histogram: str, share: float) -> float:
    """The upper bound of the bucket that contains this percentile of a histogram; 0 if the histogram is empty."""
    start = f'{histogram}_bucket{{le="'
    buckets = sorted((float(name[len(start) : -2]), count) for name, count in samples.items() if name.startswith(start))
    if not buckets or not buckets[-1][1]:
        return 0.0
    below = 0.0
    for bound, count in buckets:
        if count >= share * buckets[-1][1]:
            return bound if bound != float("inf") else below
        below = bound
    return below
