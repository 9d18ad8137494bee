"""Answers of the peer port to plain HTTP clients, compared with those of real etcd."""

import json
from collections.abc import Iterator
from typing import Any

import grpc
import pytest

from harness.callers.rpc import calling
from harness.nodes import members, servers
from harness.nodes.calls import enable_auth, login
from harness.nodes.cluster import fetch, product_cluster, quorate_cluster, single_node
from harness.nodes.servers import Node
from harness.programs.etcd import etcdctl, etcdctls, product_or_skip
from quorate.client import Client
from quorate.proto import rpc_pb2 as rpc
from quorate.testing.ports import HOST


def ask(node: Node, method: str, path: str, body: str = "", **headers: str) -> tuple[int, str, str]:
    """Return the status, content type and body of an answer."""
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    answer = fetch(f"{HOST}:{node.peer_port}", method, path, body, named)
    return answer.status, answer.headers.get("Content-Type", ""), answer.text


@pytest.fixture(scope="module")
def both() -> Iterator[tuple[Node, Node]]:
    """Run a node of each product with the same history."""
    with product_cluster(product_or_skip()) as other, quorate_cluster() as own:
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
    with quorate_cluster(1) as cluster:
        (first,) = cluster.nodes
        second = servers.newcomer(cluster, "second")
        cluster.nodes.append(second)
        members.add(first, second.peer_url, learner=True)
        number = members.members(first)[second.peer_url].ID
        status, _, text = ask(first, "POST", f"/members/promote/{number}")
        assert status == 412
        assert "in sync with leader" in text
        second.start()
        while True:
            status, _, text = ask(first, "POST", f"/members/promote/{number}")
            if status == 200:
                break
            assert status == 412, text
        assert [member.get("isLearner", False) for member in json.loads(text)] == [False, False]


def test_a_promotion_through_the_peer_port_needs_root_while_auth_is_on() -> None:
    with single_node("--bcrypt-cost", "4") as node:
        enable_auth(node, "p", "alice")
        root, alice = (login(node, name, "p") for name in ("root", "alice"))
        for token, expected in (
            ("", "etcdserver: user name is empty"),
            ("made.7", "etcdserver: invalid auth token"),
            (alice, "etcdserver: permission denied"),
            (root, "membership: ID not found"),
        ):
            assert expected == ask(node, "POST", "/members/promote/77", Authorization=token)[2].strip()


def test_etcdctl_gets_status_health_and_members_from_the_peer_port() -> None:
    with single_node() as node:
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
        for program in etcdctls().values():
            for words in (["endpoint", "status"], ["endpoint", "health"], ["member", "list"]):
                etcdctl("--endpoints", f"http://{address}", *words, program=program)
