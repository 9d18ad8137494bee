"""Durations of ranges, for etcd_server_range_duration_seconds.

A read of one key takes a few microseconds, about as long as measuring it. It is therefore not measured, and counts as
zero in the lowest bucket.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.node.buckets import Buckets

if TYPE_CHECKING:
    from prometheus_client.core import HistogramMetricFamily


class RangeTimes:
    """Durations of the ranges that the main thread answers, by outcome."""

    def __init__(self) -> None:
        self.good = duration_buckets()
        self.failed = duration_buckets()
        self.measured = 0  # ranges that are in `good` or that a reader thread finishes

    def metric(self, ranges: int, later: Buckets) -> HistogramMetricFamily:
        """The histogram. `ranges` were answered in total, and those in `later` by reader threads."""
        from prometheus_client.core import HistogramMetricFamily  # only for metrics: the import costs memory

        family = HistogramMetricFamily(
            "etcd_server_range_duration_seconds", "Ranges. Reads of one key count as 0 s.", labels=["success"]
        )
        quick = ranges - self.measured
        pairs = zip(self.good.cumulated(), later.cumulated(), strict=True)
        good = [(bound, quick + count + slow) for (bound, count), (_, slow) in pairs]
        family.add_metric(["true"], good, self.good.total + later.total)
        if self.failed.total:
            family.add_metric(["false"], self.failed.cumulated(), self.failed.total)
        return family


def duration_buckets() -> Buckets:
    """A histogram with etcd's bounds for ranges."""
    return Buckets(0.0001, 2, 20)
