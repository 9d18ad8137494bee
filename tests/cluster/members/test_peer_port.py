"""Answers of the peer port to plain HTTP clients, compared with those of real etcd."""

import http.client
import json
import subprocess
from collections.abc import Iterator
from typing import Any

import grpc
import pytest

from harness.callers.rpc import calling
from harness.nodes import servers
from harness.nodes.cluster import product_cluster, quorate_cluster
from harness.nodes.servers import Cluster, Node
from harness.programs.etcd import etcdctls
from quorate.client import Client
from quorate.proto import rpc_pb2 as rpc
from quorate.testing.ports import HOST


def ask(node: Node, method: str, path: str, body: str = "", **headers: str) -> tuple[int, str, str]:
    """Return the status, content type and body of an answer."""
    connection = http.client.HTTPConnection(HOST, node.peer_port, timeout=20)
    try:
        connection.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
        answer = connection.getresponse()
        return answer.status, answer.headers.get("Content-Type", ""), answer.read().decode()
    finally:
        connection.close()


@pytest.fixture(scope="module")
def both() -> Iterator[tuple[Node, Node]]:
    """Run a node of each product with the same history."""
    try:
        product = servers.etcd()
    except servers.NotInstalledError as missing:
        pytest.skip(str(missing))
    with quorate_cluster() as own, product_cluster(product) as other:
        for cluster in (own, other):
            with Client(cluster.endpoints, timeout_s=20.0) as client:
                for number in range(10):
                    client.put("a", str(number))
                client.delete("a")
                client.compact(5, physical=True)
        yield own.nodes[0], other.nodes[0]


def stripped(answer: tuple[int, str, str]) -> Any:
    """Remove the fields that differ between clusters."""
    status, kind, body = answer
    document = json.loads(body)
    document.pop("header")
    document.pop("hash_revision", None)  # the installed etcd is older than this field
    return status, kind, document


@pytest.mark.parametrize("revision", [0, 8, 12])
def test_the_hash_of_the_keys_equals_etcds(both: tuple[Node, Node], revision: int) -> None:
    own, etcd = (stripped(ask(node, "GET", "/members/hashkv", json.dumps({"revision": revision}))) for node in both)
    assert own == etcd
    assert own[2]["hash"]


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("GET", "/members/hashkv", '{"revision":3}'),
        ("GET", "/members/hashkv", '{"revision":99}'),
        ("GET", "/members/hashkv", ""),
        ("POST", "/members/hashkv", "{}"),
        ("GET", "/downgrade/enabled", ""),
        ("POST", "/members/promote/77", ""),
        ("GET", "/members/promote/77", ""),
        ("POST", "/members/promote/x", ""),
        ("GET", "/nothing", ""),
    ],
)
def test_errors_of_the_peer_port_equal_etcds(both: tuple[Node, Node], method: str, path: str, body: str) -> None:
    own, etcd = (ask(node, method, path, body) for node in both)
    assert own == etcd


def test_the_hash_answer_names_its_member(both: tuple[Node, Node]) -> None:
    header = json.loads(ask(both[0], "GET", "/members/hashkv", "{}")[2])["header"]
    assert header["member_id"] == both[0].status()["member_id"]
    assert header["revision"] == both[0].status()["revision"]


def test_a_request_for_another_cluster_is_rejected(both: tuple[Node, Node]) -> None:
    answer = ask(both[0], "GET", "/members/hashkv", "{}", X_Etcd_Cluster_ID="77")
    assert answer == (412, "text/plain; charset=utf-8", "cluster ID mismatch\n")


def test_a_learner_can_be_promoted_through_the_peer_port() -> None:
    with quorate_cluster(2, ready=False) as cluster:
        _promote(cluster)


def _promote(cluster: Cluster) -> None:
    first, second = cluster.nodes
    position = first.flags.index("--initial-cluster")
    alone = f"{first.name}=http://127.0.0.1:{first.peer_port}"
    first.flags = (*first.flags[: position + 1], alone, *first.flags[position + 2 :])
    first.start()
    first.wait_ready()
    with calling(first.endpoint) as caller:
        url = f"http://127.0.0.1:{second.peer_port}"
        request = rpc.MemberAddRequest(peerURLs=[url], isLearner=True)
        number = caller.unary("Cluster/MemberAdd", request).member.ID
        status, _, text = ask(first, "POST", f"/members/promote/{number}")
        assert status == 412
        assert "in sync with leader" in text
        second.flags = (*second.flags, "--initial-cluster-state", "existing")
        second.start()
        while True:
            status, _, text = ask(first, "POST", f"/members/promote/{number}")
            if status == 200:
                break
            assert status == 412, text
        assert [member.get("isLearner", False) for member in json.loads(text)] == [False, False]


def test_a_promotion_through_the_peer_port_needs_root_while_auth_is_on() -> None:
    with quorate_cluster(1, "--bcrypt-cost", "4") as cluster, calling(cluster.endpoints[0]) as caller:
        for name in ("root", "alice"):
            caller.unary("Auth/UserAdd", rpc.AuthUserAddRequest(name=name, password="p"))
        caller.unary("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        caller.unary("Auth/AuthEnable", rpc.AuthEnableRequest())
        root, alice = (
            caller.unary("Auth/Authenticate", rpc.AuthenticateRequest(name=name, password="p")).token
            for name in ("root", "alice")
        )
        for token, expected in (
            ("", "etcdserver: user name is empty"),
            ("made.7", "etcdserver: invalid auth token"),
            (alice, "etcdserver: permission denied"),
            (root, "membership: ID not found"),
        ):
            assert expected == ask(cluster.nodes[0], "POST", "/members/promote/77", Authorization=token)[2].strip()


def test_etcdctl_gets_status_health_and_members_from_the_peer_port() -> None:
    with quorate_cluster(1) as cluster:
        node = cluster.nodes[0]
        address = f"{HOST}:{node.peer_port}"
        with calling(address) as asked, calling(node.endpoint) as usual:
            usual.unary("KV/Put", rpc.PutRequest(key=b"secret", value=b"x"))
            assert asked.unary("Maintenance/Status", rpc.StatusRequest()).version
            assert len(asked.unary("Cluster/MemberList", rpc.MemberListRequest()).members) == 1
            asked.unary("KV/Range", rpc.RangeRequest(key=b"health"))
            for name, request in (
                ("KV/Range", rpc.RangeRequest(key=b"secret")),
                ("KV/Range", rpc.RangeRequest(key=b"health", range_end=b"\0")),
                ("KV/Put", rpc.PutRequest(key=b"health")),
                ("Maintenance/Alarm", rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, alarm=rpc.NOSPACE)),
                ("Maintenance/Defragment", rpc.DefragmentRequest()),
            ):
                with pytest.raises(grpc.RpcError):
                    asked.unary(name, request)
        for version, etcdctl in etcdctls().items():
            for words in (["endpoint", "status"], ["endpoint", "health"], ["member", "list"]):
                done = subprocess.run(
                    [etcdctl, "--endpoints", f"http://{address}", *words],
                    capture_output=True,
                    text=True,
                    timeout=60,
                    env={"ETCDCTL_API": "3"},
                )
                assert not done.returncode, (version, words, done.stderr)
