"""The TLS settings of a member's two sides, with certificates of an authority."""

from typing import Any

from harness.tls.authority import Authority
from quorate.node.settings.config import Config
from quorate.node.tls import policy
from quorate.node.tls.certificates import Purpose, Subject

LOCAL = ("localhost", "127.0.0.1")


def server_files(authority: Authority, **settings: Any) -> policy.TlsSettings:
    cert, key, _ = authority.files("server", Subject("server", LOCAL), Purpose.SERVER)
    given = {"cert_file": cert, "key_file": key} | settings
    return policy.client_side(Config(data_dir=str(authority.directory / "m"), **given))


def mutual_files(authority: Authority, **settings: Any) -> policy.TlsSettings:
    """Those of a server that demands certificates of its clients."""
    return server_files(authority, client_cert_auth=True, trusted_ca_file=str(authority.ca_file), **settings)


def peer_files(authority: Authority, name: str = "peer", **settings: Any) -> policy.TlsSettings:
    cert, key, _ = authority.files(name, Subject(name, LOCAL), Purpose.PEER)
    given = {"peer_cert_file": cert, "peer_key_file": key, "peer_trusted_ca_file": str(authority.ca_file)} | settings
    return policy.peer_side(Config(data_dir=str(authority.directory / "m"), peer_client_cert_auth=True, **given))
