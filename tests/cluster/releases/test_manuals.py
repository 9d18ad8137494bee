"""The examples in the manual of each release run with today's node and today's library."""

import ast
import re
import shlex
import subprocess
from typing import Any, Final

import pytest

from harness.nodes import releases
from harness.nodes.servers import Node
from quorate.client import Client

# Python examples that need another program to end, TLS files, or a cluster of their own.
NOT_RUN: Final = ("for response in watch", "TlsFiles", "quorate.testing")
ENDLESS: Final = re.compile(r"^ *(async )?for .* in client\.(observe|watch)\(.*\n.*\n", re.MULTILINE)
KEYS: Final = ("accounts/a", "accounts/b", "config/limits", "counter", "services/a", "services/b", "services/c")


@pytest.fixture
def endpoint(node: Node) -> str:
    return node.endpoint


def page(version: str, path: str, endpoint: str) -> str:
    """A page of a release with the address of the node; empty if the release lacks it."""
    file = releases.files(version) / path
    text = file.read_text() if file.exists() else ""
    return re.sub(r"127\.0\.0\.1:2379(,127\.0\.0\.1:\d+)*", endpoint, text).replace("Client()", f'Client("{endpoint}")')


def imports(example: str) -> str:
    return "\n".join(ast.unparse(each) for each in ast.parse(example).body if isinstance(each, ast.ImportFrom))


def patient(example: str) -> str:
    """The example with time limits and leases that outlast a busy machine."""
    example = re.sub(r'(Client\("[^"]*")\)', r"\1, timeout_s=60)", example)
    return re.sub(r"(ttl_s=|lease\()10\b", r"\g<1>600", example)


@pytest.mark.parametrize("version", releases.ALL)
def test_the_python_examples_run(version: str, endpoint: str) -> None:
    examples = re.findall(r"```python\n(.*?)```", page(version, "docs/clients.md", endpoint), re.DOTALL)
    assert len(examples) >= 7
    with Client(endpoint, timeout_s=60) as client:
        revision = [client.put(key, value) for value in "12" for key in KEYS][-1].header.revision
        names: dict[str, Any] = {"client": client, "serve": str, "work": str, "build_report": str}
        defined: dict[str, Any] = {}
        for example in examples:
            runs = not any(mark in example for mark in NOT_RUN)
            text = ENDLESS.sub("", example).replace("4711", str(revision)) if runs else imports(example)
            exec(patient(text), scope := dict(names))
            defined |= scope
        if version == releases.FIRST:
            defined["add_one"](client, "counter")
            assert client.value("counter") == b"3"
        else:
            defined["move"](client, 2)
            assert client.values("accounts/") == {"a": b"0", "b": b"4"}
            assert [defined["create_order"](client, version, "tea") for _ in range(2)] == [True, False]


@pytest.mark.parametrize("version", releases.ALL)
def test_the_curl_examples_succeed(version: str, endpoint: str) -> None:
    with Client(endpoint, timeout_s=60) as client:
        client.put("greeting", "hello")
        revision = client.put("app/a", version).header.revision
    text = "".join(page(version, path, endpoint) for path in ("README.md", "docs/rest.md")).replace("\\\n", "")
    text = re.sub(r"\b(800|812)\b", str(revision), text).replace("seconds=5", "seconds=0.01")
    commands = [line for line in re.findall(r"^    (curl .*)", text, re.MULTILINE) if endpoint in line]
    assert len(commands) >= 5
    for command in (each for each in commands if "$TOKEN" not in each):
        words = [*shlex.split(command, comments=True), "--fail-with-body", "--silent", "--noproxy", "*"]
        done = subprocess.run(words, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{command}\n{done.stdout}"
