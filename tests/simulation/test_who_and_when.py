"""Who and when in a simulated cluster: recording begins once all members know it, and all members record the same."""

from __future__ import annotations

import logging
from collections.abc import Iterator

import pytest

from harness.simulation.whole.cluster import SimCluster, simulated
from harness.simulation.whole.node import OLD
from harness.simulation.whole.plan import draw
from harness.simulation.whole.system.world import SECOND
from quorate.wire import levels
from tests.simulation.versions import install, level_of, settle, use


@pytest.fixture
def cluster() -> Iterator[SimCluster]:
    """Three members with --record-changes, at first of version 0.1.0."""
    logging.disable(logging.CRITICAL)
    plan = draw(6, length=8 * SECOND)
    plan = plan.without(nodes=3, faults=(), visitors=(), users="", weather={})
    with simulated(plan.without(knobs={**plan.knobs, "record_changes": True})) as whole:
        for node in whole.nodes:
            node.level = OLD
        whole.start()
        settle(whole)
        yield whole
    logging.disable(logging.NOTSET)


def test_recording_begins_with_the_last_upgraded_member(cluster: SimCluster) -> None:
    for node in cluster.nodes:
        assert [0, 0, 0] == [level_of(each) for each in cluster.nodes]
        install(cluster, node, levels.KNOWN)
        settle(cluster)
    end = cluster.world.now + 60 * SECOND
    assert cluster.world.run(end, lambda: all(level_of(node) for node in cluster.nodes))
    rings = [node.api.ring for node in cluster.nodes]
    assert cluster.world.run(end, lambda: all(ring is not None and ring.writes.stamp is not None for ring in rings))
    began = cluster.world.now // SECOND
    for node in cluster.nodes:
        assert use(cluster, node) is None
    settle(cluster)
    cluster.check_replicas()
    for node in cluster.nodes:
        assert node.storage.state is not None
        store = node.storage.state.store
        assert began <= store.moments.at(store.revision).unix_s <= cluster.world.now // SECOND
