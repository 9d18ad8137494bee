"""Clusters for tests with TLS for clients and peers, and clients with the matching certificates."""

import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import grpc

from harness.callers.rpc import calling
from harness.nodes import servers
from harness.nodes.calls import get, put
from harness.nodes.cluster import product_cluster
from harness.nodes.servers import Cluster, Node
from harness.tls.authority import Authority
from quorate.node.tls.certificates import Purpose, Subject

LOCAL: Final = ("localhost", "127.0.0.1")


@dataclass
class Secured:
    """A cluster whose clients and members authenticate with certificates of one CA."""

    cluster: Cluster
    authority: Authority
    cert: str  # of the user `root`
    key: str

    @property
    def context(self) -> ssl.SSLContext:
        return self.authority.dialler(self.cert, self.key)

    @property
    def credentials(self) -> grpc.ChannelCredentials:
        return self.authority.credentials(self.cert, self.key)

    @property
    def file_flags(self) -> list[str]:
        """The certificates, as etcdctl and curl take them."""
        return ["--cacert", str(self.authority.ca_file), "--cert", self.cert, "--key", self.key]

    @property
    def etcdctl_flags(self) -> list[str]:
        endpoints = ",".join(f"https://{node.endpoint}" for node in self.cluster.nodes)
        return ["--endpoints", endpoints, *self.file_flags]

    def put(self, node: Node, key: bytes, value: bytes) -> int:
        """Put one key and return the revision."""
        with calling(node.endpoint, credentials=self.credentials) as caller:
            return put(caller, key, value)

    def get(self, node: Node, key: bytes) -> bytes | None:
        with calling(node.endpoint, credentials=self.credentials) as caller:
            return get(caller, key)


def issue(authority: Authority, node: Node) -> None:
    """Write new certificates for a node to the paths that its flags name."""
    authority.files(f"{node.name}-server", Subject(node.name, LOCAL), Purpose.SERVER)
    authority.files(f"{node.name}-peer", Subject(node.name, LOCAL), Purpose.PEER)


def peer_flags(authority: Authority, node: Node) -> tuple[str, ...]:
    """TLS between members; both sides present certificates."""
    stem = authority.directory / f"{node.name}-peer"
    return (
        *("--peer-cert-file", f"{stem}.pem", "--peer-key-file", f"{stem}-key.pem"),
        *("--peer-client-cert-auth", "--peer-trusted-ca-file", str(authority.ca_file)),
    )


def client_flags(authority: Authority, node: Node) -> tuple[str, ...]:
    """TLS for clients; both sides present certificates."""
    stem = authority.directory / f"{node.name}-server"
    return (
        *("--cert-file", f"{stem}.pem", "--key-file", f"{stem}-key.pem"),
        *("--client-cert-auth", "--trusted-ca-file", str(authority.ca_file)),
    )


def serve_tls(node: Node, *flags: str) -> None:
    """Turn the client URLs of a node into https from its next start. `flags` name the certificates."""
    plain, encrypted = f"http://{node.endpoint}", f"https://{node.endpoint}"
    node.flags = (*(word.replace(plain, encrypted) for word in node.flags), *flags)


def encrypt(authority: Authority, node: Node) -> None:
    """Let a node that is not started yet require certificates on its client port and its peer port."""
    issue(authority, node)
    encrypted = tuple(word.replace("http://", "https://") for word in node.flags)
    node.flags = (*encrypted, *peer_flags(authority, node), *client_flags(authority, node))


@contextmanager
def secured_cluster(directory: Path, size: int, *flags: str) -> Iterator[Secured]:
    """A running cluster that requires certificates on the client port and the peer port."""
    authority = Authority(directory, "cluster")
    cert, key, _ = authority.files("root", Subject("root"), Purpose.CLIENT)
    with product_cluster(servers.quorate(), size, ready=False) as cluster:
        secured = Secured(cluster, authority, cert, key)
        for node in cluster.nodes:
            encrypt(authority, node)
            node.flags += flags
            node.context = secured.context
        cluster.start()
        yield secured
