"""A histogram: adding a value is cheap, and the Prometheus form is computed on request."""

from __future__ import annotations

from bisect import bisect_left
from itertools import accumulate

from quorate.node.metrics import Metric, histogram


class Buckets:
    """A histogram whose upper bounds start at `first` and grow by `factor`."""

    __slots__ = ("bounds", "counts", "total")

    def __init__(self, first: float, factor: float, count: int) -> None:
        self.bounds = [first * factor**power for power in range(count)]
        self.counts = [0] * (count + 1)  # the last is for larger values
        self.total = 0.0

    def add(self, value: float) -> None:
        """Add one value."""
        self.counts[bisect_left(self.bounds, value)] += 1
        self.total += value

    def cumulated(self) -> list[tuple[str, float]]:
        """(upper bound, number of values up to it) pairs, as Prometheus expects them."""
        return list(zip([*map(str, self.bounds), "+Inf"], accumulate(self.counts), strict=True))

    def metric(self, name: str, text: str) -> Metric:
        """The histogram under this name."""
        metric = histogram(name, text)
        metric.add_buckets((), self.cumulated(), self.total)
        return metric
