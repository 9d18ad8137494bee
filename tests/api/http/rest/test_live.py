"""/v1 on a real node: data of storage that etcd's API does not offer, and the effect of writes under /v1."""

import json
import threading
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any
from zoneinfo import ZoneInfo

import httpx
import pytest

from harness.deadlines import wait_until
from harness.nodes.cluster import kill_service, quorate_cluster, single_node, wait_restarted
from harness.nodes.servers import Node


class Rest:
    """One member and a client for it."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.client = httpx.Client(base_url=f"http://{node.endpoint}/v1", timeout=30)

    def get(self, path: str, **params: Any) -> dict[str, Any]:
        answer = self.client.get(path, params=params)
        assert answer.status_code == 200, answer.text
        return answer.json()

    def put(self, key: str, value: str) -> int:
        return self.client.put(f"/keys/{key}", content=value).json()["mod_revision"]

    def tree(self, **params: Any) -> tuple[list[dict[str, Any]], dict[str, Any]]:
        """The children on all pages of a tree, and the last page."""
        children, page = [], {"next": ""}
        while (cursor := page.get("next")) is not None:
            page = self.get("/tree", cursor=cursor, **params)
            children += page["children"]
        return children, page


@pytest.fixture(scope="module")
def rest() -> Iterator[Rest]:
    with single_node("--record-changes") as node:
        yield Rest(node)


def test_a_tree_page_goes_on_where_the_last_one_ended(rest: Rest) -> None:
    for number in range(30):
        rest.put(f"pages/{number:02}/x", "1")
    children, page = rest.tree(prefix="pages/", limit=7)
    found = [child["name"] for child in children]
    assert found == [f"{number:02}/x" for number in range(30)] or found == [f"{number:02}/" for number in range(30)]
    assert page["total"] == 30


def test_a_tree_of_a_past_revision_has_the_keys_of_that_time(rest: Rest) -> None:
    for name in ("a/1", "a/2", "b/1", "c"):
        then = rest.put(f"past/{name}", "1")
    rest.client.delete("/keys", params={"prefix": "past/a/"})
    rest.put("past/new", "1")
    children, page = rest.tree(prefix="past/", revision=then, limit=2)
    assert [(child["name"], child["keys"]) for child in children] == [("a/", 2), ("b/", 1), ("c", 1)]
    assert (page["total"], page["revision"], page["partial"]) == (4, then, False)
    assert rest.client.get("/tree", params={"revision": then + 1000}).json()["type"].endswith(":future-rev")
    assert rest.client.get("/tree", params={"revision": then, "deleted": True}).status_code == 400


def test_changes_show_their_time_and_cause(rest: Rest) -> None:
    begin = datetime.now(UTC).replace(microsecond=0)
    since = rest.put("when/a", "1")
    rest.client.post("/txn", json={"then": [{"put": "when/a", "value": "2"}, {"put": "when/b", "value": "2"}]})
    lease = rest.client.post("/leases", json={"ttl": 60}).json()["id"]
    rest.client.put("/keys/when/a", params={"lease": lease}, content="3")
    rest.client.delete(f"/leases/{lease}")
    assert rest.get("/keys/when/b", who=True)["cause"] == "transaction"
    versions = rest.get("/history/when/a")["versions"]
    assert [each["cause"] for each in versions] == ["lease-revoked", "put", "transaction", "put"]
    assert begin <= datetime.fromisoformat(versions[-1]["time"]) <= datetime.now(UTC)
    assert all("user" not in each for each in versions)
    seen = rest.get("/watch", prefix="when/", since=since - 1, who=True)["events"]
    wanted = [(each["revision"], each["time"], each["cause"]) for each in reversed(versions)]
    assert [(each["revision"], each["time"], each["cause"]) for each in seen if each["key"] == "when/a"] == wanted
    assert "time" not in rest.get("/watch", prefix="when/", since=since - 1)["events"][0]


def test_a_search_says_how_much_it_has_seen(rest: Rest) -> None:
    rest.put("search/Nginx/prod", "needle in a value")
    found = rest.get("/search", q="prod nginx")
    assert [hit["key"] for hit in found["hits"]] == ["search/Nginx/prod"]
    assert found["complete"]
    assert found["searched"] == found["total"]
    by_value = rest.get("/search", q="needle", **{"in": "values"})
    assert [hit["key"] for hit in by_value["hits"]] == ["search/Nginx/prod"]


def test_a_deleted_folder_is_listed_and_can_be_restored(rest: Rest) -> None:
    for name in "abc":
        last = rest.put(f"lost/{name}", name)
    assert rest.client.delete("/keys", params={"prefix": "lost/"}).json()["deleted"] == 3
    (folder,) = [child for child in rest.get("/tree", deleted=True)["children"] if child["path"] == "lost/"]
    assert (folder["keys"], folder["deleted"]) == (0, 3)
    wanted = {"prefix": "lost/", "to": last}
    preview = rest.client.post("/undo", json={**wanted, "dry_run": True}).json()
    assert [each["after"]["value"] for each in preview["differences"]] == ["a", "b", "c"]
    assert rest.client.post("/undo", json=wanted).json()["restored"] == 3
    assert rest.get("/keys/lost/b")["value"] == "b"


def test_an_undo_keeps_later_changes(rest: Rest) -> None:
    rest.put("undo/a", "1")
    bad = rest.put("undo/a", "2")
    rest.put("undo/a", "3")
    refused = rest.client.post("/undo", json={"revision": bad})
    assert (refused.status_code, refused.json()["changed"]) == (409, [{"key": "undo/a"}])
    assert rest.get("/keys/undo/a")["value"] == "3"


def test_keys_on_a_lease_are_left_out_of_an_undo(rest: Rest) -> None:
    before = rest.put("leased/plain", "1")
    rest.client.put("/keys/leased/session", params={"ttl": 60}, content="x")
    undone = rest.client.post("/undo", json={"prefix": "leased/", "to": before}).json()
    assert (undone["restored"], undone["left_out"]) == (0, [{"key": "leased/session", "reason": "leased"}])


def test_many_keys_are_restored_in_several_transactions(rest: Rest) -> None:
    before = rest.put("many/0", "0")
    for number in range(300):
        rest.put(f"many/{number}", "new")
    undone = rest.client.post("/undo", json={"prefix": "many/", "to": before}).json()
    assert undone["restored"] == 300
    assert rest.get("/tree", prefix="many/")["total"] == 1


def test_a_transaction_can_be_typed_with_curl(rest: Rest) -> None:
    wanted = {
        "if": [{"key": "txn/a", "exists": False}],
        "then": [{"put": "txn/a", "value": "1"}],
        "else": [{"get": "txn/a"}],
    }
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    first, second = (rest.client.post("/txn", content=json.dumps(wanted), headers=headers).json() for _ in range(2))
    assert first["succeeded"]
    assert (second["succeeded"], second["results"][0]["keys"][0]["value"]) == (False, "1")
    bad = rest.client.post("/txn", json={"then": [{"get": "a"}, {"del": "b"}]})
    assert (bad.status_code, bad.json()["detail"]) == (400, "then.1.del: Extra inputs are not permitted")


@pytest.mark.parametrize("sign", ["Origin", "Sec-Fetch-Site"])
@pytest.mark.parametrize("kind", ["", "text/plain", "text/json", "application/x-ndjson", "text/plain; json"])
def test_only_a_browser_has_to_label_its_json(rest: Rest, kind: str, sign: str) -> None:
    body, label = '{"then": [{"get": "a"}]}', {"Content-Type": kind} if kind else {}
    assert 200 == rest.client.post("/txn", content=body, headers=label).status_code
    origin = str(rest.client.base_url.copy_with(raw_path=b"/")).rstrip("/")
    refused = rest.client.post("/txn", content=body, headers=label | {sign: origin})
    assert (400, "Content-Type") == (refused.status_code, refused.json()["detail"].partition(":")[0])


def test_a_long_poll_loses_nothing_between_two_requests(rest: Rest) -> None:
    since = rest.put("poll/start", "0")
    seen: list[str] = []
    writer = threading.Thread(target=lambda: [rest.put("poll/x", str(number)) for number in range(100)])
    writer.start()
    while len(seen) < 100:
        answer = rest.get("/watch", prefix="poll/", since=since)
        seen += [event["value"] for event in answer["events"]]
        since = answer["revision"]
    writer.join()
    assert seen == [str(number) for number in range(100)]


def test_an_event_stream_starts_with_existing_keys_and_can_be_resumed(rest: Rest) -> None:
    rest.put("sse/a", "1")
    headers = {"Accept": "text/event-stream"}
    with rest.client.stream("GET", "/watch", params={"prefix": "sse/", "initial": True}, headers=headers) as stream:
        lines = stream.iter_lines()
        last_id = next(line for line in lines if line.startswith("id: ")).removeprefix("id: ")
    rest.put("sse/b", "2")
    rest.client.post("/txn", json={"then": [{"put": "sse/c", "value": "3"}, {"put": "sse/d", "value": "4"}]})
    with rest.client.stream("GET", "/watch?prefix=sse/", headers={**headers, "Last-Event-ID": last_id}) as stream:
        events: list[tuple[bool, str]] = []
        has_id = False
        for line in stream.iter_lines():
            has_id = has_id or line.startswith("id: ")
            if line.startswith("data: "):
                events.append((has_id, json.loads(line.removeprefix("data: "))["key"]))
                has_id = False
            if len(events) == 3:
                break
    assert events == [(True, "sse/b"), (False, "sse/c"), (True, "sse/d")]


def test_a_stream_from_now_on_begins_with_the_revision_to_resume_from(rest):
    revision = rest.put("early/a", "1")
    with rest.client.stream("GET", "/watch?prefix=early/", headers={"Accept": "text/event-stream"}) as stream:
        rest.put("early/b", "2")
        assert f"id: {revision}" == next(line for line in stream.iter_lines() if line.startswith("id: "))


def test_a_cursor_of_another_search_is_refused(rest):
    for key in ("cursor/a", "cursor/b"):
        rest.put(key, "1")
    cursor = rest.get("/search", q="cursor/", limit=1)["next"]
    refused = rest.client.get("/search", params={"q": "1", "in": "values", "cursor": cursor})
    assert 400 == refused.status_code
    assert "cursor is not from a search in values" in refused.text


def test_a_merge_patch_changes_a_part_of_a_value(rest: Rest) -> None:
    rest.put("patch", '{"a": 1, "b": {"c": 2, "d": 3}}')
    rest.client.patch("/keys/patch", json={"a": None, "b": {"c": 4}})
    assert json.loads(rest.get("/keys/patch")["value"]) == {"b": {"c": 4, "d": 3}}
    rest.put("text", "no json")
    assert rest.client.patch("/keys/text", json={"a": 1}).status_code == 415


def test_a_deletion_takes_exactly_the_keys_that_were_counted(rest: Rest) -> None:
    for key in ("count/a", "count/b", "count2/a"):
        rest.put(key, "1")
    refused = rest.client.delete("/keys", params={"prefix": "count"})
    assert (refused.status_code, refused.json()["count"], refused.json()["folder"]) == (412, 3, 2)
    assert rest.client.delete("/keys", params={"prefix": "count", "expect": 2}).status_code == 412
    assert rest.client.delete("/keys", params={"prefix": "count", "expect": 3}).json()["deleted"] == 3


def test_leases_show_their_keys_and_are_renewed(rest: Rest) -> None:
    lease = rest.client.post("/leases", json={"ttl": 60}).json()["id"]
    rest.client.put("/keys/lease/key", params={"lease": lease}, content="x")
    assert rest.get(f"/leases/{lease}")["keys"] == [{"key": "lease/key"}]
    assert rest.client.put(f"/leases/{lease}").json()["ttl"] == 60
    assert lease in [each["id"] for each in rest.get("/leases")["leases"]]
    assert rest.client.delete(f"/leases/{lease}").status_code == 204
    assert rest.client.get(f"/leases/{lease}").status_code == 404
    assert rest.client.get("/keys/lease/key").status_code == 404


def test_a_lock_shows_its_holder_and_who_waits(rest: Rest) -> None:
    first, second = (rest.client.post("/leases", json={"ttl": 60}).json()["id"] for _ in range(2))
    rest.client.put(f"/keys/locks/deploy/{second}", params={"lease": second}, content="n2")
    rest.client.put(f"/keys/locks/deploy/{first}", params={"lease": first}, content="")
    rest.client.put("/keys/locks/no-lock", params={"lease": first}, content="")
    (lock,) = rest.get("/locks", prefix="locks/")["locks"]
    assert (lock["name"], lock["holder"]["lease"], lock["holder"]["value"]) == ("locks/deploy", second, "n2")
    assert ([each["lease"] for each in lock["waiting"]], lock["waiting_count"]) == ([first], 1)
    rest.client.delete(f"/leases/{second}")
    assert rest.get("/locks", prefix="locks/")["locks"][0]["holder"]["lease"] == first
    rest.client.delete(f"/leases/{first}")
    none = {"revision": rest.get("/leases")["revision"], "total": 0, "partial": False, "locks": []}
    assert rest.get("/locks", prefix="locks/") == none


def test_each_process_can_be_profiled(rest: Rest) -> None:
    pid = kill_service(rest.node, "watch")
    wait_restarted(rest.node, "watch", pid)
    wait_until(lambda: all(each["running"] for each in rest.client.get("/processes").json()), "all processes answer")
    found = {each["name"]: each for each in rest.client.get("/processes").json()}
    restarts = {name: each["restarts"] for name, each in found.items()}
    assert restarts == {"api": 0, "consensus": 0, "storage": 0, "watch": 1}
    is_over = threading.Event()

    def write() -> None:
        while not is_over.is_set():
            rest.put("load", "1")

    writer = threading.Thread(target=write)
    writer.start()
    try:
        for part in found:
            folded = rest.client.get(f"/processes/{part}/profile", params={"seconds": 0.5}).text
            assert f"{part}/__main__:<module>" in folded, part
    finally:
        is_over.set()
        writer.join()


def test_a_compaction_returns_the_oldest_revision(rest: Rest) -> None:
    first = rest.put("compact", "1")
    rest.put("compact", "2")
    compacted = rest.client.post("/compact", json={}).json()["compact_revision"]
    gone = rest.client.get("/diff", params={"since": first})
    assert (gone.status_code, gone.json()["compact_revision"]) == (410, compacted)
    assert rest.client.get("/watch", params={"since": first - 1}).status_code == 410
    assert rest.get("/history/compact")["oldest_revision"] == compacted


# Users


def test_each_user_sees_what_the_same_user_sees_over_grpc() -> None:
    with quorate_cluster(1) as cluster:
        rest = Rest(cluster.nodes[0])
        for key in ("app/a", "app/b", "secret/a"):
            rest.put(key, "1")
        rest.client.post("/roles", json={"name": "app", "permissions": [{"key": "app/", "prefix": True}]})
        rest.client.post("/users", json={"name": "root", "password": "r", "roles": ["root"]})
        rest.client.post("/users", json={"name": "alice", "password": "a", "roles": ["app"]})
        assert httpx.post(f"http://{rest.node.endpoint}/v3/auth/enable", json={}).status_code == 200
        assert rest.client.get("/tree").status_code == 401
        assert rest.client.post("/session", json={"name": "alice", "password": "wrong"}).status_code == 400
        token = rest.client.post("/session", json={"name": "alice", "password": "a"}).json()["token"]
        rest.client.headers["Authorization"] = token
        me = rest.get("/me")
        assert (me["name"], me["root"], me["writes"]) == ("alice", False, [])
        assert me["reads"] == [{"key": "app/", "prefix": True, "open": False}]
        tree = rest.get("/tree")
        assert ([child["path"] for child in tree["children"]], tree["partial"], tree["total"]) == (["app/"], True, 2)
        past = rest.get("/tree", revision=tree["revision"])
        assert {**past, "children": past["children"][0]["path"]} == {**tree, "children": "app/"}
        assert rest.client.get("/history/secret/a").status_code == 403
        assert rest.client.get("/keys/secret/a").status_code == 403
        assert rest.client.get("/watch", params={"wait": 0, "prefix": "secret/"}).status_code == 403
        assert rest.client.put("/keys/app/a", content="2").status_code == 403
        assert rest.client.post("/undo", json={"key": "app/a", "to": 2}).status_code == 403
        assert rest.client.get("/processes/api/profile").status_code == 403
        assert rest.client.get("/users").status_code == 403


@pytest.fixture(scope="module")
def then(rest: Rest) -> tuple[int, datetime]:
    """A revision and its second. `timed/a` was `old` then, and has changed since."""
    revision = rest.put("timed/a", "old")
    time = datetime.fromisoformat(rest.get("/keys/timed/a", who=True)["time"])
    wait_until(lambda: (datetime.now(UTC) - time).total_seconds() >= 1, "the next second")
    rest.put("timed/a", "new")
    return revision, time


@pytest.mark.parametrize(
    ("path", "name", "more"),
    [
        ("/keys", "revision", {"prefix": "timed/"}),
        ("/keys/timed/a", "revision", {}),
        ("/tree", "revision", {"prefix": "timed/"}),
        ("/diff", "since", {"prefix": "timed/"}),
        ("/diff", "until", {"prefix": "timed/"}),
        ("/history/timed/a", "before", {}),
        ("/watch", "since", {"prefix": "timed/"}),
    ],
)
def test_a_read_at_a_time_is_the_read_at_its_revision(rest, then, path, name, more):
    revision, time = then
    more = more | ({"since": revision - 1} if name == "until" else {})
    answer = rest.client.get(path, params={name: time.isoformat(), **more})
    found = answer.json()
    understood = answer.headers["Quorate-Understood"] if path == "/watch" else found.pop("understood")
    assert f"{time:%Y-%m-%d %H:%M:%S} UTC is revision {revision}" == understood
    assert rest.get(path, **{name: revision + (name == "before")}, **more) == found
    for wrong, reason in (("soon", "is not a time"), ("2999-01-01 00:00", "in the future"), ("-1", "greater than")):
        refused = rest.client.get(path, params={name: wrong, **more})
        assert (400, name) == (refused.status_code, refused.json()["detail"].partition(":")[0])
        assert reason in refused.json()["detail"]


def test_the_revision_at_a_time_is_found_in_the_given_zone(rest, then):
    revision, time = then
    there = time.astimezone(ZoneInfo("Asia/Kolkata"))
    wall = f"{there:%Y-%m-%d %H:%M:%S}"
    expected = {"revision": revision, "time": there.isoformat(), "described": f"{wall} +05:30 (Asia/Kolkata)"}
    assert expected == rest.get("/revision", at=wall, zone="Asia/Kolkata")
    for unencoded in (f"at={there.isoformat()}", f"at={wall}&zone=+05:30"):
        assert revision == rest.client.get(f"/revision?{unencoded}").json()["revision"]
    assert "zone: 'CST' is no known" in rest.client.get("/revision?at=10m&zone=CST").json()["detail"]


def test_an_undo_to_a_time_names_the_revision_for_its_confirmation(rest, then):
    revision, time = then
    wanted = {"prefix": "timed/", "to": time.isoformat()}
    preview = rest.client.post("/undo", json={**wanted, "dry_run": True}).json()
    assert (revision, 1) == (preview["to"], preview["restored"])
    assert preview["understood"].endswith(f"is revision {revision}")
    refused = rest.client.post("/undo", json={**wanted, "previewed": preview["revision"]})
    assert "`to` of the dry run" in refused.json()["detail"]
    assert 1 == rest.client.post("/undo", json=wanted).json()["restored"]
    assert "old" == rest.get("/keys/timed/a")["value"]


@pytest.mark.parametrize(("path", "name", "more"), [("/undo", "to", {"prefix": ""}), ("/compact", "revision", {})])
def test_a_change_assumes_no_time_zone(rest, path, name, more):
    for wrong, reason in (("yesterday 14:05", "needs its time zone"), (True, "not true or false"), ("", "integer")):
        refused = rest.client.post(path, json={name: wrong, **more})
        assert 400 == refused.status_code
        assert reason in refused.json()["detail"]
