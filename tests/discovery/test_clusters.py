"""Members that are given nothing but a domain or a token found a cluster together."""

import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness.deadlines import wait_until
from harness.fakes.dns import name_server
from harness.nodes.calls import member_list
from harness.nodes.cluster import product_cluster, quorate_cluster, single_node
from harness.nodes.secure import secured_cluster
from harness.nodes.servers import Cluster, Node
from harness.programs.etcd import generation, product_or_skip
from quorate.client import Client
from quorate.ctl import quoratectl


def seek(node: Node, *flags: str) -> None:
    """Start a member that has to find the others."""
    position = node.flags.index("--initial-cluster")
    node.flags = (*node.flags[:position], *node.flags[position + 2 :], *flags)
    node.start()


def members(node: Node) -> dict[str, list[str]]:
    return {member.name: list(member.clientURLs) for member in member_list(node)}


def together(cluster: Cluster) -> None:
    """Every member serves and knows all of them."""
    cluster.wait_ready()
    for node in cluster.nodes:
        expected = {each.name: [f"http://{each.endpoint}"] for each in cluster.nodes}
        wait_until(lambda node=node, expected=expected: members(node) == expected, "all know all")  # type: ignore[misc]


@contextmanager
def service(name: str, *flags: str) -> Iterator[Node]:
    """A discovery service of one member."""
    with product_cluster(product_or_skip(name), 1, *flags) as cluster:
        yield cluster.nodes[0]


def test_three_members_find_each_other_in_dns(monkeypatch: pytest.MonkeyPatch) -> None:
    with quorate_cluster(3, ready=False) as cluster:
        given = {"_etcd-server._tcp.example.com": [f"0 0 {node.peer_port} localhost." for node in cluster.nodes]}
        with name_server(given) as address:
            monkeypatch.setenv("QUORATE_NAMESERVER", address)
            for node in cluster.nodes:
                seek(node, "--discovery-srv", "example.com")
            together(cluster)
        first = cluster.nodes[0]
        dialled = {node.name: [f"http://localhost:{node.peer_port}"] for node in cluster.nodes}  # as DNS has them
        assert {member.name: list(member.peerURLs) for member in member_list(first)} == dialled
        founded = {(member.ID, member.name) for member in member_list(first)}
        first.stop()
        first.start()  # with its data, and without a name server
        first.wait_ready()
        assert all({(member.ID, member.name) for member in member_list(node)} == founded for node in cluster.nodes)


def test_a_member_that_the_domain_does_not_name_founds_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    with single_node(ready=False) as node:
        with name_server({"_etcd-server._tcp.example.com": ["0 0 1 localhost."]}) as address:
            monkeypatch.setenv("QUORATE_NAMESERVER", address)
            seek(node, "--discovery-srv", "example.com")
            assert 1 == node.wait_ended()
        assert f'cannot find local etcd member \\"{node.name}\\" in SRV records' in node.log_tail()
        assert not list(node.data_dir.glob("member/wal/*.wal"))


@pytest.mark.parametrize("product", ["quorate", "etcd"])
def test_two_members_find_each_other_by_a_token_and_a_third_is_refused(product: str) -> None:
    with service(product) as registry, quorate_cluster(3, ready=False) as cluster:
        flags = ["--discovery-token", "t1", "--discovery-endpoints", f"http://{registry.endpoint}"]
        with Client([registry.endpoint], timeout_s=20.0) as client:
            client.put("/_etcd/registry/t1/_config/size", "2")
            late = cluster.nodes.pop()
            for node in cluster.nodes:
                seek(node, *flags)
            together(cluster)
            found = client.get_prefix("/_etcd/registry/t1/members/").kvs
            assert sorted(kv.value.decode() for kv in found) == [
                f"{node.name}=http://127.0.0.1:{node.peer_port}" for node in cluster.nodes
            ]
            ids = {f"{one.ID:x}" for one in member_list(cluster.nodes[0])}
            assert {kv.key.decode().rpartition("/")[2] for kv in found} == ids
        cluster.nodes.append(late)
        seek(late, *flags)
        assert 1 == late.wait_ended()
        assert "failed to join discovery cluster (discovery: cluster is full)" in late.log_tail()


def test_a_token_without_size_is_refused() -> None:
    with service("quorate") as registry, quorate_cluster(ready=False) as cluster:
        (node,) = cluster.nodes
        seek(node, "--discovery-token", "none", "--discovery-endpoints", registry.endpoint)
        assert 1 == node.wait_ended()
        assert "discovery: size key not found" in node.log_tail()


def test_a_service_with_certificates_and_users_is_asked_as_the_flags_say(tmp_path: Path) -> None:
    with secured_cluster(tmp_path, 1) as registry, quorate_cluster(ready=False) as cluster:
        member = registry.cluster.nodes[0]
        files, ctl = registry.file_flags, registry.etcdctl_flags
        for words in (["user", "add", "root:pw"], ["user", "add", "finder:pw"], ["role", "add", "finder"]):
            assert quoratectl.run([*ctl, *words]) == 0
        granted = ["role", "grant-permission", "finder", "readwrite", "/_etcd/registry/t3/", "--prefix"]
        for words in (granted, ["user", "grant-role", "finder", "finder"], ["user", "grant-role", "root", "root"]):
            assert quoratectl.run([*ctl, *words]) == 0
        assert quoratectl.run([*ctl, "put", "/_etcd/registry/t3/_config/size", "1"]) == 0
        assert quoratectl.run([*ctl, "auth", "enable"]) == 0
        seek(
            cluster.nodes[0],
            *("--discovery-token", "t3", "--discovery-endpoints", f"https://{member.endpoint}"),
            *("--discovery-cacert", files[1], "--discovery-cert", files[3], "--discovery-key", files[5]),
            *("--discovery-user", "finder:pw"),
        )
        together(cluster)


@pytest.mark.parametrize("product", ["quorate", "etcd"])
def test_two_members_find_each_other_by_the_url_of_a_v2_service(product: str) -> None:
    name = generation("3.4").server if product == "etcd" else product
    with service(name, "--enable-v2") as registry, quorate_cluster(2, ready=False) as cluster:
        url = f"http://{registry.endpoint}/v2/keys/_etcd/registry/t2"
        body = urllib.parse.urlencode({"value": "2"}).encode()
        urllib.request.urlopen(urllib.request.Request(f"{url}/_config/size", body, method="PUT"), timeout=20).close()
        for node in cluster.nodes:
            seek(node, "--discovery", url)
        together(cluster)
