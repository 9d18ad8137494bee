"""/v1/export and import on a real node with users."""

import json

import httpx
import pytest

from bench.cases.basic import preload
from harness.nodes.cluster import quorate_cluster
from quorate.api.http.rest.routes.files import KEYS_MAX
from quorate.ctl import quoratectl
from tests.api.http.rest.test_rules import Member, kind


@pytest.fixture(scope="module")
def member():
    with quorate_cluster(1, "--bcrypt-cost=4") as cluster:
        preload(cluster.nodes[0], KEYS_MAX + 1, b"v" * 2000)
        yield Member(cluster.nodes[0])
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
    assert {"change": "deleted", "key": f"{prefix}other"} == preview["differences"][-1]
    done = send(member.alice, file.content, prune=True, previewed=preview["revision"]).json()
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
