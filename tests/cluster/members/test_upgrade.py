"""Members are upgraded from release 0.1.0 one by one, and back, while clients write."""

import pytest

from harness.callers.rpc import calling
from harness.nodes import releases, servers
from harness.nodes.cluster import product_cluster
from harness.nodes.servers import Node, NotInstalledError
from quorate.proto import rpc_pb2
from tests.cluster.writing import writing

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
            node.stop()
            node.product = product
            node.start()
            node.wait_ready()
            writer.wait_for(WRITES)
        expected = dict(writer.acknowledged)
        found = [revisions(node) for node in cluster.nodes]
        assert [{key for key in expected if keys.get(key) != expected[key]} for keys in found] == [set()] * 3
        last = max(expected.values())
        assert len({hashed(node, last) for node in cluster.nodes}) == 1


def revisions(node: Node) -> dict[bytes, int]:
    """The revision of each key that the writer put."""
    with calling(node.endpoint) as caller:
        answer = caller.unary("KV/Range", rpc_pb2.RangeRequest(key=b"w/", range_end=b"w0", keys_only=True))
    return {pair.key: pair.mod_revision for pair in answer.kvs}


def hashed(node: Node, revision: int) -> int:
    with calling(node.endpoint) as caller:
        return int(caller.unary("Maintenance/HashKV", rpc_pb2.HashKVRequest(revision=revision)).hash)
