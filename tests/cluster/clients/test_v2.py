"""The v2 API on real nodes that are killed, restarted, and sent the whole state by another."""

from __future__ import annotations

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any
from urllib.parse import urlencode

import pytest

from harness.deadlines import wait_until
from harness.nodes.cluster import fetch, kill_service, page, quorate_cluster, restart_service
from harness.nodes.servers import Cluster, Node
from tests.cluster.catching_up import forget, forgetful_cluster, images_received

TIMEOUT_S = 60.0
TTL_S = 5
IMAGE_WRITES = 12_000


def asked(node: Node, method: str, path: str, **form: object) -> dict[str, Any]:
    """The body of the answer, also if it is an error."""
    body = urlencode(form).encode() if form else None
    headers = {"Content-Type": "application/x-www-form-urlencoded"} if form else {}
    return json.loads(fetch(node.endpoint, method, f"/v2/keys{path}", body, headers, TIMEOUT_S).text)


def value(node: Node, key: str, query: str = "quorum=true") -> str | None:
    """None if the key does not exist, or if the node does not answer."""
    with suppress(OSError):
        return asked(node, "GET", f"{key}?{query}").get("node", {}).get("value")
    return None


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
    with forgetful_cluster("--enable-v2") as cluster:
        yield cluster


def test_a_node_keeps_everything_over_kills_and_those_who_wait_notice_nothing() -> None:
    with quorate_cluster(1, "--enable-v2") as cluster, ThreadPoolExecutor() as threads:
        (node,) = cluster.nodes
        first = put(node, "/a", value="one")
        waiting = threads.submit(asked, node, "GET", "/a?wait=true")
        wait_until(lambda: '"watchers":1' in page(node, "/v2/stats/store")[1], "the client waits")
        restart_service(node, "storage")
        wait_until(lambda: '"watchers":1' in page(node, "/v2/stats/store")[1], "the client waits again")
        assert first + 1 == put(node, "/a", value="two")
        assert waiting.result(TIMEOUT_S)["prevNode"]["value"] == "one"
        put(node, "/b/c", value="x")
        kill_service(node, "storage")
        node.kill()
        node.start_and_wait()
        assert [value(node, "/a"), value(node, "/b/c")] == ["two", "x"]
        assert asked(node, "GET", f"/a?wait=true&waitIndex={first}")["node"]["value"] == "one"
        assert first + 3 == put(node, "/a", value="three")


def test_a_key_expires_although_its_leader_is_gone(three: Cluster) -> None:
    leader, *others = three.leader_first()
    put(leader, "/stays", value="x", ttl=1000)
    index = put(leader, "/goes", value="x", ttl=TTL_S)
    leader.kill()
    for node in others:
        event = asked(node, "GET", f"/goes?wait=true&waitIndex={index + 1}")
        assert ("expire", index + 1) == (event["action"], event["node"]["modifiedIndex"])
        assert value(node, "/stays", "") == "x"
    leader.start_and_wait()
    wait_until(lambda: value(leader, "/goes", "") is None, "the old leader has removed it, too")


def test_a_member_that_gets_an_image_has_the_same_keys_index_and_history(three: Cluster) -> None:
    leader, follower, _ = three.leader_first()
    follower.kill()
    first = put(leader, "/images/a", value="one")
    put(leader, "/images/b", value="two", ttl=1000)
    forget(three, follower, IMAGE_WRITES)
    follower.start_and_wait()
    wait_until(lambda: images_received(follower) > 0, "the follower gets an image")
    listed = [asked(node, "GET", "/images?sorted=true&quorum=true")["node"] for node in (leader, follower)]
    for one in listed:
        assert one["nodes"][1].pop("ttl") > 0
    assert listed[0] == listed[1]
    events = [asked(node, "GET", f"/images?recursive=true&wait=true&waitIndex={first}") for node in (leader, follower)]
    assert events[0] == events[1]
    assert first + 2 == put(follower, "/images/c", value="three")
