"""Clients whose history is checked for lost writes and stale reads."""

from __future__ import annotations

from harness.checking.checker import check
from harness.checking.traffic import Traffic, committed_log
from harness.deadlines import wait_until
from harness.nodes.calls import hash_of
from harness.nodes.servers import Cluster

SERVES_WITHIN_S = 30.0


def judged(cluster: Cluster, crowd: Traffic) -> None:
    """Stop the traffic. Check that all members have the same log and that the history is linearizable."""
    operations = crowd.stop()
    cluster.wait_ready()
    logs = [committed_log(node.endpoint) for node in cluster.nodes]
    assert all(log == logs[0] for log in logs), "the members disagree"
    assert len({hash_of(node, logs[0][-1].revision) for node in cluster.nodes}) == 1, "the members' hashes differ"
    assert [] == check(operations, logs[0]), f"{crowd.failures}"


def more(crowd: Traffic, count: int, what: str, within_s: float = SERVES_WITHIN_S) -> None:
    target = crowd.done + count
    wait_until(lambda: crowd.done >= target, f"{count} more operations {what} ({crowd.failures})", within_s)
