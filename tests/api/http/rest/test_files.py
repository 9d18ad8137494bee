"""/v1/export and import on a real node with users."""

import json

import httpx
import pytest

from bench.cases.basic import preload
from harness.nodes.cluster import quorate_cluster
from quorate.api.http.rest.routes.files import KEYS_MAX
from quorate.ctl import quoratectl
from tests.api.http.rest.test_rules import GuardedNode, kind


@pytest.fixture(scope="module")
def member():
    with quorate_cluster(1, "--bcrypt-cost=4") as cluster:
        preload(cluster.nodes[0], KEYS_MAX + 1, b"v" * 2000)
        yield GuardedNode(cluster.nodes[0])
        assert "Traceback" not in cluster.nodes[0].log_path.read_text()


def send(client, content, **params):
    return client.post("/v1/import", content=content, params=params)


def revision(member):
    return member.root.get("/v1/tree").json()["revision"]


@pytest.mark.parametrize("syntax", ["json", "yaml"])
def test_a_download_is_the_file_of_the_command_and_restores_its_keys(member, syntax, capfdbinary):
    prefix = f'app/{syntax}"\r\n/'
    member.put_all(f"{prefix}{number}" for number in range(128))
    then = member.put(f"{prefix}binary", b"\0\xff")
    member.root.delete("/v1/keys", params={"prefix": prefix})
    before = member.put(f"{prefix}other")
    file = member.alice.get("/v1/export", params={"prefix": prefix, "format": syntax, "revision": then})
    assert f'attachment; filename="app-{syntax}-{then}.{syntax}"' == file.headers["content-disposition"]
    words = ["export", prefix, "-w", syntax, f"--rev={then}", "--user=alice:alice", "--endpoints", member.node.endpoint]
    assert 0 == quoratectl.run(words)
    assert capfdbinary.readouterr().out == file.content

    preview = send(member.alice, file.content, prune=True, dry_run=True).json()
    assert (129, 1, before) == (preview["added"], preview["deleted"], revision(member))
    assert {"change": "deleted", "key": f"{prefix}other", "newer": True} == preview["differences"][-1]
    done = send(member.alice, file.content, prune=True, newer="overwrite", previewed=preview["revision"]).json()
    assert (before, before + 2) == (done["revision_before"], done["revision"])
    again = member.alice.get("/v1/export", params={"prefix": prefix, "format": syntax}).content
    assert file.content.rpartition(b"revision")[0] == again.rpartition(b"revision")[0]
    assert 130 == member.alice.post("/v1/undo", json={"prefix": prefix, "to": before}).json()["restored"]


def test_the_rights_are_those_of_the_caller(member):
    before = revision(member)
    assert 403 == member.alice.get("/v1/export").status_code
    allowed = {f"app/rights/{number}": "1" for number in range(200)}
    for forbidden in ("app0read/last", "secret"):
        assert 403 == send(member.alice, json.dumps(allowed | {forbidden: "1"})).status_code
    assert before == revision(member)


def test_an_outdated_preview_changes_nothing(member):
    previewed = send(member.root, "seen/a: 1", prefix="seen/", prune=True, dry_run=True).json()["revision"]
    before = member.put("seen/new")
    answer = send(member.root, "seen/a: 1", prefix="seen/", prune=True, previewed=previewed)
    assert ((409, "import-outdated"), before) == (kind(answer), revision(member))


def test_a_key_that_was_deleted_since_the_preview_does_not_come_back(member):
    send(member.root, "gone/a: 1")
    previewed = send(member.root, "gone/a: 1\ngone/b: 2", dry_run=True).json()["revision"]
    member.root.delete("/v1/keys/gone/a")
    assert (409, "import-outdated") == kind(send(member.root, "gone/a: 1\ngone/b: 2", previewed=previewed))


@pytest.mark.parametrize("path", ["/v1/export?prefix=got/", "/v1/keys?prefix=got/", "/v1/keys/got/%FF"])
def test_an_answer_is_imported_and_reverts_only_on_request(member, path):
    member.root.put("/v1/keys/got/%FF", content=b"\0\xff")
    file = member.root.get(path).content
    before = member.root.put("/v1/keys/got/%FF", content=b"later").json()["mod_revision"]
    assert (409, "file-outdated") == kind(send(member.root, file))
    assert (1, before) == (send(member.root, file, newer="keep").json()["newer"], revision(member))
    assert 1 == send(member.root, file, newer="overwrite").json()["changed"]
    assert "AP8=" == member.root.get("/v1/keys/got/%FF").json()["value_base64"]


def test_a_page_or_an_error_of_v1_deletes_and_writes_nothing(member):
    member.put_all(["page/a", "page/b"])
    before = revision(member)
    for query in ("prefix=page/&limit=1", "prefix=page/&keys_only=true", "limit=no"):
        file = member.root.get(f"/v1/keys?{query}").content
        assert 400 == send(member.root, file, prefix="page/", prune=True).status_code
    assert (400, before) == (send(member.root, file).status_code, revision(member))


def test_a_compacted_history_is_a_warning(member):
    member.put("compacted/a")
    file = member.root.get("/v1/export?prefix=compacted/").content
    last = member.root.delete("/v1/keys/compacted/a").json()["revision"]
    member.root.post("/v1/compact", json={"revision": last}).raise_for_status()
    assert "compacted/a" in send(member.root, file).json()["warnings"][0]


REFUSED = {
    "no text": (b"a: 1\nb: \xff", {}, "bad-file", "line 2"),
    "no value": ("a: 1\nb:", {}, "bad-file", "line 2"),
    "large value": ("a: 1\nb: " + "x" * 1_600_000, {}, "bad-file", "line 2"),
    "other prefix": ("a: 1", {"prefix": "b"}, "bad-file", "not below the prefix b"),
    "no prefix": ("a: 1", {"prune": True}, "bad-parameter", "`prune` needs `prefix`"),
    "large file": (" " * (2**21 + 1), {}, "value-too-large", "quoratectl import"),
    "many keys": (json.dumps(dict.fromkeys(range(KEYS_MAX + 1), "")), {}, "file-too-large", "10000 keys"),
    "one key again": ("keys:\n" + "- {key: a, value: b}\n" * 90_000, {}, "file-too-large", "10000 keys"),
    "many to prune": ('{"keys": [], "prefix": ""}', {"prune": True}, "file-too-large", "to prune"),
    "aliases": (f"a: &x {'x' * 10**6}\n" + "".join(f"k{n}: *x\n" for n in range(9000)), {}, "file-too-large", "bytes"),
    "wide JSON": ('{"a": {"b": [' + "{}," * 600_000 + "1]}}", {}, "bad-file", "no entry"),
    "wide YAML": ("a:\n  b: [" + "{}," * 600_000 + "1]", {}, "bad-file", "no entry"),
    "long outer name": (json.dumps({"x" * 10**6: dict.fromkeys(range(9000), "")}), {}, "file-too-large", "bytes"),
    "documents": ("---\n" * 500_000, {}, "bad-file", "second document"),
}


@pytest.mark.parametrize("name", REFUSED)
def test_a_refused_file_changes_nothing(member, name):
    content, params, wanted, reason = REFUSED[name]
    before, answer = revision(member), send(member.root, content, **params)
    assert (wanted, before) == (kind(answer)[1], revision(member))
    assert reason in answer.json()["detail"]


def test_a_download_that_loses_its_revision_fails(member):
    with member.root.stream("GET", "/v1/export") as answer:
        member.put("later")
        member.root.post("/v1/compact", json={}).raise_for_status()
        with pytest.raises(httpx.RemoteProtocolError):
            answer.read()
