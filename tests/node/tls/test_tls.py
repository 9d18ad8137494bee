"""TLS with real handshakes in memory: which certificates are accepted, and new files without a restart."""

import logging
import re
import ssl
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PrivateFormat
from prometheus_client.parser import text_string_to_metric_families

from harness.tls.authority import DAY, Authority
from harness.tls.handshakes import shake
from quorate.api.port.tls import ALPN
from quorate.node.metrics import render
from quorate.node.settings.config import Config
from quorate.node.tls import certificates, checks, contexts, policy
from quorate.node.tls.certificates import Purpose, Subject
from quorate.node.tls.expiry import Expiry
from tests.node.tls.sides import mutual_files, peer_files, server_files


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path, "good")


def test_a_verified_client_has_the_name_of_its_certificate(authority: Authority) -> None:
    files = mutual_files(authority)
    cert, key, _ = authority.files("alice", Subject("alice"), Purpose.CLIENT)
    served, _ = shake(contexts.server_context(files), authority.dialler(cert, key))
    assert policy.check_peer(files, served, "127.0.0.1") == "alice"


def test_a_client_without_a_required_certificate_is_rejected(authority: Authority) -> None:
    with pytest.raises(ssl.SSLError, match=r"PEER_DID_NOT_RETURN_A_CERTIFICATE|peer did not return"):
        shake(contexts.server_context(mutual_files(authority)), authority.dialler())


def test_a_trusted_ca_alone_demands_a_certificate(authority: Authority) -> None:
    assert server_files(authority, trusted_ca_file=str(authority.ca_file)).demands_certificate


def test_certificates_of_another_ca_or_another_time_are_refused(authority: Authority, tmp_path: Path) -> None:
    context = contexts.server_context(mutual_files(authority))
    stranger = Authority(tmp_path, "other")
    long_ago = datetime.now(UTC) - 30 * DAY
    cases = {
        "unknown": stranger.files("mallory", Subject("alice"), Purpose.CLIENT),
        "expired": authority.files("late", Subject("alice"), Purpose.CLIENT, DAY, long_ago),
        "not yet valid": authority.files("early", Subject("alice"), Purpose.CLIENT, DAY, datetime.now(UTC) + DAY),
    }
    for cert, key, _ in cases.values():
        with pytest.raises(ssl.SSLError):
            shake(context, authority.dialler(cert, key))


def test_a_client_does_not_accept_a_server_for_another_host(authority: Authority) -> None:
    context = contexts.server_context(server_files(authority))
    with pytest.raises(ssl.SSLCertVerificationError, match=r"mismatch|not valid for"):
        shake(context, authority.dialler(), "elsewhere.example")


def test_new_certificate_files_serve_the_next_handshake(authority: Authority) -> None:
    files = server_files(authority)
    context = contexts.server_context(files)
    _, dialled = shake(context, authority.dialler())
    before = dialled.getpeercert(True)
    authority.files("server", Subject("server", ("localhost",)), Purpose.SERVER)
    _, dialled = shake(context, authority.dialler())
    assert before != dialled.getpeercert(True)


def test_a_half_written_rotation_keeps_the_last_good_certificate(authority, caplog):
    caplog.set_level(logging.INFO, "quorate")
    files = server_files(authority)
    context = contexts.server_context(files)
    _, dialled = shake(context, authority.dialler())
    before = dialled.getpeercert(True)
    whole = Path(files.cert_file).read_text()
    Path(files.cert_file).write_text("-----BEGIN")
    for _ in range(3):
        _, dialled = shake(context, authority.dialler())
        assert before == dialled.getpeercert(True)
    assert [record.msg for record in caplog.records] == ["keeping the last good certificates"]
    Path(files.cert_file).unlink()
    shake(context, authority.dialler())
    Path(files.cert_file).write_text(whole)
    shake(context, authority.dialler())
    assert caplog.records[-1].msg == "loaded new certificates"


def test_a_revoked_serial_is_refused(authority: Authority, tmp_path: Path) -> None:
    cert, key, issued = authority.files("gone", Subject("gone"), Purpose.CLIENT)
    files = mutual_files(authority, client_crl_file=authority.revoke(tmp_path / "crl.pem", issued))
    served, _ = shake(contexts.server_context(files), authority.dialler(cert, key))
    with pytest.raises(policy.PeerRefused, match="revoked"):
        policy.check_peer(files, served, "127.0.0.1")


def test_grpc_and_http_share_a_port_by_alpn(authority: Authority) -> None:
    context = contexts.server_context(server_files(authority), ALPN)
    for offered, chosen in ((["h2"], "h2"), (["http/1.1", "h2"], "h2"), (["http/1.1"], "http/1.1")):
        client = authority.dialler()
        client.set_alpn_protocols(offered)
        served, _ = shake(context, client)
        assert chosen == served.selected_alpn_protocol()


def test_an_unreadable_revocation_list_rejects_all_clients(authority: Authority) -> None:
    cert, key, _ = authority.files("alice", Subject("alice"), Purpose.CLIENT)
    files = mutual_files(authority, client_crl_file=str(authority.directory / "missing.pem"))
    served, _ = shake(contexts.server_context(files), authority.dialler(cert, key))
    with pytest.raises(policy.PeerRefused, match="cannot read"):
        policy.check_peer(files, served, "127.0.0.1")


@pytest.mark.parametrize(
    ("settings", "hosts", "common_name", "let_in"),
    [
        ({"peer_cert_allowed_cn": ["m2"]}, (), "m2", True),
        ({"peer_cert_allowed_cn": ["m2"]}, (), "m3", False),
        ({"peer_cert_allowed_hostname": ["m2.example"]}, ("m2.example",), "x", True),
        ({"peer_cert_allowed_hostname": ["m2.example"]}, ("*.example",), "x", True),
        ({"peer_cert_allowed_hostname": ["m2.example"]}, ("m3.example",), "x", False),
        ({}, ("127.0.0.1",), "x", True),
        ({}, ("10.9.8.7",), "x", False),
        ({"peer_skip_client_san_verification": True}, ("10.9.8.7",), "x", True),
    ],
)
def test_members_are_accepted_by_name_or_address(authority, settings, hosts, common_name, let_in):
    files = peer_files(authority, **settings)
    cert, key, _ = authority.files("dialling", Subject(common_name, hosts), Purpose.PEER)
    served, _ = shake(contexts.server_context(files), authority.dialler(cert, key))
    if let_in:
        assert common_name == policy.check_peer(files, served, "127.0.0.1")
    else:
        with pytest.raises(policy.PeerRefused):
            policy.check_peer(files, served, "127.0.0.1")


def test_auto_tls_creates_a_certificate_once_and_members_can_use_it(tmp_path: Path) -> None:
    config = Config(name="m", data_dir=str(tmp_path), peer_auto_tls=True)
    files = policy.peer_side(config)
    assert files.enabled
    assert files == policy.peer_side(config)
    assert Path(files.key_file).stat().st_mode & 0o077 == 0
    shake(contexts.server_context(files), contexts.DialContexts(files).context())


@pytest.mark.parametrize("rest", [b"", b"-----BEGIN CERTIFICATE-----\nMIIB"])
def test_incomplete_files_of_auto_tls_are_replaced(tmp_path: Path, rest: bytes) -> None:
    config = Config(name="m", data_dir=str(tmp_path), peer_auto_tls=True)
    Path(policy.peer_side(config).cert_file).write_bytes(rest)
    files = policy.peer_side(config)
    shake(contexts.server_context(files), contexts.DialContexts(files).context())


def test_the_certificate_of_auto_tls_has_a_curve_that_browsers_accept(tmp_path: Path) -> None:
    files = policy.peer_side(Config(name="m", data_dir=str(tmp_path), peer_auto_tls=True))
    key = certificates.load(Path(files.cert_file).read_bytes()).public_key()
    assert isinstance(key, ec.EllipticCurvePublicKey)
    assert key.curve.name == "secp256r1"


def test_an_expired_certificate_of_auto_tls_is_replaced(tmp_path: Path) -> None:
    config = Config(name="m", data_dir=str(tmp_path), peer_auto_tls=True)
    files = policy.peer_side(config)
    paths = Path(files.cert_file), Path(files.key_file)
    certificates.write(certificates.self_signed(["localhost"], 0), *paths)
    assert not certificates.is_usable(*paths)
    policy.peer_side(config)
    assert certificates.is_usable(*paths)


def test_a_member_dials_with_its_client_certificate_and_verifies_the_other(authority, tmp_path):
    files = peer_files(authority)
    served, _ = shake(contexts.server_context(files), contexts.DialContexts(files).context())
    assert served.getpeercert()
    stranger = Authority(tmp_path, "other")
    with pytest.raises(ssl.SSLCertVerificationError):
        shake(contexts.server_context(peer_files(stranger)), contexts.DialContexts(files).context())


def test_versions_and_suites_limit_the_handshake(authority: Authority) -> None:
    files = server_files(authority, tls_min_version="TLS1.3")
    client = authority.dialler()
    client.maximum_version = ssl.TLSVersion.TLSv1_2
    with pytest.raises(ssl.SSLError):
        shake(contexts.server_context(files), client)
    files = server_files(authority, cipher_suites=["TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"], tls_max_version="TLS1.2")
    served, _ = shake(contexts.server_context(files), authority.dialler())
    assert served.cipher()[0] == "ECDHE-ECDSA-AES256-GCM-SHA384"


def test_impossible_settings_are_named_before_a_port_opens(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match='unexpected TLS cipher suite "NOPE"'):
        checks.check_settings(Config(cipher_suites=["NOPE"], data_dir=str(tmp_path)))
    both = Config(peer_cert_allowed_cn=["a"], peer_cert_allowed_hostname=["b"], data_dir=str(tmp_path))
    with pytest.raises(ValueError, match="mutually exclusive"):
        checks.check_settings(both)


def test_unusable_files_are_named(authority: Authority, tmp_path: Path) -> None:
    cert, key, _ = authority.files("server", Subject("server", ("localhost",)), Purpose.SERVER)
    _, other_key, _ = authority.files("other", Subject("other"), Purpose.SERVER)
    nonsense = tmp_path / "nonsense.pem"
    nonsense.write_text("no certificate")
    missing = str(tmp_path / "missing.pem")
    unlocked = serialization.load_pem_private_key(Path(key).read_bytes(), None)
    locked = str(tmp_path / "locked.pem")
    encryption = serialization.BestAvailableEncryption(b"secret")
    Path(locked).write_bytes(unlocked.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, encryption))
    cases: list[tuple[dict[str, Any], str]] = [
        ({"cert_file": cert}, f"KeyFile and CertFile must both be present[key: , cert: {cert}]"),
        ({"cert_file": missing, "key_file": key}, f"open {missing}: no such file or directory"),
        ({"cert_file": cert, "key_file": key, "client_crl_file": missing}, f"open {missing}: no such file"),
        (
            {"cert_file": cert, "key_file": key, "client_crl_file": cert},
            f"{cert} (--client-crl-file) is not a list of revoked certificates in PEM or DER",
        ),
        (
            {"cert_file": cert, "key_file": other_key},
            f"{other_key} (--key-file) is not the key of {cert} (--cert-file)",
        ),
        (
            {"cert_file": cert, "key_file": key, "trusted_ca_file": str(nonsense)},
            f"{nonsense} (--trusted-ca-file) holds no certificate of an authority in PEM",
        ),
        ({"cert_file": key, "key_file": key}, f"{key} (--cert-file) holds no certificate in PEM"),
        (
            {"peer_cert_file": cert, "peer_key_file": str(nonsense)},
            f"{nonsense} (--peer-key-file) holds no private key in PEM",
        ),
        (
            {"peer_cert_file": cert, "peer_key_file": locked},
            f"{locked} (--peer-key-file) is locked with a passphrase; take that off it",
        ),
        (
            {"cert_file": cert, "key_file": key, "client_cert_file": cert, "client_key_file": other_key},
            f"{other_key} (--client-key-file) is not the key of {cert} (--client-cert-file)",
        ),
        (
            {"listen_peer_urls": ["https://127.0.0.1:1"]},
            "cannot listen on TLS for 127.0.0.1:1: KeyFile and CertFile are not presented",
        ),
    ]
    for settings, sentence in cases:
        with pytest.raises(ValueError, match=re.escape(sentence)):
            checks.check_settings(Config(**{"data_dir": str(tmp_path / "m"), **settings}))


@pytest.mark.parametrize("form", ["utf-8-sig", "utf-16", "CRLF", "indented", "one line", "escaped"])
def test_certificates_may_be_saved_by_any_program(authority: Authority, tmp_path: Path, form: str) -> None:
    cert, key, _ = authority.files("own", Subject("own", ("localhost",)), Purpose.PEER)
    saved = {}
    for name, path in (("cert_file", cert), ("key_file", key), ("trusted_ca_file", authority.ca_file)):
        text = Path(path).read_text()
        content = {
            "CRLF": text.replace("\n", "\r\n"),
            "indented": "    " + text.replace("\n", "\n    "),
            "one line": " ".join(text.split("\n")),
            "escaped": text.replace("\n", "\\n"),
        }.get(form, text)
        saved[name] = str(tmp_path / f"saved-{name}")
        Path(saved[name]).write_bytes(content.encode(form if form.startswith("utf") else "utf-8"))
    config = Config(data_dir=str(tmp_path / "m"), **saved)
    checks.check_settings(config)
    served, _ = shake(contexts.server_context(policy.client_side(config)), authority.dialler(cert, key))
    assert served.getpeercert()


def test_a_key_of_another_certificate_is_named(authority: Authority) -> None:
    cert, _, _ = authority.files("one", Subject("one"), Purpose.CLIENT)
    _, key, _ = authority.files("two", Subject("two"), Purpose.CLIENT)
    with pytest.raises(ValueError, match="does not belong"):
        certificates.read(Path(cert), Path(key))


@pytest.mark.parametrize(("algorithm", "bits"), [("ecdsa", 384), ("rsa", 2048)])
def test_rsa_and_ecdsa_keys_work(tmp_path: Path, algorithm: str, bits: int) -> None:
    issued = certificates.issue(Subject("x", ("a.example", "::1"), (), algorithm, bits), Purpose.SERVER, DAY)
    certificates.write(issued, tmp_path / "c.pem", tmp_path / "k.pem")
    again = certificates.read(tmp_path / "c.pem", tmp_path / "k.pem")
    assert ["a.example", "::1"] == certificates.hosts_of(again.certificate)


DOMAIN = "a.test"


def dialling(authority: Authority, trusted_ca_file: str = "") -> ssl.SSLContext:
    """The TLS context of a member that finds the others in DNS."""
    place = str(authority.directory / "m")
    config = Config(name="m", data_dir=place, discovery_srv=DOMAIN, peer_trusted_ca_file=trusted_ca_file)
    return contexts.DialContexts(policy.peer_side(config)).context()


def serving(authority: Authority, name: str) -> ssl.SSLContext:
    cert, key, _ = authority.files("one", Subject("one", (name,)), Purpose.SERVER)
    files = server_files(authority, cert_file=cert, key_file=key)
    return contexts.server_context(files)


def test_members_from_dns_need_a_certificate_for_the_domain(authority, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.ca_file))
    shake(serving(authority, DOMAIN), dialling(authority), "localhost")
    with pytest.raises(ssl.SSLCertVerificationError, match=f"not valid for '{DOMAIN}'"):
        shake(serving(authority, "localhost"), dialling(authority), "localhost")


def test_members_from_dns_with_their_own_ca_need_one_for_their_host(authority: Authority) -> None:
    shake(serving(authority, "localhost"), dialling(authority, str(authority.ca_file)), "localhost")
    with pytest.raises(ssl.SSLCertVerificationError, match="not valid for 'localhost'"):
        shake(serving(authority, DOMAIN), dialling(authority, str(authority.ca_file)), "localhost")


@pytest.mark.parametrize("side", ["listener", "dialler"])
def test_a_failed_load_is_repeated_and_the_metric_describes_what_is_served(authority, side, monkeypatch) -> None:
    files = mutual_files(authority)
    current = contexts.server_context(files).current if side == "listener" else contexts.DialContexts(files)
    old_context = current.context()

    def days_left() -> dict[str, float]:
        family, _ = text_string_to_metric_families(render(Expiry("client", files).collect()))
        return {sample.labels["file"]: round(sample.value) for sample in family.samples}

    def refuse(*_arguments) -> None:
        raise PermissionError(13, "Permission denied")

    before = days_left()
    Path(files.cert_file).write_bytes(Path(files.cert_file).read_bytes() + short_lived())
    monkeypatch.setattr(contexts, "RETRY_S", 0.0)
    with monkeypatch.context() as unreadable:
        unreadable.setattr(contexts, "load_pair", refuse)
        assert current.context() is old_context
        assert before == days_left()
    assert {**before, files.cert_file: 0} == days_left()
    assert current.context() is not old_context


def short_lived() -> bytes:
    """A further certificate of a chain, which ends today."""
    key, name = ec.generate_private_key(ec.SECP256R1()), x509.Name.from_rfc4514_string("CN=short")
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - DAY, now + DAY / 4)
    return builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM)
