"""The JDK's own HTTP client with its defaults: it offers HTTP/2 with every request, with and without TLS."""

import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import httpx
import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes import servers
from harness.nodes.cluster import product_cluster
from harness.tls.authority import Authority
from quorate.node.tls.certificates import Purpose, Subject
from quorate.proto import rpc_pb2

PUTS: Final = Path(__file__).parents[1] / "java" / "Puts.java"
COUNT: Final = 60

pytestmark = [pytest.mark.clients, pytest.mark.skipif(shutil.which("javac") is None, reason="needs a JDK")]


@pytest.fixture
def plain() -> Iterator[servers.Node]:
    with product_cluster(servers.quorate()) as cluster:
        yield cluster.nodes[0]


@pytest.fixture
def encrypted(tmp_path: Path) -> Iterator[tuple[servers.Node, Authority]]:
    authority = Authority(tmp_path, "java")
    cert, key, _ = authority.files("member", Subject("m", ("localhost", "127.0.0.1")), Purpose.SERVER)
    with product_cluster(servers.quorate(), ready=False) as cluster:
        node = cluster.nodes[0]
        url = f"https://{node.endpoint}"
        node.flags += (f"--cert-file={cert}", f"--key-file={key}")
        node.flags += (f"--listen-client-urls={url}", f"--advertise-client-urls={url}")
        node.start()
        wait_until(lambda: is_up(node, authority), "the member serves")
        yield node, authority


def is_up(node: servers.Node, authority: Authority) -> bool:
    try:
        return httpx.get(f"https://{node.endpoint}/health", verify=authority.dialler()).status_code == 200
    except httpx.TransportError:
        return False


def java(*arguments: str) -> list[str]:
    """The output lines of the program."""
    done = subprocess.run(["java", str(PUTS), *arguments], capture_output=True, text=True, timeout=120)
    assert not done.returncode, done.stderr
    return done.stdout.splitlines()


def test_each_transaction_of_the_jdks_client_is_applied(plain: servers.Node) -> None:
    assert java(f"http://{plain.endpoint}", str(COUNT)) == ["200 HTTP_1_1"] * COUNT

    with calling(plain.endpoint) as call:
        found = call.unary("KV/Range", rpc_pb2.RangeRequest(key=b"k", range_end=b"l"))
    assert {(kv.key, kv.value) for kv in found.kvs} == {(b"k%d" % n, b"v%d" % n) for n in range(COUNT)}


def test_over_tls_the_jdks_client_speaks_http2(encrypted: tuple[servers.Node, Authority]) -> None:
    node, authority = encrypted
    assert java(f"https://{node.endpoint}", "20", str(authority.ca_file)) == ["200 HTTP_2"] * 20
