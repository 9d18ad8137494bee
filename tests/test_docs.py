"""Names, commands, settings and figures in the documents exist in the code."""

import re
from pathlib import Path

import click
import pytest
import yaml

from harness.manual import references
from harness.nodes import document
from quorate.api.calls import ring, watches
from quorate.api.concurrency import recipes
from quorate.api.http import asgi
from quorate.api.http2.limits import ConnectionLimits, Strain
from quorate.api.port import grpc as grpc_connection
from quorate.api.port import http1, listener
from quorate.api.v3rpc import watch, watch_stream
from quorate.ctl import quoratectl, quorateutl
from quorate.node.launch import PROXIES
from quorate.node.settings import sources, usage, validation
from quorate.node.settings.flags import parse_arguments

ROOT = Path(__file__).resolve().parent.parent
DOCUMENTS = [*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")]


def make_targets() -> set[str]:
    return set(re.findall(r"^([a-z-]+):.*## ", (ROOT / "Makefile").read_text(), re.MULTILINE))


def test_every_page_can_be_reached_from_the_manual() -> None:
    reached, to_read = set(), [ROOT / "README.md"]
    while to_read:
        page = to_read.pop().resolve()
        if page not in reached:
            reached.add(page)
            links = re.findall(r"\]\(([^)#:]+\.md)(?:#[^)]*)?\)", page.read_text())
            to_read += [page.parent / link for link in links]
    assert {path.resolve() for path in [*DOCUMENTS, *(ROOT / "services").rglob("*.md")]} == reached


def test_the_names_of_the_glossary_exist_in_the_code() -> None:
    rows = re.findall(r"^\| [^|]+ \| [^|]+ \| ([^|]+) \|$", (ROOT / "docs" / "glossary.md").read_text(), re.MULTILINE)
    names = {name for row in rows for name in re.findall(r"`(\w+)`", row)}
    assert len(names) > 60
    words = {word for path in (ROOT / "services").rglob("*.py") for word in re.findall(r"\w+", path.read_text())}
    assert names - words == set()


def test_the_way_of_a_put_names_code_that_exists() -> None:
    text = (ROOT / "docs" / "architecture.md").read_text()
    stops = re.findall(r"^\| \d+ \| `([\w/]+\.py)` \| `(\w+)` \|", text, re.MULTILINE)
    assert len(stops) > 10
    for path, function in stops:
        assert f"def {function}(" in (ROOT / "services" / path).read_text(), f"{path}: {function}"


@pytest.mark.parametrize("page", DOCUMENTS, ids=lambda path: str(path.relative_to(ROOT)))
def test_documents_name_only_targets_and_files_that_exist(page: Path) -> None:
    text = page.read_text()
    assert make_targets().issuperset(re.findall(r"`make ([a-z-]+)`", text))
    for link in re.findall(r"\]\(([^)#:]+)\)", text):
        assert (page.parent / link).exists(), link


def test_the_list_of_etcds_faults_names_tests_that_exist() -> None:
    text = (ROOT / "docs" / "etcd-faults.md").read_text()
    named = re.findall(r"`(tests/[^`\s]+\.(?:py|txt))(?:::(test_\w+))?`", text)
    assert named
    for path, test in named:
        assert f"def {test}(" in (ROOT / path).read_text() or not test, f"{path}::{test}"


def commands(program: str) -> list[str]:
    """Every call of a program in the documents, as one line without comments."""
    found = []
    for page in DOCUMENTS:
        text = re.sub(r"\\\n\s*", "", page.read_text())
        found += re.findall(rf"^(?:    )?(?:\$ )?{program} ((?:-|[a-z]+ ).*?)(?:  +#.*)?$", text, re.MULTILINE)
    assert found
    return found


@pytest.mark.parametrize("command", sorted(set(commands("quorate"))))
def test_every_call_of_quorate_has_valid_flags_and_values(command: str) -> None:
    command = command.replace("$CLIENT", "127.0.0.1:2379").replace("$PEER", "127.0.0.1:2380").replace("$NAME", "n1")
    words = re.sub(r"(-urls) …", r"\1 http://10.0.0.1:2380", command).replace("=…,", "=http://10.0.0.1:2380,").split()
    if words[0] in (*PROXIES, "supervisorctl"):
        return
    words = [word for word in words if word != "…"]
    line = parse_arguments(words)
    assert line.positional is None
    if "config-file" not in line.values:
        sources.gather(line, {}).config()


@pytest.mark.parametrize(("program", "tree"), [("quorateutl", quorateutl.main), ("quoratectl", quoratectl.cli)])
def test_every_call_of_a_command_has_flags_that_exist(program: str, tree: click.Group) -> None:
    for command in commands(program):
        words, chain = command.split(), list[click.Command]([tree])
        for word in words:
            within = chain[-1]
            if isinstance(within, click.Group) and (found := within.get_command(click.Context(within), word)):
                chain.append(found)
        assert len(chain) > 1, f"{program} {command}"
        known = {flag for each in chain for option in each.params for flag in (*option.opts, *option.secondary_opts)}
        given = [word.partition("=")[0] for word in words if re.match(r"--?[a-z]", word)]
        assert known.issuperset(given) or "--" in words, f"{program} {command}: {set(given) - known}"


@pytest.mark.parametrize("reference", [references.flags, references.commands])
def test_a_reference_matches_the_code(reference) -> None:
    assert (ROOT / "docs" / f"{reference.__name__}.md").read_text() == reference(), "run `make references`"


@pytest.mark.slow
def test_the_reference_of_metrics_matches_a_node() -> None:
    assert (ROOT / "docs" / "metrics.md").read_text() == references.metrics(), "run `make references`"


def test_help_says_that_a_flag_has_no_effect_if_the_log_does() -> None:
    assert "No effect: log files are dropped" in usage.help_text().partition("--max-wals")[2].partition("  --")[0]


def test_every_decision_is_in_the_index() -> None:
    folder = ROOT / "docs" / "adr"
    listed = set(re.findall(r"\]\((\d{4}-[^)]+\.md)\)", (folder / "README.md").read_text()))
    assert {path.name for path in folder.glob("[0-9]*.md")} == listed


def test_sample_configuration_is_accepted() -> None:
    found = sources.gather(parse_arguments([f"--config-file={ROOT}/deploy/etcd.conf.yml"]), {})
    validation.check(found.config())  # raises the first error
    assert not [note for note in found.notes if note.level != "info"]


def test_kubernetes_manifest_starts_the_node_with_flags_that_exist() -> None:
    documents = list(yaml.safe_load_all((ROOT / "deploy" / "kubernetes.yaml").read_text()))
    stateful = next(each for each in documents if each["kind"] == "StatefulSet")
    arguments = stateful["spec"]["template"]["spec"]["containers"][0]["args"]
    config = sources.gather(parse_arguments([word.replace("$(POD)", "quorate-0") for word in arguments]), {}).config()
    assert set(config.initial_members) == {"quorate-0", "quorate-1", "quorate-2"}


def test_the_containers_have_one_image() -> None:
    """Each build gives another image, and `docker compose up` restarts containers whose image has changed."""
    services = [yaml.safe_load((ROOT / f"docker-compose{kind}.yml").read_text())["services"] for kind in ("", ".tls")]
    assert [[name for name, service in each.items() if "build" in service] for each in services] == [["node1"], []]


@pytest.mark.parametrize("node", ["node1", "node2", "node3"])
def test_the_compose_files_give_valid_settings(node: str) -> None:
    plain, tls = (yaml.safe_load((ROOT / f"docker-compose{kind}.yml").read_text()) for kind in ("", ".tls"))
    expected = {"http": plain["services"][node]["environment"]}
    expected["https"] = expected["http"] | tls["services"][node]["environment"]
    for scheme, environment in expected.items():
        given = {name: re.sub(r"\$\{\w+:-(\w+)\}", r"\1", value) for name, value in environment.items()}
        config = sources.gather(parse_arguments([]), given).config()
        validation.check(config)
        urls = [*config.listen_client_urls, *config.listen_peer_urls, *config.advertise_client_urls]
        urls += [url for members in config.initial_members.values() for url in members]
        assert {url.partition("://")[0] for url in urls} == {scheme}
        assert config.record_changes
        assert config.initial_members[node] == list(config.initial_advertise_peer_urls)


def test_the_tls_section_of_a_configuration_file_matches_the_flags(tmp_path: Path) -> None:
    (block,) = document.blocks("tls.md", "In a configuration file")
    (tmp_path / "conf.yml").write_text(block.text)
    command = document.blocks("tls.md", "Three members with TLS")[0].text.removeprefix("quorate ")
    by_file = sources.gather(parse_arguments([f"--config-file={tmp_path}/conf.yml"]), {}).config()
    by_flags = sources.gather(parse_arguments(command.replace("\\\n", " ").split()), {}).config()
    for name in ("cert_file", "key_file", "client_cert_auth", "trusted_ca_file"):
        for setting in (name, f"peer_{name}"):
            assert getattr(by_file, setting) == getattr(by_flags, setting), setting
            assert getattr(by_file, setting)


def test_the_limits_of_the_threat_model_match_the_code() -> None:
    mib = 1 << 20
    bounds = {
        "connections of a worker": f"{listener.CONNECTIONS_MAX:,}",
        "time for the first bytes": f"{listener.FIRST_BYTES_TIMEOUT_S:g} s; {http1.HEAD_TIMEOUT_S:g} s; "
        f"{asgi.BODY_TIMEOUT_S:g} s",
        "headers of a request": f"{http1.HEAD_BYTES_MAX // 1024} KiB",
        "a message; all incomplete requests": f"{ConnectionLimits().partial_bytes_max // mib} MiB",
        "HTTP/2 frames without use": f"{Strain.BURST:,} at once, {Strain.RATE_PER_S:,} a second",
        "answers that wait for a client": f"{grpc_connection.HOLD_BYTES // mib} MiB",
        "unfinished requests and waiting answers": f"{grpc_connection.HELD_BYTES_MAX // mib // 1024} GiB",
        "streams of a worker": f"{grpc_connection.STREAMS_MAX:,}",
        "Watch requests whose permission": f"{watch_stream.CHECKS_MAX}, {watch.CHECKS_MAX:,}",
        "watchers of a worker": f"{watches.PLACES_MAX:,}",
        "calls of a worker without": f"{ring.WAITING_MAX:,}",
        "locks and campaigns": f"{recipes.CALLS_MAX:,}",
    }
    rows = re.findall(r"^\| (.*?) \| (.*?) \|", (ROOT / "docs" / "security.md").read_text(), re.MULTILINE)
    for what, bound in bounds.items():
        (shown,) = (shown for subject, shown in rows if subject.startswith(what))
        assert bound in shown, what
