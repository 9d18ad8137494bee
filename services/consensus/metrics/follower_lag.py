"""The lag of each member, as the leader knows it."""

from __future__ import annotations

from collections.abc import Iterator

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.metrics_core import Metric

from quorate.consensus.raft.core import RaftCore


def followers(core: RaftCore) -> Iterator[Metric]:
    """The number of missing entries by member; empty on members that do not lead."""
    behind = GaugeMetricFamily(
        "quorate_member_entries_behind", "Log entries that a member does not have yet.", labels=["To"]
    )
    for number, progress in core.progress().items():
        behind.add_metric([f"{number:x}"], max(0, core.last_index - progress.match_index))
    yield behind
