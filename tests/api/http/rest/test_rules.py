"""The rules of /v1 on a real node, for every route of the OpenAPI description."""

import http.client
import json
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import product
from random import Random
from urllib.parse import quote

import httpx
import pytest

from harness import seeds
from harness.nodes.cluster import quorate_cluster, service_pid
from quorate.api.http.rest.names import Cursor

pytestmark = pytest.mark.slow  # every route, on real nodes

OPEN = {("POST", "/v1/session"), ("GET", "/v1/me")}
LARGE = {("PUT", "/v1/keys/{key}"), ("PATCH", "/v1/keys/{key}"), ("POST", "/v1/txn"), ("POST", "/v1/undo")}
LARGE |= {("POST", "/v1/import")}
LARGE |= {("POST", f"/v1/roles{rest}") for rest in ("", "/{name}/permissions", "/{name}/permissions/revoke")}
PATH_VALUES = {
    "address": "nowhere",
    "user": "nobody",
    "key": "walk",
    "lease": "1",
    "member": "1",
    "part": "watch",
    "name": "nobody",
    "role": "none",
}
QUERY_VALUES = {"at": "10m", "prefix": "walk", "q": "a", "since": "1", "wait": "0", "seconds": "0.01"}
BODIES = {
    "/v1/txn": {"then": [{"put": "walk", "value": "{}"}]},
    "/v1/undo": {"key": "walk", "to": 1, "dry_run": True},
    "/v1/leases": {"ttl": 60},
    "/v1/limits/{user}": {"calls_per_s": 1},
    "/v1/members": {"peer_urls": ["http://127.0.0.1:1"]},
    "/v1/session": {"name": "nobody", "password": "x"},
    "/v1/users": {"name": "somebody"},
    "/v1/users/{name}/password": {"password": "x"},
    "/v1/roles": {"name": "some"},
    "/v1/roles/{name}/permissions": {"key": "a"},
    "/v1/roles/{name}/permissions/revoke": {"key": "a"},
}
ODD_VALUES = (
    *("", "-1", "nan", "1e999", "9" * 20, str(2**38), str(2**63 - 1), "%00", "%FF%0A", "%ED%A0%80", "a" * 5000),
    *(Cursor(revision, key, b"").text() for revision, key in ((2**70, b"a"), (-1, b"a"), (0, b"9" * 18), (1, b""))),
)


class GuardedNode:
    """A node with authentication: root, and alice who may use `app/` and `lib/`."""

    def __init__(self, node):
        self.node = node
        self.root, self.alice, self.guest = (
            httpx.Client(base_url=f"http://{node.endpoint}", timeout=30) for _ in range(3)
        )
        permissions = [{"key": key, "prefix": True, "access": "readwrite"} for key in ("app/", "lib/")]
        permissions.append({"key": "app0read/", "prefix": True, "access": "read"})
        self.root.post("/v1/roles", json={"name": "team", "permissions": permissions}).raise_for_status()
        for name, role in (("root", "root"), ("alice", "team")):
            self.root.post("/v1/users", json={"name": name, "password": name, "roles": [role]}).raise_for_status()
        self.root.post("/v3/auth/enable", json={}).raise_for_status()
        for name, client in (("root", self.root), ("alice", self.alice)):
            session = client.post("/v1/session", json={"name": name, "password": name})
            client.headers["Authorization"] = session.json()["token"]
        description = self.root.get("/openapi.json").json()
        paths, self.schemas = description["paths"], description["components"]["schemas"]
        self.routes = [
            (method.upper(), path, operation)
            for path, item in paths.items()
            if path.startswith("/v1/")
            for method, operation in item.items()
        ]

    def put(self, key, value="1"):
        return self.root.put("/v1/keys/", params={"key": key}, content=value).json()["mod_revision"]

    def put_all(self, keys, value="1"):
        puts = [{"put": key, "value": value} for key in keys]
        return self.root.post("/v1/txn", json={"then": puts}).json()["revision"]

    def value(self, key):
        return self.root.get("/v1/keys/", params={"key": key}).json().get("value")

    def raw(self, method, target, body=b"", headers=()):
        """Status and body of a request whose target no library has normalised."""
        with closing(http.client.HTTPConnection(self.node.endpoint, timeout=30)) as connection:
            headers = {"Authorization": self.root.headers["Authorization"], **dict(headers)}
            connection.request(method, target, body, headers)
            answer = connection.getresponse()
            return answer.status, answer.read()


@pytest.fixture(scope="module")
def member():
    with quorate_cluster(1, "--bcrypt-cost=4") as cluster:
        made = GuardedNode(cluster.nodes[0])
        pids = [service_pid(made.node, service) for service in ("api", "storage")]
        yield made
        assert pids == [service_pid(made.node, service) for service in ("api", "storage")]


def target(path, operation, **changed):
    """A valid target of the route, except for the changed parameters."""
    names = [each["name"] for each in operation.get("parameters", ()) if each["in"] == "query"]
    names = [name for name in names if f"{{{name}}}" not in path]
    values = QUERY_VALUES | changed
    query = "&".join(f"{name}={values[name]}" for name in names if name in values)
    return re.sub(r"\{(\w+)\}", lambda found: (PATH_VALUES | changed)[found[1]], path) + "?" + query


def body_of(method, path):
    return {} if method in ("GET", "DELETE") else {"json": BODIES.get(path, {})}


def kind(answer):
    return answer.status_code, answer.json()["type"].rpartition(":")[2]


# Every route


def test_every_route_asks_for_a_login(member):
    found = {
        (method, path): member.guest.request(method, target(path, operation), **body_of(method, path))
        for method, path, operation in member.routes
        if (method, path) not in OPEN
    }
    assert {route: answer.text for route, answer in found.items() if answer.status_code != 401} == {}
    assert all("www-authenticate" in answer.headers for answer in found.values())


def test_every_write_rejects_a_large_body_before_the_login(member):
    large = b" " * (2 * 2**20 + 1)
    for method, path, operation in member.routes:
        for content in (large, iter([large])) if method != "GET" else ():
            answer = member.guest.request(method, target(path, operation), content=content)
            assert kind(answer) == (413, "value-too-large"), (method, path)
            assert f"{2097152 if (method, path) in LARGE else 65536} bytes" in answer.text


@pytest.mark.parametrize("headers", [{}, {"Authorization": "nonsense.1"}])
def test_no_large_body_is_parsed_before_the_login(member, headers):
    broken = b'"' + b"\\n" * 40_000
    for method, path, operation in member.routes:
        if method != "GET":
            url = target(path, operation)
            status = member.guest.request(method, url, content=broken, headers=headers).status_code
            assert status == (401 if (method, path) in LARGE else 413), (method, path)
            if method != "PUT" and (method, path) in LARGE and path != "/v1/import":
                assert "no JSON" in member.alice.request(method, url, content=broken).text, (method, path)


@pytest.mark.parametrize(
    ("body", "status"),
    [
        (b"[" * 5000 + b"]" * 5000, 413),
        (b'{"then": [' + b"{}," * 10_000 + b"{}]}", 413),
        (b'{"name": NaN}', 400),
        (b'{"name": "a", "name": "b"}', 400),
        (b'{"name": "\\ud800", "password": "a"}', 400),
        (b'[[{"\\udc00": 1}]]', 400),
        (b'[["\\ud800\\u0041"]]', 400),
        (b'{"name": "\xff"}', 400),
        ('{"name": "a"}'.encode("utf-16"), 400),
    ],
    ids=["deep", "wide", "nan", "twice", "surrogate", "in-a-name", "in-a-list", "bytes", "utf-16"],
)
def test_every_json_body_is_checked(member, body, status):
    for method, path, operation in member.routes:
        if any("json" in name for name in operation.get("requestBody", {}).get("content", ())):
            headers = {"Content-Type": "application/json"}
            answer = member.root.request(method, target(path, operation), content=body, headers=headers)
            assert status == answer.status_code, (method, path)
            assert "JSON" in answer.json()["detail"], (method, path)


def test_no_parameter_causes_a_server_error(member):
    member.put("walk", "{}")
    failures = []
    for method, path, operation in member.routes:
        names = {each["name"] for each in operation.get("parameters", ()) if each["in"] != "header"}
        for name, value in product(sorted(names), ODD_VALUES):
            if (path, name) == ("/v1/watch", "since") and value == str(2**38):
                continue  # waits for that revision
            url = target(path, operation, **{name: value})
            answer = member.root.request(method, url, **body_of(method, path))
            if answer.status_code >= 500:
                failures.append((method, url[:100], answer.text[:200]))
    assert failures == []


def test_a_false_condition_stops_every_route(member):
    before = member.put("walk", "{}")
    for (method, path, operation), headers in product(member.routes, ({"If-Match": '"1"'}, {"If-None-Match": "*"})):
        url = target(path, operation)
        status = member.root.request(method, url, headers=headers, **body_of(method, path)).status_code
        if method != "GET":
            assert status == 412, (method, path, headers)
        elif (plain := member.root.get(url).status_code) != 200:
            assert status == plain, (path, headers)
        else:
            assert status == (412 if "If-Match" in headers else 304), (path, headers)
    assert before == member.root.get("/v1/tree").json()["revision"]


def test_head_answers_like_get(member):
    member.put("walk")
    for method, path, operation in member.routes:
        if method == "GET":
            get, head = (member.root.request(each, target(path, operation)) for each in ("GET", "HEAD"))
            assert (get.status_code, get.headers.get("etag")) == (head.status_code, head.headers.get("etag")), path
    assert member.root.head("/v1/watch", headers={"Accept": "text/event-stream"}).status_code == 200
    assert member.root.get("/v1/me").status_code == 200  # the connection is free again


# Conditions on keys


@pytest.mark.parametrize("method", ["GET", "PUT", "PATCH", "DELETE"])
@pytest.mark.parametrize("exists", [True, False])
def test_conditions_follow_the_rfc(member, method, exists):
    headers = {  # whether If-Match, which compares strongly, and If-None-Match find the key's tag
        "*": (True, True),
        '"{}"': (True, True),
        '"1", "a,b" ,, "{}"': (True, True),
        'W/"{}"': (False, True),
        '"0"': (False, False),
        '"0{}"': (False, False),
        '"1", "2"': (False, False),
        None: (True, False),
    }
    for match, none_match in product(headers, repeat=2):
        revision = member.put("rfc", "{}")
        if not exists:
            member.root.delete("/v1/keys/rfc")
        if not exists and method != "PUT":
            wanted = 404
        elif match is not None and not (headers[match][0] if exists else match == '"0"'):
            wanted = 412
        elif exists and headers[none_match][1]:
            wanted = 304 if method == "GET" else 412
        else:
            wanted = 200 if exists else 201
        sent = {
            name: text.format(revision) for name, text in (("If-Match", match), ("If-None-Match", none_match)) if text
        }
        answer = member.root.request(method, "/v1/keys/rfc", headers=sent, content=None if method == "GET" else "2")
        assert wanted == answer.status_code, sent
        assert (method != "GET" and wanted < 300) == (member.value("rfc") != ("{}" if exists else None)), sent


@pytest.mark.parametrize("headers", [{}, {"If-Match": "*"}])
def test_concurrent_patches_are_all_applied(member, headers):
    member.put("patched", '{"n": 1.10}')
    with ThreadPoolExecutor(8) as pool:
        patches = pool.map(lambda n: member.root.patch("/v1/keys/patched", json={n: n}, headers=headers), range(40))
        assert {200} == {answer.status_code for answer in patches}
    assert {"n": "1.10"} | {str(n): n for n in range(40)} == json.loads(member.value("patched"), parse_float=str)


# Exact keys and values


def test_a_number_with_thousands_of_digits_gets_a_sentence(member):
    answer = member.root.post(
        "/v1/leases", content='{"ttl": ' + "9" * 5000 + "}", headers={"Content-Type": "application/json"}
    )
    assert kind(answer) == (400, "bad-parameter")


def test_every_key_can_be_addressed_in_the_path_and_in_the_query(member):
    keys = [b"..", b".", b"a/../b", b"/", b"//a/", b"%2F", b"a\n", b"a\nb", b"a+b &key=c", b"?#", bytes(range(256))]
    for key, form in product(keys, ("/v1/{}/{}", "/v1/{}/?key={}")):
        url, history = (form.format(route, quote(key, safe="")) for route in ("keys", "history"))
        assert member.raw("PUT", url, b"{}")[0] == 201, url
        assert member.raw("PATCH", url, b'{"a":1}')[0] == 200
        assert member.raw("GET", f"/v1/keys/?raw=true&key={quote(key, safe='')}") == (200, b'{"a":1}')
        assert [member.raw(*each)[0] for each in (("GET", history), ("DELETE", url), ("GET", url))] == [200, 200, 404]
    for url, status in (("/v1/keys%2Fa", 404), ("/v1/keys/", 400), ("/v1/keys/a?key=b", 400), ("/v1/watch?key=", 400)):
        assert status == member.raw("GET", url)[0], url


def test_a_name_with_a_slash_is_one_name(member):
    member.root.post("/v1/users", json={"name": "alice/roles/team"}).raise_for_status()
    assert member.raw("DELETE", "/v1/users/alice%2Froles%2Fteam")[0] == 204
    assert member.root.get("/v1/users/alice").json()["roles"] == ["team"]


@pytest.mark.parametrize("put", [{}, {"value": None}, {"value_base64": None}])
def test_a_missing_value_is_not_empty(member, put):
    member.put("precious")
    assert member.root.post("/v1/txn", json={"then": [{"put": "precious", **put}]}).status_code == 400
    assert member.value("precious") == "1"


def optional_fields(member, schema, place=()):
    """The places of the fields that a body may lack, also inside its lists."""
    model = member.schemas.get(schema.get("$ref", "").rpartition("/")[2], {})
    for name, field in model.get("properties", {}).items():
        if name not in model.get("required", ()):
            yield (*place, name)
        yield from optional_fields(member, field.get("items", {}), (*place, name))


def with_field(body, place, *value):
    """The body with this value in the field, or without the field."""
    name, *inner = place
    rest = {key: each for key, each in body.items() if key != name}
    if inner:
        return rest | {name: [with_field(body[name][0], inner, *value)]}
    return rest | {name: value[0]} if value else rest


def test_a_null_or_missing_field_never_widens_a_request(member):
    """A field of a new route fails here until it rejects null, or is listed as doing no more without a value."""
    keys = {"key": "a", "prefix": True}
    bodies = BODIES | {
        "/v1/txn": {"if": [{"key": "a", "exists": True}], "then": [{"delete": "a"}], "else": [{"delete": "a"}]},
        "/v1/undo": {"revision": member.put("walk"), "dry_run": True},
        "/v1/roles": {"name": "wide", "permissions": [keys]},
        "/v1/roles/{name}/permissions": keys,
        "/v1/roles/{name}/permissions/revoke": keys,
    }
    narrowing = {"end", "end_base64", "password", "to"}
    alternatives = {"key_base64", "value", "value_base64", "mod_revision", "create_revision", "version", "lease"}
    alternatives |= {"put", "get", "get_prefix", "delete_prefix"}  # the body has another field in their place
    tried = set()
    for method, path, operation in member.routes:
        schema = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema", {})
        for place in optional_fields(member, schema):
            if place[-1] in narrowing or (place[-1] in alternatives and path != "/v1/undo"):
                continue
            is_needed = place[-1] in ("key", "delete") and path != "/v1/undo"
            for value in ((None,), ()) if is_needed else ((None,),):
                body = with_field(bodies.get(path, {}), place, *value)
                answer = member.root.request(method, target(path, operation), json=body)
                assert (answer.status_code, answer.json()["code"]) == (400, 3), (path, body)
                assert "etcdserver" not in answer.text, (path, body)
                tried.add(path)
    assert tried >= {"/v1/compact", "/v1/undo", "/v1/txn", "/v1/roles", "/v1/roles/{name}/permissions"}


@pytest.mark.parametrize(
    "more", [{"prefix": True, "end": "b"}, {"open": True, "end": "b"}, {"key_base64": "YQ=="}, {"end": "A"}]
)
def test_an_ambiguous_permission_makes_no_role(member, more):
    role = {"name": "wide", "permissions": [{"key": "a", **more}]}
    assert member.root.post("/v1/roles", json=role).status_code == 400
    assert "wide" not in [role["name"] for role in member.root.get("/v1/roles").json()]


def test_true_is_no_number(member):
    tried = set()
    for method, path, operation in member.routes:
        schema = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema", {})
        model = member.schemas.get(schema.get("$ref", "").rpartition("/")[2], {})
        for name, field in model.get("properties", {}).items():
            if any(each.get("type") == "integer" for each in field.get("anyOf", [field])):
                answer = member.root.request(method, target(path, operation), json=BODIES.get(path, {}) | {name: True})
                assert f"{name}: give a number" in answer.text, (path, name)
                tried.add(name)
    assert tried >= {"to", "ttl", "revision"}
    assert "give a number" in member.root.post("/v1/txn", json={"if": [{"key": "a", "version": False}]}).text


@pytest.mark.parametrize("more", [{"roles": ["team", "none"]}, {"password": ""}, {"password": "é" * 37}])
def test_a_rejected_user_does_not_exist(member, more):
    assert member.root.post("/v1/users", json={"name": "half", **more}).status_code == 400
    assert "half" not in [user["name"] for user in member.root.get("/v1/users").json()]


def test_a_long_password_is_no_server_error(member):
    assert member.root.put("/v1/users/alice/password", json={"password": "p" * 73}).status_code == 400
    assert member.guest.post("/v1/session", json={"name": "alice", "password": "p" * 73}).status_code in (400, 401)


def test_every_listed_permission_can_be_revoked(member):
    forms = [{}, {"prefix": True}, {"open": True}, {"end": "a\0"}, {"end": "c"}]
    permissions = [{"key": key, **form} for key, form in product(("", "a"), forms)]
    role = member.root.post("/v1/roles", json={"name": "forms", "permissions": permissions}).json()
    for listed in role["permissions"]:
        del listed["access"]
        member.root.post("/v1/roles/forms/permissions/revoke", json=listed).raise_for_status()
    assert member.root.get("/v1/roles/forms").json()["permissions"] == []


def test_a_part_never_replaces_a_value(member):
    member.put("whole", "{}")
    assert member.raw("PATCH", "/v1/keys/whole", b"[]", {"Content-Type": "application/json-patch+json"})[0] == 415
    assert member.raw("PUT", "/v1/keys/whole", b"a", {"Content-Range": "bytes 0-0/2"})[0] == 400
    assert member.value("whole") == "{}"


def test_no_write_ignores_a_part_of_its_request(member):
    before = member.put("walk", "{}")
    for method, path, operation in member.routes:
        url = target(path, operation)
        names = [each["name"] for each in operation.get("parameters", ()) if each["in"] == "query"]
        for name in names:
            assert "two values" in member.root.request(method, f"{url}&{name}=1&{name}=0").text, (path, name)
            if method != "GET" and name != "key":
                empty = target(path, operation, **{name: ""})
                assert member.root.request(method, empty, content="{}").status_code == 400, (path, name)
        if method == "DELETE":
            assert "no body" in member.root.request(method, url, json={"dry_run": True}).text, path
            if not path.startswith("/v1/keys"):
                assert "slash" in member.root.request(method, url.replace("?", "/?")).text, path
    for method, name in product(("PUT", "PATCH", "DELETE"), ("If-Match", "If-None-Match")):
        assert member.raw(method, "/v1/keys/walk", b"{}", {name: ""})[0] in (400, 412), (method, name)
    assert before == member.root.get("/v1/tree").json()["revision"]


# Large answers


def test_large_values_come_in_pages_or_not_at_all(member):
    since = member.put("large")
    keys = [f"large/{number}" for number in range(8)]
    for key in keys:
        member.put(key, "\1" * 1_000_000)
    for path, field, more in (("/v1/keys", "keys", {}), ("/v1/diff", "differences", {"since": since, "values": True})):
        found, cursor = [], ""
        while cursor is not None:
            answer = member.root.get(path, params={"prefix": "large/", "cursor": cursor, **more})
            assert len(answer.content) < 16 * 2**20
            found += [each["key"] for each in answer.json()[field]]
            cursor = answer.json().get("next")
        assert keys == found
    assert int(member.root.head("/v1/keys?prefix=large/").headers["content-length"]) > 6_000_000
    changes = member.root.get("/v1/watch", params={"prefix": "large/", "since": since}).json()
    assert (since + 1, 1) == (changes["revision"], len(changes["events"]))
    assert kind(member.root.get("/v1/watch?prefix=large/&initial=true")) == (400, "too-much")
    for reads in ([{"get_prefix": "large/"}], [{"get": keys[0]}] * 100):
        answer = member.root.post("/v1/txn", json={"then": [{"put": "large", "value": "2"}, *reads]})
        assert (kind(answer), member.value("large")) == ((400, "too-much"), "1")
    deleted = member.root.delete("/v1/keys?prefix=large/").json()["revision"]
    preview = member.root.post("/v1/undo", json={"revision": deleted, "dry_run": True}).json()
    assert (preview["values_cut"], [each["key"] for each in preview["differences"]]) == (True, keys)
    assert member.root.post("/v1/undo", json={"revision": deleted}).json()["restored"] == len(keys)
    assert member.value(keys[-1]) == "\1" * 1_000_000
    member.root.delete("/v1/keys?prefix=large/")


# Undo


@pytest.mark.parametrize("meanwhile", ["seen/a", "seen/new"])
def test_an_outdated_preview_changes_nothing(member, meanwhile):
    member.root.delete("/v1/keys?prefix=seen/")
    wanted = {"prefix": "seen/", "to": member.put("seen/a", "old")}
    member.put("seen/a", "bad")
    previewed = member.root.post("/v1/undo", json={**wanted, "dry_run": True}).json()["revision"]
    member.put(meanwhile, "unseen")
    refused = member.root.post("/v1/undo", json={**wanted, "previewed": previewed})
    assert (refused.status_code, refused.json()["changed"]) == (409, [{"key": meanwhile}])
    assert member.value(meanwhile) == "unseen"
    previewed = member.root.post("/v1/undo", json={**wanted, "dry_run": True}).json()["revision"]
    member.put("elsewhere")
    assert member.root.post("/v1/undo", json={**wanted, "previewed": previewed}).status_code == 200
    assert member.value("seen/a") == "old"


def test_half_of_a_transaction_is_undone_only_after_its_preview(member):
    own = member.put_all(["app/u1", "lib/u1"])
    assert member.alice.post("/v1/undo", json={"revision": own}).json()["partial"] is False
    wanted = {"revision": member.put_all(["app/u2", "bank/u2"])}
    assert (kind(member.alice.post("/v1/undo", json=wanted)), member.value("app/u2")) == ((403, "partial"), "1")
    preview = member.alice.post("/v1/undo", json={**wanted, "dry_run": True}).json()
    undone = member.alice.post("/v1/undo", json={**wanted, "previewed": preview["revision"]}).json()
    assert (preview["partial"], undone["partial"]) == (True, True)
    assert (member.value("app/u2"), member.value("bank/u2")) == (None, "1")


def test_an_undo_in_several_transactions_does_not_begin_if_it_cannot_end(member):
    before = member.put_all(f"app/many/{number}" for number in range(128)) - 1
    member.put("app0read/a")
    assert member.alice.post("/v1/undo", json={"prefix": "app", "to": before}).status_code == 403
    member.put_all(f"app/many/x{number}" for number in range(128))
    deleted = member.root.delete("/v1/keys?prefix=app/many/").json()["revision"]
    member.put("app/many/x99")
    assert member.alice.post("/v1/undo", json={"revision": deleted}).json()["changed"] == [{"key": "app/many/x99"}]
    assert member.root.get("/v1/keys?prefix=app/many/").json()["count"] == 1


# A user with some prefixes


@pytest.mark.parametrize("accept", ["application/json", "application/x-ndjson"])
def test_a_user_follows_her_own_changes_in_order(member, accept):
    seed = seeds.fixed(29)
    random = Random(seed)
    since = member.put("bank/first")
    changes = [random.sample(["app/w", "lib/w", "bank/w", "app0read/w"], random.randint(1, 3)) for _ in range(60)]
    wanted = [(since + n, key) for n, keys in enumerate(changes, 1) for key in sorted(keys) if key != "bank/w"]
    for keys in changes[:30]:
        member.put_all(keys)
    events = []
    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(lambda: [member.put_all(keys) for keys in changes[30:]])
        while len(events) < len(wanted):
            with member.alice.stream("GET", "/v1/watch", params={"since": since}, headers={"Accept": accept}) as answer:
                for line in map(json.loads, answer.iter_lines()):
                    events += line.get("events", [line])
                    since = line["revision"]
                    if len(events) >= len(wanted):
                        break
        writing.result()
    assert wanted == [(event["revision"], event["key"]) for event in events], seed
    assert sorted({revision for revision, _ in wanted}) == [event["revision"] for event in events if "end" in event]


def test_a_user_gets_her_own_keys_and_the_present_revision(member):
    revision = member.put_all(["app/i", "lib/i", "bank/i"])
    answer = member.alice.get("/v1/watch?initial=true").json()
    assert {event["key"].partition("/")[0] for event in answer["events"]} - {"app0read"} == {"app", "lib"}
    idle = member.alice.get("/v1/watch?wait=0").json()
    assert idle == {"revision": revision, "events": [], "partial": True}
    assert "partial" not in member.alice.get("/v1/watch?wait=0&prefix=app/").json()
