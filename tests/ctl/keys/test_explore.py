"""The commands that etcdctl lacks, against a real node."""

import io
import json
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from itertools import repeat, takewhile
from pathlib import Path

import pytest

from harness.callers import blocking, messages
from harness.deadlines import wait_until
from harness.nodes.cluster import quorate_cluster
from quorate.client import Client
from quorate.ctl import quoratectl
from quorate.node import times

Ctl = Callable[..., str]


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    with quorate_cluster(1, "--record-changes") as cluster:
        yield cluster.endpoints[0]


@pytest.fixture
def ctl(endpoint: str, capfdbinary: pytest.CaptureFixture[bytes]) -> Ctl:
    def run(*words: str, status: int = 0) -> str:
        assert quoratectl.run([*words, "--endpoints", endpoint]) == status
        said = capfdbinary.readouterr()
        return (said.err if status else said.out).decode(errors="surrogateescape")

    return run


def test_a_change_is_found_and_undone(ctl: Ctl) -> None:
    ctl("put", "app/a", "good")
    ctl("put", "app/a", "bad")
    versions = json.loads(ctl("history", "app/a", "-w", "json"))["versions"]
    assert [version["size"] for version in versions] == [3, 4]
    revision = str(versions[0]["revision"])
    assert ctl("diff", str(versions[1]["revision"]), revision, "--values").split() == ["~", "app/a", "good", "bad"]
    assert ctl("undo", revision, "--dry-run").split() == ["~", "app/a", "bad", "good"]
    assert ctl("undo", revision).split()[:2] == ["1", "0"]
    assert ctl("get", "app/a", "--print-value-only") == "good\n"
    assert "changed since by somebody else: app/a" in ctl("undo", revision, status=1)
    assert ctl("undo", "--to", revision, "--prefix", "app/").split()[0] == "1"
    assert ctl("get", "app/a", "--print-value-only") == "bad\n"


def test_the_last_change_of_a_key_is_undone_without_its_neighbours(ctl):
    for key in ("last/a", "last/b"):
        ctl("put", key, "good")
    ctl("del", "--prefix", "last/")
    ctl("undo", "last/a")
    assert ctl("get", "--prefix", "last/") == "last/a\ngood\n"
    assert "needs --to" in ctl("undo", "--prefix", "2", status=128)
    assert "no history of key" in ctl("undo", "last/never", status=1)


@pytest.mark.parametrize(
    ("typed", "meanwhile", "status", "left"), [("n", "", 1, "1"), ("y", "2", 1, "2"), ("y", "", 0, "")]
)
def test_on_a_terminal_undo_asks_and_deletes_only_what_it_showed(
    ctl, endpoint, monkeypatch, typed, meanwhile, status, left
):
    class Terminal(io.StringIO):
        def isatty(self):
            return True

        def readline(self):
            if meanwhile:
                client.put(key, meanwhile)
            return typed

    key = f"asked/{typed}{meanwhile}/k"
    with Client(endpoint) as client:
        revision = client.put(key, "1").header.revision
        monkeypatch.setattr(sys, "stdin", Terminal())
        monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
        printed = ctl("undo", "--to", str(revision - 1), "--prefix", key[:-1], status=status)
        assert ("Keys to delete: 1." if status else "RESTORED  LEFT OUT  REVISION") in printed
        assert (client.value(key) or b"") == left.encode()


def test_the_history_has_exact_values_beyond_one_page(ctl, endpoint):
    values = ["", '{"n": 12345678901234567.890}', *(str(number) * 1_200_000 for number in range(9))]
    with Client(endpoint) as client:
        for value in values:
            client.put("exact", value)
    shown = [row.partition(" put  ")[2] for row in ctl("history", "exact", "--values").splitlines()]
    assert [each.strip() for each in reversed(shown)] == ['""', *values[1:]]


def test_the_history_shows_when_and_by_what_a_key_was_changed(ctl: Ctl) -> None:
    before = datetime.now(UTC).replace(microsecond=0)
    ctl("put", "who/a", "1")
    ctl("del", "who/a")
    deleted, created = ctl("history", "who/a").splitlines()
    assert (deleted.split()[1], deleted.split()[-1]) == ("deleted", "delete")
    _, what, _, _, day, time, cause = created.split()
    assert (what, cause) == ("created", "put")
    assert before <= datetime.fromisoformat(f"{day} {time}").astimezone() <= datetime.now(UTC)
    assert " TIME " in ctl("history", "who/a", "-w", "table")


def test_folders_are_counted_found_and_summed_up(ctl: Ctl) -> None:
    for key in ("dir/one/a", "dir/one/b", "dir/two"):
        ctl("put", key, "needle")
    assert ctl("tree", "dir/") == "2  dir/one/\n1  dir/two\n"
    assert ctl("find", "two", "dir") == "dir/two\n"
    assert ctl("find", "needle", "--values", "--below", "dir/one").split() == ["dir/one/b", "dir/one/a"]
    table = ctl("usage", "dir/", "-w", "table")
    assert "| KEYS |" in table
    assert "dir/one/" in table
    assert "dir/two" in ctl("top", "dir/")
    assert '"path" : "dir/two"' in ctl("tree", "dir/", "-w", "fields")


@pytest.mark.parametrize("words", [("tree",), ("undo", "1"), ("profile", "api")])
def test_an_output_format_without_a_form_is_refused_before_anything_is_done(ctl: Ctl, words: tuple[str, ...]) -> None:
    assert ctl(*words, "-w", "protobuf", status=4) == (
        "Error: protobuf is no output format of this command: use simple, json, table or fields\n"
    )


def test_a_key_that_is_no_plain_text_is_quoted(ctl: Ctl) -> None:
    ctl("put", "odd/\x1b[31m\n", "x")
    assert ctl("tree", "odd/") == '1  "odd/\\x1b[31m\\n"\n'


def test_a_profile_becomes_a_table_or_a_picture(ctl: Ctl, endpoint: str, tmp_path: Path) -> None:
    with ThreadPoolExecutor(1) as thread:
        profile = thread.submit(ctl, "profile", "api", "--seconds", "1", "-w", "json")
        # Samples meet a process only while it works, and single calls leave it idle for most of the time.
        reads = takewhile(lambda _: not profile.done(), repeat(messages.range_(b"profiled")))
        assert all(blocking.pipeline(endpoint, messages.KV_RANGE, reads, window=100))
    assert "calls/ring:Ring." in profile.result()
    picture = tmp_path / "api.svg"
    ctl("profile", "api", "--seconds", "1", "--svg", str(picture))
    assert picture.read_text().startswith("<svg")


def test_new_commands_do_not_change_existing_abbreviations(ctl: Ctl) -> None:
    assert ctl("p", "short", "1") == "OK\n"
    assert "short" in ctl("g", "short")


@pytest.mark.parametrize("words", [("history",), ("diff",), ("undo",), ("undo", "--to", "3"), ("profile", "node")])
def test_missing_arguments_are_named(ctl: Ctl, words: tuple[str, ...]) -> None:
    assert f"{words[0]} " in ctl(*words, status=128)


def test_a_time_from_the_history_serves_as_a_revision(ctl, endpoint, capfdbinary):
    ctl("put", "timed/a", "old")
    revision, _, _, _, day, time, _ = ctl("history", "timed/a").split()
    then = datetime.fromisoformat(f"{day} {time}").astimezone()
    wait_until(lambda: (datetime.now(UTC) - then).total_seconds() >= 1, "the next second")
    ctl("put", "timed/a", "new")
    assert 0 == quoratectl.run(["get", "timed/a", "--at", f"{day} {time}", "--endpoints", endpoint])
    printed = capfdbinary.readouterr()
    assert (b"timed/a\nold\n", f"{times.describe(then)} is revision {revision}.\n".encode()) == printed
    assert ["~", "timed/a", "old", "new"] == ctl("diff", then.isoformat(), "now", "--values").split()
    assert "" == ctl("get", "timed/a", "--max-mod-rev", then.isoformat())
    assert "timed/a\nnew\n" == ctl("get", "timed/a", "--min-mod-rev", then.isoformat())
    watch = "watch", "timed/a", "--at", then.isoformat(), "--endpoints", endpoint, "--", "false"
    assert (1, b"PUT\ntimed/a\nnew\n") == (quoratectl.run(watch), capfdbinary.readouterr().out)
    assert f"compacted revision {revision}\n" == ctl("compaction", then.isoformat())
    ctl("undo", "--to", then.isoformat(), "timed/a")
    assert "old\n" == ctl("get", "timed/a", "--at", "now", "--print-value-only")


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        (("get", "k", "--at", "812"), "could be a revision or a time"),
        (("get", "k", "--at", ""), "is not a time"),
        (("get", "k", "--at", "1m", "--rev", "2"), "choose one"),
        (("diff", "yesterday"), "whole day"),
        (("compaction", "2026-03-01"), "whole day"),
        (("watch", "k", "--rev", "yesterday"), "whole day"),
        (("undo", "k", "--to", "01/02/2026 14:05"), "order of day and month"),
    ],
)
def test_an_unclear_time_is_refused(ctl, words, reason):
    assert reason in ctl(*words, status=128)
