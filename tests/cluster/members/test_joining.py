"""A member takes no gRPC calls and reports no readiness before it has joined its cluster."""

import socket
from pathlib import Path

import grpc
import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes.cluster import page, quorate_cluster, restart_service
from harness.nodes.servers import Node
from quorate.proto import rpc_pb2 as rpc

READY = "ready to serve client requests"


def is_ready(node: Node) -> bool:
    return READY in node.log_path.read_text()


def test_clients_leave_a_member_out_until_it_has_joined(tmp_path: Path) -> None:
    flags = ("--log-level=info", "--api-workers=2")
    with (
        quorate_cluster() as healthy,
        quorate_cluster(2, *flags, ready=False) as cluster,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as systemd,
    ):
        node, other = cluster.nodes
        systemd.bind(str(tmp_path / "notify"))
        node.product = node.product.with_environment(NOTIFY_SOCKET=str(tmp_path / "notify"))
        node.start()
        wait_until(lambda: page(node, "/livez")[0] == 200, "the probes answer")
        assert [200, 200, 503] == [page(node, path)[0] for path in ("/metrics", "/console/", "/health")]
        assert page(node, "/readyz") == (503, "[-]joined failed: quorate: this member has not joined its cluster yet\n")

        balancing = [("grpc.lb_policy_name", "round_robin")]
        with grpc.insecure_channel(f"ipv4:{node.endpoint},{healthy.endpoints[0]}", balancing) as both:
            for _ in range(20):
                both.unary_unary("/etcdserverpb.KV/Put")(rpc.PutRequest(key=b"k").SerializeToString(), timeout=20)
        with calling(node.endpoint) as caller:
            connected = grpc.channel_ready_future(caller.channel)
            with pytest.raises(grpc.FutureTimeoutError):
                connected.result(timeout=1)
            assert not is_ready(node)
            with pytest.raises(BlockingIOError):
                systemd.recv(100)

            other.start()
            connected.result(timeout=90)
        node.wait_ready()
        systemd.settimeout(60)
        assert (b"READY=1", True) == (systemd.recv(100), is_ready(node))
        wait_until(lambda: page(node, "/readyz")[0] == 200, "the member is ready")


def test_a_member_that_has_joined_serves_without_a_quorum_until_its_node_restarts() -> None:
    local = rpc.RangeRequest(key=b"ready", serializable=True).SerializeToString()
    with quorate_cluster(2) as cluster:
        node, other = cluster.nodes
        other.kill()
        restart_service(node, "api")
        node.wait_answer("/etcdserverpb.KV/Range", local)

        node.kill()
        node.start()
        wait_until(lambda: page(node, "/livez")[0] == 200, "the probes answer")
        with calling(node.endpoint) as caller, pytest.raises(grpc.RpcError):
            caller.raw("/etcdserverpb.KV/Range", local, timeout_s=1)

        node.kill()
        node.flags += ("--wait-cluster-ready-timeout=100ms",)
        node.start()
        node.wait_answer("/etcdserverpb.KV/Range", local)
