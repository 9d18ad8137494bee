"""The JDK's own HTTP client with its defaults: it offers HTTP/2 with every request, with and without TLS."""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from harness.nodes import servers
from harness.nodes.calls import ask
from harness.nodes.cluster import single_node
from harness.nodes.secure import serve_tls
from harness.tls.authority import Authority
from quorate.node.tls.certificates import Purpose, Subject
from quorate.proto import rpc_pb2

PUTS: Final = Path(__file__).parents[1] / "java" / "Puts.java"
COUNT: Final = 60

pytestmark = [pytest.mark.clients, pytest.mark.skipif(shutil.which("javac") is None, reason="needs a JDK")]


@pytest.fixture
def encrypted(tmp_path: Path) -> Iterator[tuple[servers.Node, Authority]]:
    authority = Authority(tmp_path, "java")
    cert, key, _ = authority.files("member", Subject("m", ("localhost", "127.0.0.1")), Purpose.SERVER)
    with single_node(ready=False) as node:
        serve_tls(node, f"--cert-file={cert}", f"--key-file={key}")
        node.context = authority.dialler()
        node.start_and_wait()
        yield node, authority


def java(*arguments: str) -> list[str]:
    """The output lines of the program."""
    done = subprocess.run(["java", str(PUTS), *arguments], capture_output=True, text=True, timeout=120)
    assert not done.returncode, done.stderr
    return done.stdout.splitlines()


def test_each_transaction_of_the_jdks_client_is_applied(quorate_node: servers.Node) -> None:
    assert java(f"http://{quorate_node.endpoint}", str(COUNT)) == ["200 HTTP_1_1"] * COUNT
    found = ask(quorate_node, "KV/Range", rpc_pb2.RangeRequest(key=b"k", range_end=b"l"))
    assert {(kv.key, kv.value) for kv in found.kvs} == {(b"k%d" % n, b"v%d" % n) for n in range(COUNT)}


def test_over_tls_the_jdks_client_speaks_http2(encrypted: tuple[servers.Node, Authority]) -> None:
    node, authority = encrypted
    assert java(f"https://{node.endpoint}", "20", str(authority.ca_file)) == ["200 HTTP_2"] * 20
