"""A member never continues the database of another cluster, even if that cluster had the same id."""

import shutil
from pathlib import Path

from harness.callers.rpc import calling
from harness.nodes.calls import get
from harness.nodes.cluster import single_node
from harness.nodes.servers import Node
from quorate.proto import rpc_pb2 as rpc


def found(node: Node, owner: bytes, puts: int) -> None:
    """Found a cluster on an empty disk, write to it, and stop it."""
    shutil.rmtree(node.data_dir / "member", ignore_errors=True)
    node.start_and_wait()
    with calling(node.endpoint) as caller:
        caller.unary("KV/Put", rpc.PutRequest(key=b"owner", value=owner))
        for _ in range(puts):
            caller.unary("KV/Put", rpc.PutRequest(key=b"filler"))
    node.stop()


def test_the_database_of_an_earlier_cluster_with_the_same_flags_is_replaced(tmp_path: Path) -> None:
    with single_node(ready=False) as node:
        snap = node.data_dir / "member" / "snap"
        found(node, b"earlier", 1)
        shutil.move(snap, tmp_path / "snap")
        found(node, b"this", 20)
        shutil.rmtree(snap)
        shutil.move(tmp_path / "snap", snap)
        node.start_and_wait()
        assert get(node, b"owner") == b"this"
        assert "another cluster with the same id" in node.log_path.read_text()
        assert (snap / "quarantine").exists()
