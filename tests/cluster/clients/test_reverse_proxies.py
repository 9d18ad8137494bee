"""Reverse proxies with their usual settings in front of a member: gRPC, watches, JSON, health checks, with and without
TLS.

Each test needs its proxy: `apt-get install caddy haproxy nginx`.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import grpc
import httpx
import pytest

from harness.callers.rpc import calling
from harness.deadlines import wait_until
from harness.nodes.cluster import single_node
from harness.nodes.processes import running
from harness.nodes.secure import serve_tls
from harness.nodes.servers import Node
from harness.tls.authority import Authority
from quorate.node.tls.certificates import Purpose, Subject
from quorate.proto import rpc_pb2
from quorate.testing.ports import free_port
from tests.cluster.nginx import NGINX, reverse_proxy

CADDY = """
{{
  admin off
  auto_https off
  storage file_system {directory}
}}
https://localhost:{port} {{
  tls {cert} {key}
  reverse_proxy {h2c}localhost:{member} {{
    transport http {{
      {trust}
    }}
  }}
}}
"""
# The interval of the health check is also its time limit.
HAPROXY = """
global
  max-spread-checks 1
defaults
  log stderr format raw local0
  option log-health-checks
  mode http
  timeout connect 5s
  timeout client 30s
  timeout server 30s
frontend clients
  bind 127.0.0.1:{port} ssl crt {both} alpn h2,http/1.1
  default_backend members
backend members
  option httpchk
  http-check send meth GET uri /health hdr host localhost
  http-check expect status 200
  server m1 127.0.0.1:{member} {check} inter 20s fall 1 rise 1
"""
COMMANDS: dict[str, tuple[str, Callable[[str], list[str]]]] = {
    "caddy": (CADDY, lambda file: ["run", "--adapter", "caddyfile", "--config", file]),
    "nginx": (NGINX, lambda file: ["-c", file]),
    "haproxy": (HAPROXY, lambda file: ["-f", file]),
}


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("authority"), "proxies")


@pytest.fixture(scope="module", params=["https", "http"])
def member(request: pytest.FixtureRequest, authority: Authority) -> Iterator[tuple[Node, str]]:
    scheme = str(request.param)
    with single_node(ready=False) as node:
        if scheme == "https":
            cert, key, _ = authority.files("member", Subject("m", ("localhost", "127.0.0.1")), Purpose.SERVER)
            serve_tls(node, f"--cert-file={cert}", f"--key-file={key}")
        node.start()
        with httpx.Client(verify=authority.dialler(), base_url=f"{scheme}://{node.endpoint}") as client:
            wait_until(lambda: is_healthy(client), "the member serves")
        yield node, scheme


def is_healthy(client: httpx.Client) -> bool:
    try:
        return client.get("/health").status_code == 200
    except httpx.TransportError:
        return False


@contextmanager
def proxied(name: str, directory: Path, authority: Authority, node: Node, scheme: str) -> Iterator[int]:
    """Run the proxy in front of the member. Yields its port."""
    program = reverse_proxy(name)
    cert, key, _ = authority.files(name, Subject(name, ("localhost", "127.0.0.1")), Purpose.SERVER)
    both = directory / "both.pem"
    both.write_bytes(Path(cert).read_bytes() + Path(key).read_bytes())
    secure = scheme == "https"
    port = free_port()
    text, arguments = COMMANDS[name]
    file = directory / "settings"
    file.write_text(
        text.format(
            directory=directory,
            port=port,
            member=node.client_port,
            cert=cert,
            key=key,
            both=both,
            http=scheme,
            grpc="grpcs" if secure else "grpc",
            h2c="https://" if secure else "h2c://",
            trust=f"tls_trusted_ca_certs {authority.ca_file}" if secure else "",
            check="ssl verify none alpn h2 check check-alpn h2" if secure else "proto h2 check check-proto h2",
        )
    )
    command, environment = [program, *arguments(str(file))], {**os.environ, "HOME": str(directory)}
    with (directory / "log").open("w") as log, running(command, stdout=log, stderr=log, env=environment):
        if name == "haproxy":  # it passes requests on before its first check
            wait_until(lambda: "m1 succeeded" in (directory / "log").read_text(), "haproxy's health check succeeds")
        yield port


@pytest.mark.parametrize("name", COMMANDS)
def test_reverse_proxies_pass_all_traffic(
    name: str, tmp_path: Path, authority: Authority, member: tuple[Node, str]
) -> None:
    node, scheme = member
    with (
        proxied(name, tmp_path, authority, node, scheme) as port,
        httpx.Client(
            verify=authority.dialler(), http2=True, base_url=f"https://localhost:{port}", timeout=20
        ) as client,
        calling(f"localhost:{port}", credentials=authority.credentials()) as call,
    ):
        wait_until(lambda: is_healthy(client), f"{name} finds the member healthy")
        key = f"{name}/{scheme}".encode()
        watch = call.stream("Watch/Watch", [rpc_pb2.WatchRequest(create_request={"key": key, "start_revision": 1})])
        call.unary("KV/Put", rpc_pb2.PutRequest(key=key, value=b"v"))
        seen = [event.kv.value for response in (next(watch), next(watch)) for event in response.events]
        assert seen == [b"v"]
        watch.cancel()
        answer = client.post("/v3/kv/range", json={"key": "bm9uZQ=="})
        assert answer.status_code == 200
        assert "kvs" not in answer.json()
        with pytest.raises(grpc.RpcError, match="key is not provided"):
            call.unary("KV/Put", rpc_pb2.PutRequest())
