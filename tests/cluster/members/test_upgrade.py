"""Members are upgraded from release 0.1.0 one by one, and back, while clients write."""

import pytest

from harness.nodes import releases, servers
from harness.nodes.calls import hash_of
from harness.nodes.cluster import product_cluster
from harness.nodes.servers import NotInstalledError
from tests.cluster.writing import writing, written

WRITES = 30  # acknowledged between two restarts


def test_members_are_upgraded_and_rolled_back_one_by_one_without_loss() -> None:
    try:
        earlier = releases.release(releases.FIRST)
    except NotInstalledError as error:
        pytest.skip(str(error))
    today = servers.quorate()
    with product_cluster(earlier, 3) as cluster, writing(cluster) as writer:
        writer.wait_for(WRITES)
        for node, product in [*((node, today) for node in cluster.nodes), (cluster.nodes[0], earlier)]:
            node.product = product
            node.stop_and_start()
            writer.wait_for(WRITES)
        expected = dict(writer.acknowledged)
        found = [written(node) for node in cluster.nodes]
        assert [{key for key in expected if keys.get(key) != expected[key]} for keys in found] == [set()] * 3
        last = max(expected.values())
        assert len({hash_of(node, last) for node in cluster.nodes}) == 1
