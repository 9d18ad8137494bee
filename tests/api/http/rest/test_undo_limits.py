"""The limits of /v1/undo on a real node: a refusal changes nothing, and its advice works."""

import httpx
import pytest

from harness.nodes.cluster import quorate_cluster


@pytest.fixture
def client():
    with (
        quorate_cluster(1) as cluster,
        httpx.Client(base_url=f"http://{cluster.nodes[0].endpoint}/v1", timeout=60) as client,
    ):
        yield client


def assert_refused(client, revision):
    before = client.get("/tree").json()["revision"]
    answer = client.post("/undo", json={"prefix": "", "to": revision})
    assert answer.status_code == 400
    assert answer.json()["detail"] == "more than 10000 keys or 256 MiB differ: restore a longer prefix"
    assert client.get("/tree").json()["revision"] == before


def test_ten_thousand_keys_are_restored_but_not_one_more(client):
    revision = client.get("/tree").json()["revision"]
    for folder in range(100):
        puts = [{"put": f"many/{folder}/{number}", "value": "1"} for number in range(100)]
        client.post("/txn", json={"then": puts}).raise_for_status()
    client.put("/keys/other", content="1").raise_for_status()
    assert_refused(client, revision)
    assert client.post("/undo", json={"prefix": "many/", "to": revision}).json()["restored"] == 10_000
    assert client.get("/tree", params={"prefix": "many/"}).json()["total"] == 0


@pytest.mark.slow
def test_old_and_new_values_count_towards_the_size(client):
    old, new = "o" * 2**20, "n" * 2**20
    keys = [f"/keys/{number:03}" for number in range(129)]
    revision = max(client.put(key, content=old).json()["mod_revision"] for key in keys)
    for key in keys:
        client.put(key, content=new).raise_for_status()
    assert_refused(client, revision)
    assert client.post("/undo", json={"prefix": "0", "to": revision}).json()["restored"] == 100
    assert [client.get(key).json()["value"][0] for key in keys[99:101]] == ["o", "n"]
