"""Answers of a member that cannot reach a quorum."""

from harness.nodes.calls import ask, get, put, refused
from harness.nodes.cluster import quorate_cluster
from quorate.proto import rpc_pb2
from quorate.wire import errors


def test_without_a_quorum_writes_time_out_and_serializable_reads_answer() -> None:
    with quorate_cluster(3) as cluster:
        survivor = cluster.nodes[0]
        put(survivor, b"k", b"v")
        for node in cluster.nodes[1:]:
            node.kill()
        for method, request in (("KV/Put", rpc_pb2.PutRequest(key=b"k")), ("KV/Range", rpc_pb2.RangeRequest(key=b"k"))):
            code, text = refused(ask, survivor, method, request, timeout_s=15)
            assert code == "UNAVAILABLE", text
            assert text.startswith(errors.TIMEOUT.text)
        assert get(survivor, b"k", serializable=True) == b"v"
        for node in cluster.nodes[1:]:
            node.start()
        for node in cluster.nodes[1:]:
            node.wait_ready()
        assert put(survivor, b"k", b"w") > 0
