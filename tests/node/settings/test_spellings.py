"""Generated spellings of every setting, as flag, variable and file. Quorate refuses one only if etcd does."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from harness.programs import reference
from quorate.node.settings import config, flags, sources, validation
from quorate.node.settings.flags import FLAGS

pytestmark = pytest.mark.slow

REFUSALS = (flags.UsageError, validation.Invalid, sources.Conflict)
SOCKETS = {
    "listen-client-urls": "unix://client:0",
    "advertise-client-urls": "unix://client:0",
    "listen-peer-urls": "unix://peer:0",
}
NOT_IN_FILES = ("discovery", "peer-", "client-", "socket-", "cert-file", "key-file", "trusted-ca-file", "auto-tls")


def on_the_command_line(flag) -> list[str]:
    """Spellings of the flag's default that Go's flag package reads."""
    value = flag.default
    match flag.kind:
        case "bool":
            return ["1", "t", "T", "TRUE", "true", "True"] if value else ["0", "f", "F", "FALSE", "false", "False"]
        case "int" | config.MILLISECONDS:
            return [str(value), hex(value), oct(value), bin(value), f"0{value:o}", f"{value:_}"] if value >= 0 else []
        case config.DURATION:
            return [f"{value}ms", f"{value / 1000}s", f"0h0m{value * 1000}us", f"+{value * 1000}µs", f"{value}000000ns"]
        case config.URLS | config.WORDS:
            return [",".join(value)]
    return [value]


def in_yaml(flag) -> list[str]:
    """Spellings of the flag's default that go-yaml and Go's JSON read."""
    value, absent = flag.default, ["", "null", "~"]
    match flag.kind:
        case "bool":
            return absent + (["true", "True", "yes", "on", "Y"] if value else ["false", "FALSE", "no", "off", "n"])
        case "int" | config.MILLISECONDS | config.DURATION:
            number = value * 1_000_000 if flag.kind == config.DURATION else value
            return [
                *absent,
                str(number),
                f"{number}.0",
                f"{number:.15e}",
                f"{number * 10}e-1",
                f"{number:_}",
                hex(number),
            ]
        case config.URLS:
            return [*absent, '""', json.dumps(",".join(value))]
    return [*absent, json.dumps(value), *([f"'{value}'", f"!!str {json.dumps(value)}"] if flag.kind == "str" else [])]


def cases(flag):
    """Arguments, variables and a file, each of which sets the flag to its default."""
    variable = "ETCD_" + flag.name.upper().replace("-", "_")
    others = [f"--{name}={url}" for name, url in SOCKETS.items() if name != flag.name]
    for text in on_the_command_line(flag):
        yield [*others, f"--{flag.name}={text}"], {}, None
        yield [*others, f"-{flag.name}={text}"], {variable: ""}, None
        yield others, {variable: text}, None
        if flag.kind != "bool":
            yield [*others, f"--{flag.name}", text], {}, None
    if not flag.name.startswith(NOT_IN_FILES):
        rest = "".join(f"{name}: {url}\n" for name, url in SOCKETS.items() if name != flag.name)
        for text in in_yaml(flag):
            for frame in ("{}", "---\n{}---\n", "{}...\n", "%YAML 1.1\n---\n{}---\nname: other\n"):
                yield ["--config-file=settings.yml"], {}, frame.format(f"{rest}{flag.name}: {text}\n")


def understood(arguments, variables):
    settings = sources.gather(flags.parse_arguments(arguments), variables).config()
    validation.check(settings)
    return settings


def etcd_accepts(arguments, variables) -> bool:
    """Whether etcd gets past its settings. It has a network of its own, as some cases leave it its default ports."""
    if reference.server() is None:
        pytest.skip("`make etcd` builds the judge")
    command = ["unshare", "--map-root-user", "--net", reference.server(), *arguments]
    environment = {"PATH": os.environ["PATH"], **variables}
    with subprocess.Popen(command, env=environment, stderr=subprocess.PIPE, text=True) as etcd:
        try:
            return any("configuring peer listeners" in line for line in etcd.stderr)
        finally:
            etcd.kill()


@pytest.mark.parametrize("name", FLAGS)
def test_every_spelling_of_the_default_is_the_default_or_etcd_refuses_it_too(name, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    flag = FLAGS[name]
    for arguments, variables, text in cases(flag):
        Path("settings.yml").write_text(text or "")
        try:
            found = getattr(understood(arguments, variables), flag.attribute)
        except REFUSALS as refusal:
            if etcd_accepts(arguments, variables):
                pytest.fail(f"etcd accepts {arguments} {variables} {text!r}: {refusal}")
        else:
            assert getattr(config.Config(), flag.attribute) == found, (arguments, variables, text)


def test_the_judge_accepts_and_refuses(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert [True, False] == [etcd_accepts([f"--max-txn-ops={text}"], {}) for text in ("0x10", "many")]
