"""`export`, `import` and `quorateutl export` against a real node."""

import io
import json
import shlex
import sqlite3
import sys
from contextlib import closing
from pathlib import Path

import pytest

from harness.nodes.cluster import quorate_cluster
from quorate.api.http.rest.routes import undo
from quorate.client import FROM_KEY, Client
from quorate.client.connection import Connection
from quorate.client.errors import UNAVAILABLE, EtcdError
from quorate.ctl import quoratectl
from quorate.keyfiles import changes, outcome
from tests.ctl.offline import utl


@pytest.fixture(scope="module")
def endpoint():
    with quorate_cluster(1, "--record-changes", "--bcrypt-cost=4") as cluster:
        yield cluster.endpoints[0]


@pytest.fixture
def client(endpoint):
    with Client(endpoint) as client:
        client.delete(b"\0", FROM_KEY)
        yield client


@pytest.fixture
def ctl(endpoint, capfdbinary, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)

    def run(*words, status=0, stdin=""):
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin.encode())))
        found = quoratectl.run(["--endpoints", endpoint, *words])
        printed = capfdbinary.readouterr()
        assert status == found, printed.err
        return (printed.err if status else printed.out).decode()

    return run


def stored(client):
    return {pair.key: pair.value for pair in client.scan("")}


def run_undo(ctl, printed):
    """Run the command line that an import has printed last."""
    output = ""
    for command in printed[printed.index("quoratectl ") :].split(" | "):
        output = ctl(*shlex.split(command)[1:], stdin=output)


@pytest.mark.parametrize("name", ["keys.json", "keys.yaml"])
def test_an_import_brings_back_exactly_what_was_exported(ctl, client, name):
    pairs = {b"app/\xff\0": bytes(range(256)), b"app/empty": b"", b"app/same": b"007", b"app/text": b"a\n b\n"}
    for key, value in pairs.items():
        client.put(key, value)
    ctl("export", "app/", "-o", name)
    assert 0o600 == Path(name).stat().st_mode & 0o777
    assert Path(name).read_text() == ctl("export", "app/", "-w", name[5:])
    client.delete(b"app/\xff\0")
    for key in ("app/text", "app/extra", "apple"):
        client.put(key, "later")
    before = stored(client)
    rows = [row.split(maxsplit=2) for row in ctl("import", name, "--prune", "--dry-run").splitlines()]
    assert [["~", "app/text"], ["+", '"app/\\xff\\x00"'], ["-", "app/extra"]] == [row[:2] for row in rows]
    assert {"changed after the file was made"} == {row[2] for row in rows}
    assert before == stored(client)
    printed = ctl("import", name, "--prune", "--newer=overwrite")
    assert printed.startswith("1 added, 1 changed, 1 deleted, 2 unchanged.\nTo undo: quoratectl undo ")
    assert pairs | {b"apple": b"later"} == stored(client)
    assert "0 added, 0 changed, 0 deleted, 4 unchanged.\n" == ctl("import", name)
    run_undo(ctl, printed)
    assert before == stored(client)


@pytest.mark.parametrize("undo_keys_max", [10, 2])
def test_the_printed_command_undoes_an_import_of_several_transactions(ctl, client, monkeypatch, undo_keys_max):
    monkeypatch.setattr(outcome, "UNDO_KEYS_MAX", undo_keys_max)
    client.put("-it's/0", "old")
    text = json.dumps({f"-it's/{number}": "new" for number in range(5)})
    printed = ctl("import", "-", "--max-txn-ops", "2", stdin=text)
    assert [b"new"] * 5 == list(stored(client).values())
    client.put("other", "stays")
    run_undo(ctl, printed)
    assert {b"-it's/0": b"old", b"other": b"stays"} == stored(client)


def test_the_limits_of_an_undo_are_those_of_the_members():
    assert (undo.KEYS_MAX, undo.MEBIBYTES_MAX << 20) == (outcome.UNDO_KEYS_MAX, outcome.UNDO_BYTES_MAX)


def test_the_output_of_get_is_imported_but_not_trusted_to_be_complete(ctl, client):
    for key in ("get/a", "get/b"):
        client.put(key, b"\xff")
    whole, limited = (ctl("get", "--prefix", "get/", "-w", "json", *more) for more in ((), ("--limit", "1")))
    client.delete("get/a")
    assert "needs `--prefix`" in ctl("import", "-", "--prune", stdin=whole, status=128)
    assert "without --limit" in ctl("import", "-", "--prune", "--prefix", "get/", stdin=limited, status=128)
    assert "is not below the prefix x" in ctl("import", "-", "--prune", "--prefix", "x", stdin=whole, status=3)
    assert 1 == json.loads(ctl("import", "-", "-w", "json", stdin=whole))["added"]
    assert {b"get/a": b"\xff", b"get/b": b"\xff"} == stored(client)


SOURCES = {
    "export as JSON": ("export", "app/"),
    "export as YAML": ("export", "app/", "-w", "yaml"),
    "get": ("get", "--prefix", "app/", "-w", "json"),
}


@pytest.mark.parametrize("later", ["written", "created", "deleted"])
@pytest.mark.parametrize("source", SOURCES)
def test_a_change_after_the_file_is_not_reverted_silently(ctl, client, source, later):
    client.put("app/mine", "one")
    if later != "created":
        client.put("app/theirs", "old")
    edited = ctl(*SOURCES[source]).replace('"one"', '"two"').replace("b25l", "dHdv")
    filed = stored(client) | {b"app/mine": b"two"}
    client.delete("app/theirs") if later == "deleted" else client.put("app/theirs", "new")
    before, words = stored(client), ("import", "-", "--prune", "--prefix", "app/", "-w", "json")
    preview = json.loads(ctl(*words, "--dry-run", stdin=edited))
    assert ["app/theirs"] == [each["key"] for each in preview["differences"] if each.get("newer")]
    assert "app/theirs" in preview["warnings"][0]
    if later != "deleted":
        assert "made: app/theirs; add `--newer=keep`" in ctl(*words, stdin=edited, status=1)
    assert before == stored(client)
    assert "kept: app/theirs." in ctl(*words, "--newer=keep", stdin=edited)
    assert before | {b"app/mine": b"two"} == stored(client)
    assert "app/theirs" in ctl(*words, "--newer=overwrite", stdin=edited)
    assert filed == stored(client)


def test_a_deletion_behind_a_compaction_is_not_reverted_silently(tmp_path, capfd):
    file = str(tmp_path / "keys.json")
    with quorate_cluster(1) as cluster, Client(cluster.endpoints[0]) as client:  # the other tests need their history
        words = ["--endpoints", cluster.endpoints[0]]
        client.put("a", "1")
        assert 0 == quoratectl.run([*words, "export", "a", "-o", file])
        assert 0 == quoratectl.run([*words, "compaction", str(client.delete("a").header.revision)])
        assert 0 == quoratectl.run([*words, "import", file])
    assert "(the history is compacted): a." in capfd.readouterr().err


def test_the_export_of_a_cluster_with_higher_revisions_is_imported(ctl, client):
    client.put("a", "here")
    ctl("import", "-", stdin="keys: [{key: a, value: 1}, {key: b, value: 2}]\nrevision: 99999999\n")
    assert {b"a": b"1", b"b": b"2"} == stored(client)


def test_a_file_from_beyond_the_store_names_the_keys_that_it_changes_or_deletes(ctl, client):
    text = "keys: [{key: a, value: 1}, {key: b, value: 2}]\nprefix: ''\nrevision: 99999999\n"
    words = "import", "-", "--prune", "-w", "json"
    assert "warnings" not in json.loads(ctl(*words, stdin=text))
    client.delete("b")
    for key in "ac":
        client.put(key, "newer")
    (warning,) = json.loads(ctl(*words, stdin=text))["warnings"]
    assert warning.endswith("as after a restore): a, c.")


@pytest.mark.parametrize("source", ["get", "export as JSON"])
def test_a_refusal_says_whether_the_age_of_the_file_is_estimated(ctl, client, source):
    for key in ("app/a", "other"):
        client.put(key, "1")
    text = ctl(*SOURCES[source])
    client.put("app/a", "2")
    assert (source == "get") == ("is estimated" in ctl("import", "-", stdin=text, status=1))


def test_a_map_that_is_cut_off_names_the_keys_that_it_prunes(ctl, client):
    ctl("import", "-", stdin="app/a: 1\napp/b: 2\n")
    printed = ctl("import", "-", "--prune", "--prefix", "app/", "-w", "json", stdin="app/a: 1\n")
    assert "is whole: app/b." in printed


def test_keys_on_leases_are_left_out_unless_they_are_asked_for(ctl, client):
    lease = client.grant(3600).ID
    client.put("lock/old", "1", lease=lease)
    text = ctl("export", "lock/")
    client.delete("lock/old")
    client.put("lock/new", "2", lease=lease)
    assert "left out without --leased: 2" in ctl("import", "-", "--prune", stdin=text)
    assert {b"lock/new": b"2"} == stored(client)
    ctl("import", "-", "--prune", "--leased", "--newer=overwrite", stdin=text)
    assert [(b"lock/old", 0)] == [(pair.key, pair.lease) for pair in client.scan("")]


@pytest.mark.parametrize(
    ("last", "reason"),
    [("", "value is missing"), ("x" * 1_600_000, "too large"), ("x" * 2_200_000, "larger than max")],
    ids=["empty", "for the server", "for the client"],
)
def test_a_fault_in_the_last_line_changes_nothing(ctl, client, last, reason):
    Path("keys.yaml").write_text(f"a: 1\nb: 2\nc: 3\nd: {last}\n", "utf-16")
    printed = ctl("import", "keys.yaml", "--max-txn-ops", "2", status=3)
    assert printed.startswith("Error: keys.yaml, line 4: ")
    assert reason in printed
    assert {} == stored(client)


def test_a_missing_permission_for_the_last_key_changes_nothing(ctl, client):
    for words in (
        "user add root:r",
        "user grant-role root root",
        "user add ann:a",
        "role add ann",
        "user grant-role ann ann",
    ):
        ctl(*words.split())
    ctl("role", "grant-permission", "ann", "readwrite", "a", "c")
    ctl("role", "grant-permission", "ann", "read", "c")
    ctl("auth", "enable")
    try:
        words = ("import", "-", "--user", "ann:a", "--max-txn-ops", "1")
        assert "Error: etcdserver: permission denied\n" == ctl(*words, stdin="a: 11\nb: 2\nc: 3", status=1)
        assert ctl(*words, stdin="a: 11\nb: 2").startswith("2 added")
    finally:
        ctl("auth", "disable", "--user", "root:r")


def test_an_import_stops_at_a_concurrent_change_and_can_be_completed(ctl, client, monkeypatch):
    async def dry_run(*_):
        client.put("c", "concurrent")

    with monkeypatch.context() as patch:
        patch.setattr(changes, "dry_run", dry_run)
        printed = ctl("import", "-", "--max-txn-ops", "2", stdin="a: 1\nb: 2\nc: 3", status=1)
    assert "somebody else changed c during the import\n2 of 3 changes were made" in printed
    assert b"concurrent" == client.value("c")
    assert ctl("import", "-", stdin="a: 1\nb: 2\nc: 3").startswith("0 added, 1 changed, 0 deleted, 2 unchanged.")


@pytest.mark.parametrize("pieces", [0, 2])
def test_an_export_continues_at_its_revision_if_the_stream_breaks(ctl, client, monkeypatch, pieces):
    ctl("import", "-", stdin=json.dumps({f"many/{number:03}": "v" for number in range(400)}))
    expected, download = ctl("export", "many/"), Connection.download

    async def breaking(stream):
        for _ in range(pieces):
            yield await anext(stream)
        client.delete_prefix("many/3")
        raise EtcdError(UNAVAILABLE, "the connection was lost")

    async def broken(*arguments):
        return breaking(await download(*arguments))

    monkeypatch.setattr(Connection, "download", broken)
    assert expected == ctl("export", "many/")


def test_a_failed_export_keeps_the_earlier_file(ctl, client, tmp_path):
    Path("keys.json").write_text("earlier")
    assert "future revision" in ctl("export", "", "-o", "keys.json", "--rev", "99999999", status=1)
    assert "write missing/keys.json: no such file" in ctl("export", "", "-o", "missing/keys.json", status=1)
    assert [("keys.json", "earlier")] == [(path.name, path.read_text()) for path in tmp_path.iterdir()]


def test_a_backup_becomes_plain_tables(ctl, client, tmp_path):
    first = client.put("t/text", "one").header.revision
    client.put("t/text", "two")
    client.put(b"t/\xff", b"\0")
    client.put("t/gone", "")
    last = client.delete("t/gone").header.revision
    ctl("snapshot", "save", "backup.db")

    def export(backup):
        return utl("export", backup, "out.db").output

    Path("damaged.db").write_bytes(Path("backup.db").read_bytes().replace(b"two", b"twx"))
    assert "expected sha256" in export("damaged.db")
    assert "2 keys" in export("backup.db")
    assert "out.db exists" in export("backup.db")
    assert {"backup.db", "damaged.db", "out.db"} == {path.name for path in tmp_path.iterdir()}
    with closing(sqlite3.connect("out.db")) as tables:
        keys = tables.execute("SELECT key, value, revision, version FROM keys ORDER BY revision").fetchall()
        assert [("t/text", "two", first + 1, 2), (b"t/\xff", b"\0", first + 2, 1)] == keys
        query = "SELECT change, value, cause, unixepoch(time) > 0 FROM history WHERE key = 't/gone' ORDER BY revision"
        assert [("created", "", "put", 1), ("deleted", None, "delete", 1)] == tables.execute(query).fetchall()
        assert [(last, 1)] == tables.execute("SELECT * FROM backup").fetchall()
