"""Rules of the JSON gateway since etcd 3.6 that the transcripts do not cover.

3.6 uses grpc-gateway v2 and protojson: unknown fields are ignored, base64 may be URL-safe, two members of one oneof are
rejected, and routing errors are gRPC statuses.
"""

import json
from typing import Any

import pytest

from harness.nodes import servers
from harness.nodes.cluster import fetch

JSON = {"Content-Type": "application/json"}


def post(node: servers.Node, path: str, request: dict[str, Any]) -> tuple[int, dict[str, Any]]:
    answer = fetch(node.endpoint, "POST", path, json.dumps(request), JSON)
    return answer.status, json.loads(answer.text)


def test_unknown_fields_are_ignored(quorate_node: servers.Node) -> None:
    request = {"key": "dW5rbm93bg==", "value": "MQ==", "colour": "red", "nested": {"a": [1]}}
    assert post(quorate_node, "/v3/kv/put", request)[0] == 200


@pytest.mark.parametrize("value", ["+/+/", "-_-_", "+w==", "+w", "-w"])
def test_base64_may_be_url_safe_and_unpadded(quorate_node: servers.Node, value: str) -> None:
    assert post(quorate_node, "/v3/kv/put", {"key": "YjY0", "value": value})[0] == 200
    stored = post(quorate_node, "/v3/kv/range", {"key": "YjY0"})[1]["kvs"][0]["value"]
    assert stored in ("+/+/", "+w==")


@pytest.mark.parametrize(
    "request_",
    [
        {"compare": [{"target": "VALUE", "key": "Zm9v", "value": "eA==", "version": "1"}]},
        {"success": [{"request_put": {"key": "Zm9v"}, "request_range": {"key": "Zm9v"}}]},
    ],
)
def test_two_members_of_a_oneof_are_refused(quorate_node: servers.Node, request_: dict[str, Any]) -> None:
    status, answer = post(quorate_node, "/v3/kv/txn", request_)
    assert (status, answer["code"]) == (400, 3)


def test_unknown_path_is_not_found(quorate_node: servers.Node) -> None:
    status, answer = post(quorate_node, "/v3/kv/nothing", {})
    assert (status, answer["code"], answer["message"]) == (404, 5, "Not Found")


def test_wrong_method_is_not_implemented(quorate_node: servers.Node) -> None:
    status, body, _ = fetch(quorate_node.endpoint, "GET", "/v3/kv/range", headers=JSON)
    answer = json.loads(body)
    assert (status, answer["code"], answer["message"]) == (501, 12, "Method Not Allowed")


def test_errors_can_be_read_by_clients_of_every_release(quorate_node: servers.Node) -> None:
    text = "etcdserver: key is not provided"
    assert post(quorate_node, "/v3/kv/range", {}) == (400, {"error": text, "code": 3, "message": text})


def test_answers_have_the_header_of_grpc_gateway(quorate_node: servers.Node) -> None:
    headers = fetch(quorate_node.endpoint, "POST", "/v3/kv/range", '{"key":"eA=="}', JSON).headers
    assert headers["Content-Type"] == "application/json"
    assert headers["Grpc-Metadata-Content-Type"] == "application/grpc"


def test_hash_at_the_compact_revision_is_answered(quorate_node: servers.Node) -> None:
    revision = ""
    for value in ("MQ==", "Mg=="):
        revision = post(quorate_node, "/v3/kv/put", {"key": "aGFzaA==", "value": value})[1]["header"]["revision"]
    assert post(quorate_node, "/v3/kv/compaction", {"revision": revision, "physical": True})[0] == 200
    status, answer = post(quorate_node, "/v3/maintenance/hashkv", {"revision": revision})
    assert (status, answer["compact_revision"], answer["hash_revision"]) == (200, revision, revision)
