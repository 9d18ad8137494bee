"""The promise of the changelog: all that a release offered is still offered, and answers with the same status.

Each release runs from its own commit, so no list of its names is kept here. Only the exceptions are.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cache
from typing import Any, Final

import httpx
import pytest

from harness.deadlines import wait_until
from harness.nodes import releases, servers
from harness.nodes.cluster import product_cluster

pytestmark = pytest.mark.timeout(900)  # one test may run all four versions

Surface = dict[str, dict[str, list[str]]]  # see harness.surface

TODAY: Final = "today"
TXN_OPS: Final = 5  # set by a variable
COMMAND_LINES: Final = (
    "quorate --no-such-flag",
    "quoratectl put c 1",
    "quoratectl get absent",
    "quoratectl get",
    "quoratectl get c --rev=99999",
    "quoratectl get c --no-such-flag",
    "quoratectl lease revoke 7",
    "quoratectl lease grant long",
    "quoratectl lock l false",
    "quoratectl endpoint health",
    "quoratectl lease keep-alive 7 --once",
    "quoratectl txn",
    "quoratectl snapshot save /absent/backup.db",
    "quoratectl get c --order=up",
    "quoratectl undo c --to=never",
    "quorateutl snapshot status absent.db",
    "quorateutl snapshot restore",
)
REQUESTS: Final = (  # in order: method and target, body, headers
    ("PUT /v1/keys/a", "{}"),
    ("PUT /v1/keys/a", "[]"),
    ("GET /v1/keys/a",),
    ("GET /v1/keys/absent",),
    ("GET /v1/keys/a?revision=99999",),
    ("GET /v1/keys?limit=0",),
    ("GET /v1/keys?misspelled=1",),
    ("PUT /v1/keys/a?lease=7", "1"),
    ("PUT /v1/keys/a", "1", 'If-Match: "1"'),
    ("PUT /v1/keys/a", "1", 'If-Match: "0"'),
    ("PUT /v1/keys/b", "1", 'If-Match: "0"'),
    ("PUT /v1/keys/b2", "1", "If-Match: 0"),
    ("PUT /v1/keys/a", "1", "If-Match: *"),
    ("PUT /v1/keys/absent", "1", "If-Match: *"),
    ("PUT /v1/keys/a", "1", "If-Match: seven"),
    ("PUT /v1/keys/a", "1", "If-None-Match: *"),
    ("PATCH /v1/keys/a", '{"n": 1}'),
    ("PATCH /v1/keys/absent", "{}"),
    ("DELETE /v1/keys/a", "", 'If-Match: "1"'),
    ("DELETE /v1/keys/absent", "", 'If-Match: "1"'),
    ("DELETE /v1/keys/absent",),
    ("DELETE /v1/keys/a",),
    ("DELETE /v1/keys",),
    ("POST /v1/txn", '{"if": [{"key": "t", "exists": false}], "then": [{"put": "t", "value": ""}]}'),
    ("POST /v1/txn", '{"then": [{"put": "t"}]}'),
    ("POST /v1/undo", '{"key": "t", "to": 1}'),
    ("POST /v1/leases", '{"ttl": 60}'),
    ("PUT /v1/leases/7",),
    ("GET /v1/watch?wait=0",),
    ("GET /v1/watch?wait=0&key=",),
    ("GET /v1/tree?prefix=&cursor=",),
    ("GET /v1/status",),
    ("POST /v1/roles", '{"name": "some", "permissions": [{"key": "", "prefix": true}]}'),
    ("POST /v1/roles", '{"name": "all", "permissions": [{"prefix": true}]}'),
    ("POST /v3/kv/put", '{"key": "YQ=="}'),
    ("POST /v3/kv/put", "{}"),
    ("POST /v3/lease/revoke", '{"ID": 7}'),
    ("POST /v3/kv/txn", json.dumps({"success": [{"request_range": {"key": "YQ=="}}] * (TXN_OPS + 1)})),
    ("POST /v3/kv/compaction", '{"revision": 4, "physical": true}'),
    ("GET /v1/watch?wait=0&since=1",),
    ("GET /version",),
    ("POST /v3/auth/user/add", '{"name": "root", "password": "secret"}'),
    ("POST /v3/auth/user/grant", '{"user": "root", "role": "root"}'),
    ("POST /v3/auth/enable", "{}"),
    ("POST /v3/kv/range", '{"key": "YQ=="}'),
    ("GET /v1/keys/b",),
    ("GET /v1/keys/b", "", "Authorization: nonsense.1"),
)
OF_EACH_PROCESS: Final = (
    "etcd_server_has_leader",
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "quorate_watch_groups",
)
UNKNOWN: Final = ("404 page not found\n", "Method Not Allowed\n")  # a route of a later release

# Deliberate differences, with the releases that had the old form. The changelog of the following release names each.
LOST: Final = {
    "quorateutl lacks --write-out=simple": ["0.1.0"],  # still the default, which each command applies itself
    "/metrics lacks etcd_server_learner_promote_successes gauge": ["0.1.0"],
    "DELETE /v1/keys lacks id delete_keys_v1_keys_delete": ["0.1.0"],
    "DELETE /v1/keys/{key} lacks id delete_key_v1_keys__key__delete": ["0.1.0"],
    "GET /v1/keys lacks id list_keys_v1_keys_get": ["0.1.0"],
    "GET /v1/keys/{key} lacks id read_key_v1_keys__key__get": ["0.1.0"],
    "PUT /v1/keys/{key} lacks id store_key_v1_keys__key__put": ["0.1.0"],
}
CHANGED: Final = {
    # The old form did more than the caller meant.
    "GET /v1/keys?misspelled=1 gives 400, not 200": ["0.1.0"],
    "GET /v1/watch?wait=0&key= gives 400, not 200": ["0.2.0"],
    'POST /v1/roles {"name": "all", "permissions": [{"prefix": true}]} gives 400, not 201': ["0.2.0"],
    'POST /v1/txn {"then": [{"put": "t"}]} gives 400, not 200': ["0.2.0"],
    # Two releases disagree, and a call has only one status.
    'DELETE /v1/keys/absent If-Match: "1" gives 404, not 412': ["0.1.0", "0.2.0"],
    "GET /v1/keys/b gives 401, not 400": ["0.1.0", "0.2.0"],
    "quoratectl undo c --to=never gives 128, not 1": ["0.2.0"],
    'PUT /v1/keys/b 1 If-Match: "0" gives 201, not 412': ["0.3.0"],
    "PUT /v1/keys/b2 1 If-Match: 0 gives 201, not 412": ["0.3.0"],
}


@dataclass(frozen=True)
class Observed:
    """A version as its users see it."""

    surface: Surface
    statuses: dict[str, int]  # of commands and requests


@cache
def observed(version: str) -> Observed:
    product = servers.quorate() if version == TODAY else releases.release(version)
    product = replace(product, command=("env", f"ETCD_MAX_TXN_OPS={TXN_OPS}", *product.command))
    backup = [] if version in (releases.FIRST, releases.SECOND) else ["--backup-to={}"]
    with (
        tempfile.TemporaryDirectory() as place,
        product_cluster(product, 1, "--bcrypt-cost=4", *(flag.format(place) for flag in backup)) as cluster,
        httpx.Client(base_url=f"http://{cluster.endpoints[0]}", timeout=60) as http,
    ):
        surface, statuses = commands_and_library(cluster.nodes[0])
        surface |= routes(http.get("/openapi.json").json())
        surface["/metrics"] = {"offers": metrics(http), "requires": []}
        return Observed(surface, statuses | dict(http_statuses(http)))


def commands_and_library(node: servers.Node) -> tuple[Surface, dict[str, int]]:
    environment = {**os.environ, **node.product.environment, "PYTHONPYCACHEPREFIX": str(servers.BYTECODE)}
    environment |= {"ETCDCTL_ENDPOINTS": node.endpoint, "ETCDCTL_COMMAND_TIMEOUT": "60s", "ETCDCTL_DIAL_TIMEOUT": "60s"}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    program = [sys.executable, "-P", str(servers.ROOT / "harness" / "surface.py")]
    given = json.dumps(COMMAND_LINES)
    found = json.loads(subprocess.check_output(program, input=given, env=environment, cwd=node.directory, text=True))
    statuses = dict(zip(COMMAND_LINES, found["statuses"], strict=True))
    known = {line: status for line, status in statuses.items() if is_command(line, found["surface"])}
    return found["surface"], known


def metrics(http: httpx.Client) -> list[str]:
    """Names with their types and labels. A page lacks those of a process that answers late, so several count."""
    found: set[str] = set()

    def is_complete() -> bool:
        page = http.get("/metrics").text
        found.update(re.findall(r"^# TYPE (.*)$", page, re.MULTILINE))
        for name, labels in re.findall(r"^(\w+)\{(.*)\} ", page, re.MULTILINE):
            found.update(f"{name} by {label}" for label in re.findall(r'(\w+)="(?:[^"\\]|\\.)*"', labels))
        return found.issuperset(f"{name} gauge" for name in OF_EACH_PROCESS)

    wait_until(is_complete, "consensus, storage and watch have reported their metrics", 120)
    return sorted(found)


def is_command(line: str, surface: Surface) -> bool:
    program, command = line.split()[:2]
    return program == "quorate" or f"{program} {command}" in surface


def http_statuses(http: httpx.Client) -> Iterator[tuple[str, int]]:
    for request in REQUESTS:
        line, body, *lines = request if len(request) > 1 else (*request, None)
        headers = [("Content-Type", "application/json"), *(each.split(": ") for each in lines)]
        answer = http.request(*line.split(), content=body, headers=headers)
        if answer.text not in UNKNOWN:
            yield " ".join(filter(None, request)), answer.status_code


def routes(document: dict[str, Any]) -> Surface:
    """Parameters, statuses and the fields of bodies and answers, as the OpenAPI document has them."""
    schemas, surface = document["components"]["schemas"], {}
    for path, item in document["paths"].items():
        for method, operation in item.items():
            parameters = {f"{each['in']} {each['name'].lower()}": each for each in operation.get("parameters", [])}
            offers, requires = list(parameters), [name for name, each in parameters.items() if each.get("required")]
            for name, each in parameters.items():
                if default := each["schema"].get("default"):
                    offers.append(f"{name} default {default}")
                if name == "query limit":
                    offers.append(f"{name} up to {each['schema'].get('maximum')}")
            if path.startswith("/v1/"):  # generated clients name their methods after it
                offers.append(f"id {operation['operationId']}")
            body = json_schema(operation.get("requestBody", {}))
            offers += fields(body, schemas, "body")
            requires += resolved(body, schemas).get("required", [])
            for status, answer in operation["responses"].items():
                offers += [f"status {status}", *fields(json_schema(answer), schemas, status)]
            surface[f"{method.upper()} {path}"] = {"offers": offers, "requires": requires}
    return surface


def json_schema(message: dict[str, Any]) -> dict[str, Any]:
    return message.get("content", {}).get("application/json", {}).get("schema", {})


def resolved(schema: dict[str, Any], schemas: dict[str, Any]) -> dict[str, Any]:
    return schemas[schema["$ref"].rpartition("/")[2]] if "$ref" in schema else schema


def fields(schema: dict[str, Any], schemas: dict[str, Any], path: str, within: tuple[str, ...] = ()) -> Iterator[str]:
    """The paths of all fields. `within` has the enclosing schemas: transactions contain transactions."""
    if "$ref" in schema:
        if schema["$ref"] not in within:
            yield from fields(resolved(schema, schemas), schemas, path, (*within, schema["$ref"]))
        return
    for inner in (*schema.get("anyOf", []), *([schema["items"]] if "items" in schema else [])):
        yield from fields(inner, schemas, path, within)
    for name, inner in schema.get("properties", {}).items():
        yield f"{path}.{name}"
        yield from fields(inner, schemas, f"{path}.{name}", within)


def losses(old: Surface, new: Surface) -> Iterator[str]:
    for subject, before in old.items():
        if subject not in new:
            yield f"{subject} is gone"
            continue
        yield from (f"{subject} lacks {each}" for each in {*before["offers"]} - {*new[subject]["offers"]})
        yield from (f"{subject} requires {each}" for each in {*new[subject]["requires"]} - {*before["requires"]})


def deliberate(differences: dict[str, list[str]], version: str) -> set[str]:
    return {text for text, versions in differences.items() if version in versions}


@pytest.mark.parametrize("version", releases.ALL)
def test_all_that_a_release_offered_is_still_offered(version: str) -> None:
    old = observed(version).surface
    assert deliberate(LOST, version) == set(losses(old, observed(TODAY).surface))


@pytest.mark.parametrize("version", releases.ALL)
def test_commands_and_requests_end_with_the_statuses_of_a_release(version: str) -> None:
    old, new = observed(version).statuses, observed(TODAY).statuses
    changed = [f"{call} gives {new.get(call)}, not {status}" for call, status in old.items() if new.get(call) != status]
    assert deliberate(CHANGED, version) == set(changed)


@pytest.mark.parametrize(
    ("subject", "offer"),
    [
        ("quorate", "--data-dir"),
        ("quorate", "--max-txn-ops '128'"),
        ("quoratectl get", "--consistency=l"),
        ("GET /v1/keys", "query limit default 100"),
        ("/metrics", "grpc_server_handled_total by grpc_code"),
        ("quorate gateway start", "--listen-addr"),
        ("quorate grpc-proxy start", "--endpoints"),
        ("quoratectl lease timetolive", "--keys"),
        ("quorateutl snapshot restore", "--data-dir"),
        ("quorate.client.Client.put", "value at position 2"),
        ("quorate.client.txn.put", "key by name"),
        ("GET /v1/keys", "query prefix"),
        ("GET /v1/keys", "200.keys.mod_revision"),
        ("PUT /v1/keys/{key}", "status 412"),
        ("/metrics", "etcd_server_has_leader gauge"),
    ],
)
def test_a_loss_of_each_kind_is_found(subject: str, offer: str) -> None:
    today = observed(TODAY).surface
    damaged = today | {subject: {**today[subject], "offers": [*{*today[subject]["offers"]} - {offer}]}}
    for version in releases.ALL:
        assert f"{subject} lacks {offer}" in losses(observed(version).surface, damaged), version
