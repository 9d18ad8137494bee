"""Everyday calls: values, JSON, counters, changes of several keys, namespaces, history, and invalid arguments."""

from __future__ import annotations

import asyncio
import pickle
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.nodes.servers import Cluster
from quorate.client import (
    Client,
    ClosedError,
    CompactedError,
    EndpointError,
    EtcdError,
    LateError,
    OutcomeUnknownError,
    Txn,
    txn,
)


def test_a_value_is_bytes_or_the_default(client: Client) -> None:
    client.put("day/a", "1")
    assert (client.value("day/a"), client.value("day/b"), client.value("day/b", "none")) == (b"1", None, "none")
    client.put("day/b", b"\xff")
    assert client.values("day/") == {"a": b"1", "b": b"\xff"}


def test_a_scan_reads_any_number_of_keys_at_one_revision(client: Client) -> None:
    names = [f"scan/{number:03}" for number in range(25)]
    for name in names:
        client.put(name, "old")
    found = client.scan("scan/", page=10)
    first = next(found)
    client.put(names[20], "new")
    client.delete(names[21])
    assert [kv.key.decode() for kv in (first, *found)] == names
    assert {kv.value for kv in client.scan("scan/", page=10)} == {b"old", b"new"}


def test_json_values_are_read_unchanged(client: Client) -> None:
    stored = {"name": "Zoë", "sizes": [1, 2.5, None]}
    client.put_json("json", stored)
    assert client.json("json") == stored
    assert client.json("json/none", []) == []


def test_a_value_is_created_once_and_replaced_only_if_unchanged(client: Client) -> None:
    assert client.put_if_absent("once", "a")
    assert not client.put_if_absent("once", "b")
    assert client.replace("once", "a", "c")
    assert not client.replace("once", "a", "d")
    assert client.value("once") == b"c"


def test_concurrent_counters_and_updates_lose_nothing(client: Client) -> None:
    client.put("left", "100")

    def work(_number: int) -> None:
        for _ in range(10):
            client.increment("count")
            client.update(["left", "right"], move)

    def move(old: Mapping[str, bytes | None]) -> dict[str, bytes | str | None]:
        return {"left": str(int(old["left"] or 0) - 1), "right": str(int(old["right"] or 0) + 1)}

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(work, range(4)))
    assert (client.value("count"), client.value("left"), client.value("right")) == (b"40", b"60", b"40")


def test_a_client_sees_only_its_namespace(client: Client) -> None:
    team = client.namespace("team/")
    client.put("secret", "x")
    with team.lease(60) as lease:
        team.put("a", "1", lease=lease)
        assert client.value("team/a") == b"1"
        assert [kv.key for kv in team.get_prefix("").kvs] == [b"a"]
        assert team.time_to_live(lease, keys=True).keys == [b"a"]
    with team.lock("api", ttl_s=60) as hold, team.view("") as view:
        assert client.get_prefix("team/api/", count_only=True).count == 1
        assert team.commit(Txn().when(hold.guard()).then(txn.put("b", "2"))).succeeded
        assert view.wait_until(lambda view: view.get("b"), 20) == b"2"
    inner = team.namespace("deeper/")
    inner.put("c", "3")
    assert client.value("team/deeper/c") == b"3"
    team.close()
    assert client.value("secret") == b"x"


def test_history_lists_every_version_and_undo_reverts_the_last(client: Client) -> None:
    revisions = [client.put("past", str(number)).header.revision for number in range(3)]
    revisions.append(client.delete("past").header.revision)
    assert [(each.revision, each.value) for each in client.history("past")] == [
        *((revision, str(number).encode()) for number, revision in enumerate(revisions[:3])),
        (revisions[3], None),
    ]
    assert client.undo("past") == b"2"
    assert client.value("past") == b"2"
    assert [each.value for each in client.history("past", limit=2)] == [None, b"2"]
    assert client.history("never was") == []


def test_undo_revives_a_key_only_on_its_lease(client: Client) -> None:
    with client.lease(600) as lease:
        client.put("leased", "1", lease=lease)
        client.delete("leased")
        client.undo("leased")
        assert client.get("leased").kvs[0].lease == lease.lease_id
    with pytest.raises(EtcdError, match="requested lease not found"):
        client.undo("leased")


def test_history_begins_at_the_compaction(client: Client) -> None:
    client.put("short", "gone")
    kept = client.put("short", "kept").header.revision
    client.put("short", "new")
    client.compact(kept)
    assert [each.value for each in client.history("short")] == [b"kept", b"new"]
    for read in (client.get, client.scan):
        with pytest.raises(CompactedError) as gone:
            list(read("short", revision=kept - 1))
        assert gone.value.compact_revision == kept


def test_a_prefix_is_restored_as_a_whole(client: Client) -> None:
    client.put("conf/a", "1")
    good = client.put("conf/b", "1").header.revision
    client.put("conf/a", "2")
    client.delete("conf/b")
    client.put("conf/c", "2")
    client.restore("conf/", good)
    assert client.values("conf/") == {"a": b"1", "b": b"1"}


def test_a_restore_revives_no_released_lock_and_deletes_no_held_one(client: Client) -> None:
    with client.lock("app/released", ttl_s=60):
        good = client.put("app/config", "good").header.revision
    client.put("app/config", "bad")
    with client.lock("app/held", ttl_s=60) as hold:
        client.restore("app/", good)
        assert [kv.key for kv in client.get_prefix("app/").kvs] == [b"app/config", hold.key]
    assert client.value("app/config") == b"good"


@pytest.mark.parametrize("wrong", [None, 7, {"a": 1}])
def test_values_other_than_text_or_bytes_are_rejected(client: Client, wrong: object) -> None:
    client.put("keep", "precious")
    with pytest.raises(TypeError, match="a key or value is text or bytes, not"):
        client.put("keep", wrong)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="a key or value is text or bytes, not"):
        client.get(wrong)  # type: ignore[arg-type]
    assert client.value("keep") == b"precious"


def test_an_empty_prefix_deletes_nothing(client: Client) -> None:
    client.put("keep", "precious")
    with pytest.raises(ValueError, match="would delete every key"):
        client.delete_prefix("")
    assert client.value("keep") == b"precious"


@pytest.mark.parametrize(
    ("endpoint", "hint"),
    [
        ("127.0.0.1", "missing port"),
        ("htp://127.0.0.1:2379", "write host:port"),
        ("http://10.0.0.1", "missing port"),
        ("127.0.0.1:99999", "1 to 65535"),
        ("::1:2379", "brackets"),
        ("a b:1", "separate endpoints by commas"),
    ],
)
def test_an_invalid_endpoint_is_rejected_at_once(endpoint: str, hint: str) -> None:
    with pytest.raises(EndpointError, match=hint) as refused:
        Client(endpoint)
    assert endpoint in str(refused.value)


def test_closing_twice_is_harmless_and_later_calls_fail_clearly(node: Cluster) -> None:
    client = Client(node.endpoints)
    client.put("closing", "1")
    watch = client.watch("closing")
    with ThreadPoolExecutor(1) as threads:
        reading = threads.submit(list, watch)
        client.get("closing")
        client.close()
        assert reading.result(20) == []
    client.close()
    for use in (lambda: client.get("closing"), lambda: client.lease(10), lambda: next(client.scan(""))):
        with pytest.raises(ClosedError, match="the client is closed"):
            use()
    watch.close()


def test_errors_can_be_pickled() -> None:
    error = OutcomeUnknownError(14, "lost", ["127.0.0.1:1"])
    copied = pickle.loads(pickle.dumps(error))
    assert (type(copied), str(copied), copied.code, copied.tried) == (type(error), str(error), 14, ("127.0.0.1:1",))


def test_changes_of_a_copied_transaction_are_independent() -> None:
    base = Txn().when(txn.version("a").equals(0))
    one, other = base.copy().then(txn.put("a", "1")), base.copy().then(txn.put("a", "2"))
    assert [len(each.request.success) for each in (base, one, other)] == [0, 1, 1]


def test_the_time_limit_of_the_client_applies_to_a_history(node, monkeypatch):
    monkeypatch.setattr("quorate.client.history._follow", lambda *_: asyncio.Event().wait())
    with Client(node.endpoints, timeout_s=0.5) as client, pytest.raises(LateError):
        client.history("ready")
