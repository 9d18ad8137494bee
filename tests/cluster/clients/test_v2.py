"""The v2 API on real nodes that are killed, restarted, and sent the whole state by another."""

from __future__ import annotations

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Any
from urllib.error import HTTPError, URLError
from urllib.parse import urlencode
from urllib.request import Request, urlopen

import pytest

from harness.deadlines import wait_until
from harness.nodes import servers
from harness.nodes.cluster import kill_service, product_cluster, restart_service
from harness.nodes.servers import Cluster, Node
from tests.cluster.catching_up import SMALL_SEGMENTS, forget, images_received

TIMEOUT_S = 60.0
TTL_S = 5
IMAGE_WRITES = 12_000


def asked(node: Node, method: str, path: str, **form: object) -> dict[str, Any]:
    """The body of the answer, also if it is an error."""
    body = urlencode(form).encode() if form else None
    request = Request(f"http://{node.endpoint}/v2/keys{path}", body, method=method)
    try:
        with urlopen(request, timeout=TIMEOUT_S) as response:
            return dict(json.load(response))
    except HTTPError as error:
        return dict(json.load(error))


def value(node: Node, key: str, query: str = "quorum=true") -> str | None:
    """None if the key does not exist, or if the node does not answer."""
    try:
        node_of_key = asked(node, "GET", f"{key}?{query}").get("node", {})
    except (URLError, OSError):
        return None
    found: str | None = node_of_key.get("value")
    return found


def put(node: Node, key: str, **form: object) -> int:
    """Put until the cluster has accepted it. Returns the index."""
    index = 0

    def accepted() -> bool:
        nonlocal index
        index = asked(node, "PUT", key, **form).get("node", {}).get("modifiedIndex", 0)
        return index > 0

    wait_until(accepted, f"{key} is put")
    return index


@pytest.fixture(scope="module")
def three() -> Iterator[Cluster]:
    """Three members that keep few log entries."""
    product = servers.quorate()
    product = replace(product, environment={**product.environment, **SMALL_SEGMENTS})
    with product_cluster(product, 3, "--enable-v2", "--snapshot-catchup-entries", "20") as cluster:
        yield cluster


def test_a_node_keeps_everything_over_kills_and_those_who_wait_notice_nothing() -> None:
    with product_cluster(servers.quorate(), 1, "--enable-v2") as cluster, ThreadPoolExecutor() as threads:
        (node,) = cluster.nodes
        first = put(node, "/a", value="one")
        waiting = threads.submit(asked, node, "GET", "/a?wait=true")
        wait_until(lambda: b'"watchers":1' in statistics(node), "the client waits")
        restart_service(node, "storage")
        wait_until(lambda: b'"watchers":1' in statistics(node), "the client waits again")
        assert first + 1 == put(node, "/a", value="two")
        assert waiting.result(TIMEOUT_S)["prevNode"]["value"] == "one"
        put(node, "/b/c", value="x")
        kill_service(node, "storage")
        node.kill()
        node.start()
        node.wait_ready()
        assert [value(node, "/a"), value(node, "/b/c")] == ["two", "x"]
        assert asked(node, "GET", f"/a?wait=true&waitIndex={first}")["node"]["value"] == "one"
        assert first + 3 == put(node, "/a", value="three")


def statistics(node: Node) -> bytes:
    try:
        with urlopen(f"http://{node.endpoint}/v2/stats/store", timeout=TIMEOUT_S) as response:
            return bytes(response.read())
    except (URLError, OSError):
        return b""


def test_a_key_expires_although_its_leader_is_gone(three: Cluster) -> None:
    leader = three.leader()
    others = [node for node in three.nodes if node is not leader]
    put(leader, "/stays", value="x", ttl=1000)
    index = put(leader, "/goes", value="x", ttl=TTL_S)
    leader.kill()
    for node in others:
        event = asked(node, "GET", f"/goes?wait=true&waitIndex={index + 1}")
        assert ("expire", index + 1) == (event["action"], event["node"]["modifiedIndex"])
        assert value(node, "/stays", "") == "x"
    leader.start()
    leader.wait_ready()
    wait_until(lambda: value(leader, "/goes", "") is None, "the old leader has removed it, too")


def test_a_member_that_gets_an_image_has_the_same_keys_index_and_history(three: Cluster) -> None:
    leader = three.leader()
    follower = next(node for node in three.nodes if node is not leader)
    follower.kill()
    first = put(leader, "/images/a", value="one")
    put(leader, "/images/b", value="two", ttl=1000)
    forget(three, follower, IMAGE_WRITES)
    follower.start()
    follower.wait_ready()
    wait_until(lambda: images_received(follower) > 0, "the follower gets an image")
    listed = [asked(node, "GET", "/images?sorted=true&quorum=true")["node"] for node in (leader, follower)]
    for one in listed:
        assert one["nodes"][1].pop("ttl") > 0
    assert listed[0] == listed[1]
    events = [asked(node, "GET", f"/images?recursive=true&wait=true&waitIndex={first}") for node in (leader, follower)]
    assert events[0] == events[1]
    assert first + 2 == put(follower, "/images/c", value="three")
