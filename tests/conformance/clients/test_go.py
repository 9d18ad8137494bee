"""etcd's newest Go client and Kubernetes' own libraries: the same outcome with Quorate and with real etcd."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any, Final

import pytest

from harness.deadlines import wait_until
from harness.nodes import servers
from harness.nodes.cluster import quorate_cluster
from harness.nodes.proxies import proxy
from harness.programs import go
from quorate.client import Client
from tests.cluster.guarded import PASSWORD, guarded_cluster
from tests.conformance.clients.programs import Program, running

pytestmark = pytest.mark.clients
ANSWER_S: Final = 300.0
CLIENT: Final[dict[str, Any]] = {
    "lease": [20, 20, "lease/key", 0, "etcdserver: requested lease not found"],
    "mutex": [True, True],
    "election": ["a", "b", "c"],
    "stm": [5, 500],
    "namespace": [["a", "b"], "space/a", ["a", "b"]],
    "ordering": True,
    "mirror": [1500, "DELETE", "mirror/0000"],
}
KUBERNETES: Final[dict[str, Any]] = {
    "lists": [350, 350, 4, 350, 350],
    "conflict": [True, "first"],
    "expired": 5,
    "leader": True,
}
STREAMED: Final = (
    'grpc_server_started_total{grpc_method="RangeStream",grpc_service="etcdserverpb.KV",grpc_type="server_stream"}'
)


@cache
def built(module: str) -> Path:
    """The program with the scenarios of a Go module."""
    if not go.is_installed():
        pytest.skip("needs Go")
    program = go.BUILT / module / "scenarios"
    go.build(module, ".", program)
    return program


@contextmanager
def started(module: str, scenario: str, endpoints: list[str], **environment: str) -> Iterator[Program]:
    program = str(built(module))
    with running([program, scenario, ",".join(endpoints)], environment) as one:
        yield one


@pytest.mark.parametrize("scenario", CLIENT)
def test_etcds_client_sees_an_etcd(node: servers.Node, scenario: str) -> None:
    with started("etcd", scenario, [node.endpoint]) as program:
        assert CLIENT[scenario] == program.next(ANSWER_S)


@pytest.fixture(scope="module", params=["quorate", "etcd"])
def proxied(quorate_node: servers.Node, request: pytest.FixtureRequest, tmp_path_factory: Any) -> Iterator[str]:
    """The address of a gRPC proxy in front of Quorate."""
    words = ("grpc-proxy", "start", "--endpoints", quorate_node.endpoint)
    with proxy(tmp_path_factory.mktemp("proxy"), *words, product=servers.product(request.param)) as started:
        yield started.endpoint


@pytest.mark.parametrize("scenario", CLIENT)
def test_etcds_client_sees_an_etcd_through_a_proxy(proxied: str, scenario: str) -> None:
    with started("etcd", scenario, [proxied]) as program:
        assert CLIENT[scenario] == program.next(ANSWER_S)


def test_etcds_client_reads_a_range_as_a_stream(quorate_node: servers.Node) -> None:
    with started("etcd", "stream", [quorate_node.endpoint]) as program:
        assert [300, 300, True] == program.next(ANSWER_S)


def test_etcds_client_signs_in_again() -> None:
    who = {"ETCD_USER": "alice", "ETCD_PASSWORD": PASSWORD}
    with (
        guarded_cluster(1, "--auth-token-ttl=2") as guarded,
        started("etcd", "token", guarded.cluster.endpoints, **who) as program,
    ):
        assert ["a/token/1", 2] == program.next(ANSWER_S)


def come_and_go(cluster: servers.Cluster, program: Program) -> Any:
    """What the program saw while each member was killed and started once."""
    assert program.next(ANSWER_S) == "begun"
    for node in cluster.nodes:
        node.kill()
        node.start()
        node.wait_ready()
    program.tell("enough")
    return program.next(ANSWER_S)


def test_etcds_client_reads_on_while_members_come_and_go() -> None:
    with quorate_cluster(3) as cluster, started("etcd", "retry", cluster.endpoints) as program:
        assert [True, []] == come_and_go(cluster, program)


@pytest.mark.parametrize("scenario", KUBERNETES)
def test_kubernetes_sees_an_etcd(node: servers.Node, scenario: str) -> None:
    with started("kubernetes", scenario, [node.endpoint]) as program:
        assert KUBERNETES[scenario] == program.next(ANSWER_S)


def test_kubernetes_loses_nothing_while_members_come_and_go() -> None:
    with quorate_cluster(3) as cluster, started("kubernetes", "failures", cluster.endpoints) as program:
        assert [True, 0, 0, True, 10] == come_and_go(cluster, program)


def test_a_leader_of_kubernetes_stays_while_members_come_and_go() -> None:
    with quorate_cluster(3) as cluster, started("kubernetes", "steady", cluster.endpoints) as program:
        assert come_and_go(cluster, program) is True


def test_kubernetes_encrypts_what_it_stores_and_lists_it_as_a_stream(quorate_node: servers.Node) -> None:
    with (
        started("kubernetes", "conflict", [quorate_node.endpoint]) as program,
        Client([quorate_node.endpoint]) as client,
    ):
        program.next(ANSWER_S)
        objects = [kv.value for kv in client.get_prefix("").kvs if b"/mygroup.example.com/" in kv.key]
        assert [b"k8s:enc:aescbc:v1:first:"] == [value[:24] for value in objects]
    wait_until(lambda: quorate_node.metric(STREAMED) > 0, "the API server has read a list as a stream")
