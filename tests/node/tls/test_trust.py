"""Unusual certificates are accepted or rejected as in Go, by listeners and by dialling members."""

import itertools
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from harness.tls.handshakes import shake
from quorate.node.settings.config import Config
from quorate.node.tls import contexts, policy
from quorate.node.tls.certificates import Issued

HOSTS = x509.SubjectAlternativeName([x509.DNSName("localhost")])
BOTH = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH])
ANY = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE])
OTHER = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CODE_SIGNING])
CA = x509.BasicConstraints(ca=True, path_length=None)
LAST_CA = x509.BasicConstraints(ca=True, path_length=0)
NO_CA = x509.BasicConstraints(ca=False, path_length=None)
VERSIONS = [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3]
serials = itertools.count(1000)


def key_usage(*names: str) -> x509.KeyUsage:
    every = ("digital_signature", "content_commitment", "key_encipherment", "data_encipherment", "key_agreement")
    every += ("key_cert_sign", "crl_sign", "encipher_only", "decipher_only")
    return x509.KeyUsage(**{name: name in names for name in every})


def issue(name: str, issuer: Issued | None, *extensions: x509.ExtensionType, days: int = 30) -> Issued:
    """A certificate with exactly these extensions and no key identifiers."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    start = datetime.now(UTC) - timedelta(days=10)
    builder = x509.CertificateBuilder(
        issuer.certificate.subject if issuer else subject,
        subject,
        key.public_key(),
        next(serials),
        start,
        start + timedelta(days=10 + days),
    )
    for extension in extensions:
        builder = builder.add_extension(extension, critical=isinstance(extension, x509.BasicConstraints))
    return Issued(builder.sign(issuer.key if issuer else key, hashes.SHA256()), key)


def pem(*issued: Issued) -> bytes:
    return b"".join(one.certificate.public_bytes(serialization.Encoding.PEM) for one in issued)


class Pair:
    """A listener and a dialling side that trust one file, and the certificates presented to them."""

    def __init__(self, directory: Path, *trusted: Issued) -> None:
        self._directory = directory
        self.ca = directory / "trusted.pem"
        self.crl = directory / "crl.pem"
        self.ca.write_bytes(pem(*trusted))

    def _files(self, name: str, *chain: Issued) -> tuple[str, str]:
        cert, key = self._directory / f"{name}.pem", self._directory / f"{name}.key"
        cert.write_bytes(pem(*chain))
        key.write_bytes(
            chain[0].key.private_bytes(
                serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
            )
        )
        return str(cert), str(key)

    def member(self, own: tuple[Issued, ...], **settings: object) -> policy.TlsSettings:
        cert, key = self._files("member", *own)
        given = {"peer_cert_file": cert, "peer_key_file": key, "peer_trusted_ca_file": str(self.ca)}
        return policy.peer_side(
            Config(name="m", data_dir=str(self._directory), peer_client_cert_auth=True, **given, **settings)
        )

    def revoking(self, lists: bytes) -> policy.TlsSettings:
        """The settings of a member that has these revocation lists."""
        self.crl.write_bytes(lists)
        return self.member((SERVER,), peer_crl_file=str(self.crl), peer_skip_client_san_verification=True)

    def anybody(self, *shown: Issued, version: ssl.TLSVersion | None = None) -> ssl.SSLContext:
        """A client that verifies nothing."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        context.load_cert_chain(*self._files("shown", *shown))
        if version is not None:
            context.maximum_version = version
        return context

    def anyserver(self, *shown: Issued) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*self._files("shown", *shown))
        return context


ROOT = issue("etcd", None, CA)
ISSUING = issue("issuing", ROOT, CA)
NEXT = issue("next", issue("last", ROOT, LAST_CA), CA)
SERVER = issue("server", ROOT, HOSTS, BOTH)
FOREIGN = issue("etcd", None, CA)

GOOD = {
    "an ordinary one": (ROOT, [SERVER]),
    "an issuing authority alone is trusted": (ISSUING, [issue("a", ISSUING, HOSTS, BOTH)]),
    "and its root is shown too": (ISSUING, [issue("a", ISSUING, HOSTS, BOTH), ISSUING, ROOT]),
    "the subject of its authority": (ROOT, [issue("etcd", ROOT, HOSTS, BOTH, NO_CA)]),
    "the same, with its authority shown": (ROOT, [issue("etcd", ROOT, HOSTS, BOTH, NO_CA), ROOT]),
    "the subject of an intermediate authority": (ROOT, [issue("issuing", ISSUING, HOSTS, BOTH), ISSUING]),
    "any usage": (ROOT, [issue("any", ROOT, HOSTS, ANY)]),
    "no signatures": (ROOT, [issue("k", ROOT, HOSTS, BOTH, key_usage("key_encipherment", "data_encipherment"))]),
    "no usages": (ROOT, [issue("plain", ROOT, HOSTS)]),
    "an authority for any usage": (ROOT, [issue("a", (_any := issue("i", ROOT, CA, ANY)), HOSTS, BOTH), _any]),
    "itself is trusted": (SERVER, [SERVER]),
}
BAD = {
    "an unknown authority": (FOREIGN, [SERVER]),
    "the subject of its authority, and signed by another of that name": (FOREIGN, [issue("etcd", ROOT, HOSTS, BOTH)]),
    "signed by itself with the name of an authority": (ROOT, [issue("etcd", None, HOSTS, BOTH)]),
    "another usage": (ROOT, [issue("code", ROOT, HOSTS, OTHER)]),
    "any usage below an authority for another": (
        ROOT,
        [issue("a", (_code := issue("i", ROOT, CA, OTHER)), HOSTS, ANY), _code],
    ),
    "any usage, expired": (ROOT, [issue("old", ROOT, HOSTS, ANY, days=-1)]),
    "any usage, signed by what is no authority": (ROOT, [issue("x", SERVER, HOSTS, ANY), SERVER]),
    "any usage, below too many authorities": (ROOT, [issue("deep", NEXT, HOSTS, ANY), NEXT]),
}


@pytest.mark.parametrize("version", VERSIONS, ids=lambda version: version.name)
@pytest.mark.parametrize("name", GOOD)
def test_a_listener_accepts_the_same_clients_as_go(tmp_path: Path, name: str, version: ssl.TLSVersion) -> None:
    trusted, shown = GOOD[name]
    pair = Pair(tmp_path, trusted)
    files = pair.member((SERVER,), peer_skip_client_san_verification=True)
    served, _ = shake(contexts.server_context(files), pair.anybody(*shown, version=version))
    assert policy.check_peer(files, served, "127.0.0.1") == policy.common_name_of(served.getpeercert())


@pytest.mark.parametrize("name", GOOD)
def test_a_dialling_member_accepts_the_same_servers_as_go(tmp_path: Path, name: str) -> None:
    trusted, shown = GOOD[name]
    pair = Pair(tmp_path, trusted)
    shake(pair.anyserver(*shown), contexts.DialContexts(pair.member((SERVER,))).context())


@pytest.mark.parametrize("name", BAD)
def test_certificates_that_go_rejects_are_rejected_on_both_sides(tmp_path: Path, name: str) -> None:
    trusted, shown = BAD[name]
    pair = Pair(tmp_path, trusted)
    files = pair.member((SERVER,))
    with pytest.raises(ssl.SSLCertVerificationError):
        shake(contexts.server_context(files), pair.anybody(*shown))
    with pytest.raises(ssl.SSLCertVerificationError):
        shake(pair.anyserver(*shown), contexts.DialContexts(files).context())


def test_an_odd_certificate_cannot_issue_valid_ones(tmp_path: Path) -> None:
    pair = Pair(tmp_path, ROOT)
    context = contexts.server_context(pair.member((SERVER,)))
    odd = issue("odd", ROOT, HOSTS, ANY)
    shake(context, pair.anybody(odd))
    with pytest.raises(ssl.SSLCertVerificationError):
        shake(context, pair.anybody(issue("below", odd, HOSTS, BOTH), odd))


def test_a_damaged_certificate_in_a_file_does_not_hide_the_others(tmp_path: Path) -> None:
    pair = Pair(tmp_path, ROOT)
    good = pair.ca.read_bytes()
    damaged = good.replace(b"MII", b"MXX", 1)
    for text in (damaged + good, b"\xef\xbb\xbf" + good, b"our authority\r\n" + good, good.decode().encode("utf-16")):
        pair.ca.write_bytes(text)
        shake(contexts.server_context(pair.member((SERVER,))), pair.anybody(SERVER))


@pytest.mark.parametrize("change", ["the authority", "the list of revoked certificates"])
def test_a_tls_session_ends_with_a_change_of(tmp_path: Path, change: str) -> None:
    pair = Pair(tmp_path, ROOT)
    files = pair.revoking(revocations(ROOT))
    context = contexts.server_context(files)
    client = pair.anybody(SERVER, version=ssl.TLSVersion.TLSv1_2)
    _, dialled = shake(context, client)

    if change == "the authority":
        pair.ca.write_bytes(pem(FOREIGN))
        with pytest.raises(ssl.SSLCertVerificationError):
            shake(context, client, session=dialled.session)
    else:
        pair.crl.write_bytes(revocations(ROOT, SERVER))
        served, _ = shake(context, client, session=dialled.session)
        assert not served.session_reused
        with pytest.raises(policy.PeerRefused, match="revoked"):
            policy.check_peer(files, served, "127.0.0.1")


def revocations(issuer: Issued, *revoked: Issued) -> bytes:
    now = datetime.now(UTC)
    builder = x509.CertificateRevocationListBuilder(issuer.certificate.subject, now, now + timedelta(days=1))
    for one in revoked:
        entry = x509.RevokedCertificateBuilder(one.certificate.serial_number, now).build()
        builder = builder.add_revoked_certificate(entry)
    return builder.sign(issuer.key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


@pytest.mark.parametrize("encoding", ["ascii", "utf-8-sig", "utf-16", "text around", "CRLF"])
@pytest.mark.parametrize("which", ["its own", "its authority's"])
def test_every_revocation_list_of_a_file_applies_to_the_whole_chain(tmp_path: Path, encoding: str, which: str) -> None:
    own = issue("a", ISSUING, HOSTS, BOTH)
    if which == "its own":
        text = (revocations(ROOT, FOREIGN) + revocations(ISSUING, own)).decode()
    else:
        text = (revocations(ISSUING, FOREIGN) + revocations(ROOT, ISSUING)).decode().removesuffix("\n")
    if encoding == "text around":
        text, encoding = f"Certificate Revocation List (CRL):\n  Version 2\n{text}\nthe end", "ascii"
    if encoding == "CRLF":
        text, encoding = text.replace("\n", "\r\n"), "ascii"
    pair = Pair(tmp_path, ROOT)
    files = pair.revoking(text.encode(encoding))
    served, _ = shake(contexts.server_context(files), pair.anybody(own, ISSUING))
    with pytest.raises(policy.PeerRefused, match="revoked"):
        policy.check_peer(files, served, "127.0.0.1")


def test_a_truncated_revocation_list_rejects_all_clients(tmp_path: Path) -> None:
    pair = Pair(tmp_path, ROOT)
    files = pair.revoking(revocations(ROOT) + revocations(ROOT, SERVER)[:-60])
    served, _ = shake(contexts.server_context(files), pair.anybody(SERVER))
    with pytest.raises(policy.PeerRefused, match="cannot read"):
        policy.check_peer(files, served, "127.0.0.1")


@pytest.mark.parametrize(
    ("pattern", "found", "let_in"),
    [
        ("*.prod.svc.cluster.local", "m0.etcd.prod.svc.cluster.local.", True),
        ("*.prod.svc.cluster.local", "m0.prod.svc.cluster.local", True),
        ("*.prod.svc.cluster.local", "prod.svc.cluster.local", False),
        ("*.prod.svc.cluster.local", "m0.badprod.svc.cluster.local", False),
        ("m0.prod.invalid", "M0.prod.invalid.", True),
        ("m0.prod.invalid", "m1.prod.invalid", False),
    ],
)
def test_a_wildcard_in_a_members_certificate_covers_several_labels(tmp_path, monkeypatch, pattern, found, let_in):
    monkeypatch.setattr(policy.socket, "gethostbyaddr", lambda _: (found, [], []))
    pair = Pair(tmp_path, ROOT)
    files = pair.member((SERVER,))
    own = issue("m", ROOT, x509.SubjectAlternativeName([x509.DNSName(pattern)]), BOTH)
    served, _ = shake(contexts.server_context(files), pair.anybody(own))
    if let_in:
        policy.check_peer(files, served, "10.9.8.7")
    else:
        with pytest.raises(policy.PeerRefused):
            policy.check_peer(files, served, "10.9.8.7")
