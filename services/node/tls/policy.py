"""TLS settings of the client and the peer side, and the checks of the other side's certificate.

OpenSSL cannot check allowed names, etcd's address rule for members, or serial numbers of a CRL as Go compares them.
These checks run right after the handshake, before a byte of the connection is used. `contexts` has the handshake.

`certificates` is imported where it is needed: its library takes 4 MiB, and most nodes neither create a certificate nor
have a list of revoked ones.
"""

from __future__ import annotations

import ipaddress
import socket
import ssl
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from quorate.node.settings.config import Config

_DER: Final = 2  # as `_ssl.ENCODING_DER`


class PeerRefused(Exception):
    """The handshake succeeded, but the other side is not allowed to connect; the text gives the reason."""


@dataclass(frozen=True, slots=True)
class TlsSettings:
    """The TLS settings of one side: for clients, or for members."""

    cert_file: str
    key_file: str
    client_cert_file: str  # sent when connecting to members; empty: the server's own
    client_key_file: str
    trusted_ca_file: str
    crl_file: str
    client_cert_auth: bool
    allowed_cns: tuple[str, ...]
    allowed_hostnames: tuple[str, ...]
    self_made: bool  # auto-TLS: encrypts without authentication, so connecting members do not verify
    verify_address: bool  # the address of a connecting member must be in its certificate
    cipher_suites: tuple[str, ...]
    min_version: str
    max_version: str
    domain: str = ""  # the name that servers must have a certificate for, in place of the host of their URL

    @property
    def enabled(self) -> bool:
        return bool(self.cert_file and self.key_file)

    @property
    def demands_certificate(self) -> bool:
        """Whether the other side must have a certificate. A trusted CA alone also requires one, as in etcd."""
        return self.client_cert_auth or bool(self.trusted_ca_file)

    @property
    def paths(self) -> list[str]:
        """The files whose change requires a new context."""
        named = (self.cert_file, self.key_file, self.trusted_ca_file)
        return [path for path in named if path]


def client_side(config: Config) -> TlsSettings:
    """TLS settings of the client port."""
    cert_file, key_file = config.cert_file, config.key_file
    if config.auto_tls and not cert_file:
        cert_file, key_file = auto_certificate(config, "client", config.listen_client_urls)
    return TlsSettings(
        cert_file=cert_file,
        key_file=key_file,
        client_cert_file=config.client_cert_file,
        client_key_file=config.client_key_file,
        trusted_ca_file=config.trusted_ca_file,
        crl_file=config.client_crl_file,
        client_cert_auth=config.client_cert_auth,
        allowed_cns=(),
        self_made=config.auto_tls and not config.cert_file,
        allowed_hostnames=tuple(config.client_cert_allowed_hostname),
        verify_address=False,
        cipher_suites=tuple(config.cipher_suites),
        min_version=config.tls_min_version,
        max_version=config.tls_max_version,
    )


def peer_side(config: Config) -> TlsSettings:
    """TLS settings of the peer port and of connections to members."""
    cert_file, key_file = config.peer_cert_file, config.peer_key_file
    if config.peer_auto_tls and not cert_file:
        cert_file, key_file = auto_certificate(config, "peer", config.listen_peer_urls)
    return TlsSettings(
        domain="" if config.peer_trusted_ca_file else config.discovery_srv,  # a DNS record alone proves nothing
        cert_file=cert_file,
        key_file=key_file,
        client_cert_file=config.peer_client_cert_file,
        client_key_file=config.peer_client_key_file,
        trusted_ca_file=config.peer_trusted_ca_file,
        crl_file=config.peer_crl_file,
        client_cert_auth=config.peer_client_cert_auth,
        allowed_cns=tuple(config.peer_cert_allowed_cn),
        allowed_hostnames=tuple(config.peer_cert_allowed_hostname),
        self_made=config.peer_auto_tls and not config.peer_cert_file,
        verify_address=not config.peer_skip_client_san_verification,
        cipher_suites=tuple(config.cipher_suites),
        min_version=config.tls_min_version,
        max_version=config.tls_max_version,
    )


def auto_certificate(config: Config, side: str, urls: list[str]) -> tuple[str, str]:
    """Paths of the certificate and key of auto-TLS; creates them if there are no usable ones."""
    directory = Path(config.data_dir) / "fixtures" / side
    certificate_path, key_path = directory / "cert.pem", directory / "key.pem"
    from quorate.node.tls import certificates

    if not certificates.is_usable(certificate_path, key_path):
        hosts = sorted({url.split("://", 1)[1].rpartition(":")[0].strip("[]") for url in urls if "://" in url})
        made = certificates.self_signed(hosts, config.self_signed_cert_validity)
        certificates.write(made, certificate_path, key_path)
    return str(certificate_path), str(key_path)


def check_peer(files: TlsSettings, connection: Any, address: str | None) -> str:
    """Check the certificate of the other side right after the handshake. Returns its common name, "" without a
    certificate.

    `connection` is the ssl object of the transport. `address` is the remote address, or None on an outgoing connection,
    where the name was already compared with the URL. Raises PeerRefused with the reason.
    """
    shown = connection.getpeercert()
    if not shown:
        return ""
    if connection.session_reused and ssl.cert_time_to_seconds(shown["notAfter"]) < time.time():
        raise PeerRefused("tls: failed to verify certificate: x509: certificate has expired since its first connection")
    if files.crl_file:
        _check_revoked(files.crl_file, connection)
    common_name = common_name_of(shown)
    if files.allowed_cns and common_name not in files.allowed_cns:
        raise PeerRefused("client certificate authentication failed")
    names = [value for kind, value in shown.get("subjectAltName", ()) if kind in ("DNS", "IP Address")]
    if files.allowed_hostnames and not any(_names_host(names, host) for host in files.allowed_hostnames):
        raise PeerRefused("client certificate authentication failed")
    by_address = files.verify_address and not files.allowed_cns and not files.allowed_hostnames
    if address is not None and by_address and names:
        _check_address(names, address)
    return common_name


def _check_revoked(path: str, connection: Any) -> None:
    """Check that no certificate of the other side is revoked. As in etcd, the CRL file is read for each connection; if
    that fails, the connection is refused.
    """
    from quorate.node.tls import certificates

    try:
        revoked = certificates.revoked_serials(Path(path))
        serials = [certificates.serial_of(one) for one in shown_chain(connection)]
    except (OSError, ValueError) as error:
        raise PeerRefused(f"cannot read the list of revoked certificates {path}: {error}") from error
    for serial in serials:
        if serial in revoked:
            raise PeerRefused(f"transport: certificate serial {serial:x} revoked")


def shown_chain(connection: Any) -> list[bytes]:
    """The certificates that the other side sent, in DER, its own first."""
    if hasattr(connection, "get_unverified_chain"):  # Python 3.13
        return list(connection.get_unverified_chain())
    return [one.public_bytes(_DER) for one in connection._sslobj.get_unverified_chain()]


def common_name_of(shown: dict[str, Any]) -> str:
    """The common name of a certificate as `getpeercert` shows it."""
    for attributes in shown.get("subject", ()):
        for kind, value in attributes:
            if kind == "commonName":
                return str(value)
    return ""


def _check_address(names: list[str], address: str) -> None:
    """Check etcd's rule for members: the certificate holds the remote address, or a name that resolves to the address,
    or a name that the address resolves to.
    """
    if any(_same_address(name, address) for name in names):
        return
    hosts = [name.rstrip(".").lower() for name in names if not _is_address(name)]
    for host in hosts:
        if host.startswith("*."):
            continue
        try:
            found = {entry[4][0] for entry in socket.getaddrinfo(host, None)}
        except OSError:
            continue
        if any(_same_address(str(candidate), address) for candidate in found):
            return
    try:
        reverse = socket.gethostbyaddr(address)
    except OSError:
        reverse = ("", [], [])
    if any(name and _ends_as(hosts, name) for name in (reverse[0], *reverse[1])):
        return
    raise PeerRefused(f'tls: "{address}" does not match any of DNSNames {hosts}')


def _ends_as(hosts: list[str], name: str) -> bool:
    """Whether a name that the address resolves to matches one of `hosts`. A wildcard matches any number of labels here,
    as etcd compares only the ends of the names.
    """
    found = name.rstrip(".").lower()
    return any(found.endswith(host[1:]) if host.startswith("*.") else found == host for host in hosts)


def _names_host(names: list[str], host: str) -> bool:
    """Whether a name of the certificate matches `host`, with one leading wildcard label at most (RFC 6125 6.4.3)."""
    wanted = host.rstrip(".").lower()
    for name in names:
        pattern = name.rstrip(".").lower()
        if pattern == wanted or (pattern.startswith("*.") and wanted.partition(".")[2] == pattern[2:]):
            return True
    return False


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def _same_address(left: str, right: str) -> bool:
    return _is_address(left) and _is_address(right) and ipaddress.ip_address(left) == ipaddress.ip_address(right)
