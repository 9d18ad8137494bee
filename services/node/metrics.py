"""Writes metrics in Prometheus' text format, for processes that serve no HTTP.

prometheus_client loads an HTTP server, TLS and a mail parser: 4 MiB in each such process. The api worker, which merges
the texts, uses it, and the tests compare both.
"""

from __future__ import annotations

import os
import resource
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

_ESCAPES: Final = str.maketrans({"\\": r"\\", "\n": r"\n", '"': r"\""})


class Metric:
    """The samples of one name. `text` is one line without backslashes."""

    def __init__(self, kind: str, name: str, text: str, labels: Sequence[str]) -> None:
        self.name = name
        self.lines = [f"# HELP {name} {text}", f"# TYPE {name} {kind}"]
        self._labels = labels

    def add(self, labels: Sequence[str], value: float) -> None:
        """Add a sample, with a value for each of the metric's labels."""
        self._sample("", dict(zip(self._labels, labels, strict=True)), value)

    def add_buckets(self, labels: Sequence[str], cumulated: Sequence[tuple[str, float]], total: float) -> None:
        """Add a histogram: (upper bound, number of values up to it) pairs that end with +Inf, and the sum."""
        named = dict(zip(self._labels, labels, strict=True))
        for bound, count in cumulated:
            self._sample("_bucket", {**named, "le": bound}, count)
        self._sample("_count", named, cumulated[-1][1])
        self._sample("_sum", named, total)

    def _sample(self, suffix: str, labels: dict[str, str], value: float) -> None:
        pairs = ",".join(f'{name}="{text.translate(_ESCAPES)}"' for name, text in sorted(labels.items()))
        self.lines.append(f"{self.name}{suffix}{f'{{{pairs}}}' if pairs else ''} {float(value)}")


def gauge(name: str, text: str, value: float | None = None, labels: Sequence[str] = ()) -> Metric:
    """A gauge with one value, or with labels and no samples yet."""
    return _with(Metric("gauge", name, text, labels), value)


def counter(name: str, text: str, value: float | None = None, labels: Sequence[str] = ()) -> Metric:
    """Like `gauge`. The name gets the suffix `_total`."""
    return _with(Metric("counter", f"{name}_total", text, labels), value)


def histogram(name: str, text: str, labels: Sequence[str] = ()) -> Metric:
    """A histogram without samples."""
    return Metric("histogram", name, text, labels)


def _with(metric: Metric, value: float | None) -> Metric:
    if value is not None:
        metric.add((), value)
    return metric


def render(metrics: Iterable[Metric]) -> str:
    """The text of these metrics."""
    return "".join(f"{line}\n" for metric in metrics for line in metric.lines)


def of_process() -> Iterator[Metric]:
    """The usual metrics of this process; none without /proc."""
    try:
        fields = Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()  # proc_pid_stat(5), from the state on
        booted_at = int(Path("/proc/stat").read_bytes().partition(b"btime ")[2].split()[0])
        descriptors = sum(1 for _ in Path("/proc/self/fd").iterdir())
    except (OSError, IndexError):
        return
    ticks, limit = os.sysconf("SC_CLK_TCK"), resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    resident_bytes = int(fields[21]) * resource.getpagesize()
    yield gauge("process_virtual_memory_bytes", "Virtual memory size in bytes.", int(fields[20]))
    yield gauge("process_resident_memory_bytes", "Resident memory size in bytes.", resident_bytes)
    yield gauge("process_start_time_seconds", "Unix time of the start.", booted_at + int(fields[19]) / ticks)
    yield counter("process_cpu_seconds", "User and system CPU time.", (int(fields[11]) + int(fields[12])) / ticks)
    yield gauge("process_open_fds", "Number of open file descriptors.", descriptors)
    yield gauge("process_max_fds", "Maximum number of open file descriptors.", limit)
