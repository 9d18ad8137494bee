"""Each flag, argument and parameter below /v1 that takes a revision also takes a time, or is a listed exception."""

import io
import re
from collections.abc import Iterator

import click
import pytest
from fastapi import FastAPI

from quorate.api.http.rest.routes import routers
from quorate.ctl import quoratectl, quorateutl, revisions
from quorate.ctl.keys import explore

REVISION = re.compile(r"\brev(ision)?\b|_revision", re.IGNORECASE)
OF_ONE_CHANGE = {"Undo.revision", "Undo.previewed", "/v1/import previewed", "Condition.mod_revision"}
OF_ONE_CHANGE |= {"Condition.create_revision"}
WORDS = {"make-mirror": ["unused"], "endpoint hashkv": []}  # else one key


class Asked(Exception):
    """The command has asked for the revision of a time."""


def commands(group: click.Group, *path: str) -> Iterator[tuple[str, click.Command]]:
    context = click.Context(group)
    for name in group.list_commands(context):
        found = group.get_command(context, name)
        yield from (
            commands(found, *path, name) if isinstance(found, click.Group) else [(" ".join((*path, name)), found)]
        )


def flags(command: click.Command) -> list[str]:
    options = [each for each in command.params if isinstance(each, click.Option) and not each.is_flag]
    return [each.opts[-1] for each in options if REVISION.search(f"{each.opts} {each.help}")]


def command_lines() -> Iterator[list[str]]:
    for name, command in commands(quoratectl.cli):
        for flag in flags(command):
            for spelling in (flag, "--at") if flag == "--rev" else (flag,):
                yield [*name.split(), *WORDS.get(name, ["key"]), spelling, "10m"]
        if name != "undo" and REVISION.search(" ".join(command.collect_usage_pieces(click.Context(command)))):
            yield [*name.split(), "10m"]


@pytest.fixture(autouse=True)
def _no_member(monkeypatch: pytest.MonkeyPatch) -> None:
    def at_time(_settings: object, text: str) -> int:
        raise Asked(text)

    monkeypatch.setattr(revisions, "at_time", at_time)
    monkeypatch.setattr(explore, "RestClient", lambda *_: None)


def test_the_walk_finds_the_known_commands() -> None:
    known = {"get", "watch", "compaction", "diff", "undo", "export", "make-mirror", "endpoint"}
    assert known <= {words[0] for words in command_lines()}


@pytest.mark.parametrize("words", list(command_lines()), ids=" ".join)
def test_quoratectl_takes_a_time_for_each_revision(words: list[str], tmp_path) -> None:
    with pytest.raises(Asked, match="10m"):
        quoratectl.run([*words, f"--endpoints=unix://{tmp_path}/none"])


def test_a_read_in_a_transaction_takes_a_time(monkeypatch: pytest.MonkeyPatch, tmp_path) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO("\nget key --at 10m\n\n\n"))
    with pytest.raises(Asked, match="10m"):
        quoratectl.run(["txn", f"--endpoints=unix://{tmp_path}/none"])


@pytest.mark.parametrize("word", ["x", "5x", "1.5", "1e3", "9" * 20, "", " 5"])
def test_a_bad_number_keeps_the_error_of_etcdctl(word: str, capsys: pytest.CaptureFixture[str]) -> None:
    for words in (["compaction", word], ["watch", "key", "--rev", word]):
        assert quoratectl.run(words)
        assert f'strconv.ParseInt: parsing "{word}": ' in capsys.readouterr().err


def test_quorateutl_takes_a_time_where_a_backup_is_continuous() -> None:
    found = {(name, flag) for name, command in commands(quorateutl.main) for flag in flags(command)}
    counts = {(name, flag) for name, flag in found if flag == "--bump-revision"}
    assert {("restore", "--revision"), ("export", "--revision"), ("hashkv", "--rev")} == found - counts
    for name in ("restore", "export"):
        assert "at" in [each.name for each in dict(commands(quorateutl.main))[name].params]


def test_each_revision_below_v1_takes_a_time() -> None:
    application = FastAPI()
    application.include_router(routers.router())
    description = application.openapi()
    inputs, models = {}, []
    for path, item in description["paths"].items():
        for operation in item.values():
            inputs |= {f"{path} {each['name']}": each["schema"] for each in operation.get("parameters", ())}
            models += re.findall(r"schemas/([\w-]+)", str(operation.get("requestBody")))
    for model in models:  # grows
        schema = description["components"]["schemas"][model]
        inputs |= {f"{model}.{name}": field for name, field in schema.get("properties", {}).items()}
        models += set(re.findall(r"schemas/([\w-]+)", str(schema))) - set(models)
    numbers = {
        name: str(schema)
        for name, schema in inputs.items()
        if "'integer'" in str(schema) and REVISION.search(f"{name} {schema.get('description')}")
    }
    assert {"/v1/watch since", "/v1/export revision", "Compaction.revision"} <= numbers.keys()
    assert OF_ONE_CHANGE == {name for name, schema in numbers.items() if "'string'" not in schema}
