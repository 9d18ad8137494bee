"""`quorateutl cert`, used as operators use it."""

import json
import shutil
import ssl
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from click.testing import Result
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.x509.oid import NameOID

from quorate.ctl.files import cfssl
from quorate.node.tls import certificates
from tests.ctl.offline import assert_refused, utl, utl_ok


def run(*arguments: str | Path) -> Result:
    return utl("cert", *arguments)


def succeeds(*arguments: str | Path) -> Result:
    return utl_ok("cert", *arguments)


def test_one_command_creates_all_certificates_of_a_cluster(tmp_path: Path) -> None:
    succeeds("cluster", tmp_path, "--member", "m1=10.0.0.1,m1.example", "--member", "m2=10.0.0.2", "--client", "alice")
    names = ["ca", "m1-server", "m1-peer", "m2-server", "m2-peer", "alice"]
    assert sorted(f"{n}{end}" for n in names for end in (".pem", "-key.pem")) == sorted(
        p.name for p in tmp_path.iterdir()
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    for name in names[1:]:
        context.load_cert_chain(tmp_path / f"{name}.pem", tmp_path / f"{name}-key.pem")
    server = certificates.read(tmp_path / "m1-server.pem", tmp_path / "m1-server-key.pem")
    assert {"10.0.0.1", "m1.example", "localhost", "127.0.0.1"} <= set(certificates.hosts_of(server.certificate))
    succeeds("check", "--ca", tmp_path / "ca.pem", *(tmp_path / f"{name}.pem" for name in names[1:]))
    succeeds("cluster", tmp_path, "--member", "m3=10.0.0.3")
    succeeds("check", "--ca", tmp_path / "ca.pem", tmp_path / "m3-peer.pem")


def test_a_directory_that_cannot_be_created_is_named(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    made = run("cluster", tmp_path / "file" / "certs", "--member", "m1=10.0.0.1")
    assert (made.exit_code, made.output) == (1, f"Error: {tmp_path}/file/certs: not a directory\n")


def test_files_written_for_cfssl_work_unchanged(tmp_path: Path) -> None:
    (tmp_path / "ca-csr.json").write_text(
        json.dumps({"CN": "My own CA", "key": {"algo": "rsa", "size": 2048}, "names": [{"C": "US", "O": "My Company"}]})
    )
    (tmp_path / "ca-config.json").write_text(
        json.dumps(
            {
                "signing": {
                    "default": {"expiry": "43800h"},
                    "profiles": {
                        "server": {"expiry": "100h", "usages": ["signing", "key encipherment", "server auth"]},
                        "peer": {"usages": ["signing", "key encipherment", "server auth", "client auth"]},
                    },
                }
            }
        )
    )
    (tmp_path / "server.json").write_text(
        json.dumps({"CN": "coreos1", "hosts": ["10.0.0.68", "ext.example.com"], "key": {"algo": "ecdsa", "size": 256}})
    )
    succeeds("ca", tmp_path, "--csr", tmp_path / "ca-csr.json")
    files = ["--csr", tmp_path / "server.json", "--config", tmp_path / "ca-config.json"]
    succeeds("issue", tmp_path, "coreos1", *files, "--config-profile", "server")
    shown = run("show", tmp_path / "coreos1.pem").output
    assert "subject: CN=coreos1" in shown
    assert "hosts: ext.example.com, 10.0.0.68" in shown
    assert "issuer: CN=My own CA,O=My Company,C=US" in shown
    certificate = x509.load_pem_x509_certificate((tmp_path / "coreos1.pem").read_bytes())
    assert (
        100 * 3600 <= (certificate.not_valid_after_utc - certificate.not_valid_before_utc).total_seconds() < 101 * 3600
    )
    usages = certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert ["serverAuth"] == [usage._name for usage in usages]


def test_certificates_that_expire_soon_or_have_another_ca_fail_the_check(tmp_path: Path) -> None:
    succeeds("cluster", tmp_path / "a", "--member", "m=h", "--days", "5")
    succeeds("cluster", tmp_path / "b", "--member", "m=h")
    assert_refused(run("check", tmp_path / "a" / "m-peer.pem"), "expires on")
    succeeds("check", "--days", "1", tmp_path / "a" / "m-peer.pem")
    stranger = run("check", "--ca", tmp_path / "b" / "ca.pem", "--days", "1", tmp_path / "a" / "m-peer.pem")
    assert_refused(stranger, "not signed by")


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        (["cluster", "d", "--member", "m1"], "is not NAME=HOST"),
        (["cluster", "d", "--member", "m1=h", "--key", "dsa:1024"], "is not supported: use ecdsa"),
        (["issue", "d", "x"], "--profile"),
        (["issue", "d", "x", "--profile", "server"], "a server certificate without a host is for nobody"),
        (["issue", "d", "x", "--profile", "peer", "--hosts", "http://10.0.0.1:2379"], "is no host name"),
        (["issue", "d", "x", "--profile", "peer", "--hosts", "10.0.0.1:2379"], "is no host name and no address"),
        (["issue", "d", "x", "--profile", "client", "--config-profile", "peer"], "--config-profile needs --config"),
        (["cluster", "d", "--member", "=h"], "is not NAME=HOST"),
        (["cluster", "d", "--member", "m=h/x"], "is no host name"),
        (["cluster", "d", "--member", "m=h", "--client", "../x"], "cannot be the name of a file"),
        (["issue", "d", "x", "--profile", "server", "--hosts", "h"], "ca.pem"),
    ],
)
def test_a_wrong_call_is_answered_with_one_sentence(tmp_path: Path, arguments: list[str], sentence: str) -> None:
    result = run(arguments[0], tmp_path / arguments[1], *arguments[2:])
    assert result.exit_code != 0
    assert sentence in result.output
    assert "Traceback" not in result.output


def test_a_ca_is_never_replaced(tmp_path: Path) -> None:
    succeeds("ca", tmp_path)
    assert_refused(run("ca", tmp_path), "exists")


def test_odd_certificates_are_shown_and_damaged_keys_rejected(tmp_path: Path) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "plain")])
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 5, now, now + timedelta(days=90))
    plain = builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.DER)
    (tmp_path / "plain.pem").write_text(ssl.DER_cert_to_PEM_cert(plain))
    shown = succeeds("show", tmp_path / "plain.pem")
    assert "ca: no" in shown.output
    point = key.public_key().public_bytes(serialization.Encoding.X962, serialization.PublicFormat.UncompressedPoint)
    (tmp_path / "bad.pem").write_text(ssl.DER_cert_to_PEM_cert(plain.replace(point, b"\4" + bytes(64))))
    refused = run("show", tmp_path / "bad.pem")
    assert refused.exit_code == 1
    assert refused.output.splitlines()[-1].startswith("Error: ")


def test_hosts_may_be_separated_by_blanks_too(tmp_path: Path) -> None:
    succeeds("cluster", tmp_path, "--member", "first node=127.0.0.1, 127.0.0.2 db.example.com,[::5],Bücher.example")
    named = certificates.hosts_of(certificates.load((tmp_path / "first node-server.pem").read_bytes()))
    wanted = {"127.0.0.1", "127.0.0.2", "db.example.com", "::5", "xn--bcher-kva.example", "localhost", "::1"}
    assert wanted == set(named)


def test_options_are_added_to_those_of_a_request_file(tmp_path: Path) -> None:
    (tmp_path / "m.json").write_text(json.dumps({"CN": "m", "hosts": ["10.0.0.1"], "names": [{"O": "Mine"}]}))
    signing = {"signing": {"default": {"expiry": "8760h"}}}
    (tmp_path / "config.json").write_text(json.dumps(signing))
    succeeds("ca", tmp_path)
    given = ["--hosts", "10.9.9.9", "--cn", "other", "--key", "ed25519", "--days", "3"]
    files = ["--csr", tmp_path / "m.json", "--config", tmp_path / "config.json"]
    succeeds("issue", tmp_path, "m", "--profile", "server", *files, *given)
    certificate = certificates.load((tmp_path / "m.pem").read_bytes())
    assert certificates.hosts_of(certificate) == ["10.9.9.9"]
    assert certificate.subject.rfc4514_string() == "CN=other,O=Mine"
    assert isinstance(certificate.public_key(), ed25519.Ed25519PublicKey)
    assert (certificate.not_valid_after_utc - datetime.now(UTC)).days == 2


def test_a_request_has_the_same_meaning_as_for_cfssl(tmp_path: Path) -> None:
    request = {
        "cn": "m",
        "Hosts": ["https://m.example/id", "a@m.example", "m.example"],
        "names": [{"O": "first", "E": "a@m.example"}, {"O": "second", "OID": {"1.2.3.4": "x"}}],
        "key": {"algo": "ecdsa", "size": 384},
        "ca": {"pathlen": 0, "pathlenzero": True},
    }
    for encoding in ("utf-8", "utf-8-sig", "utf-16"):
        (tmp_path / "m.json").write_bytes(json.dumps(request, indent="\t").replace("\n", "\r\n").encode(encoding))
        found = cfssl.read_request(tmp_path / "m.json")
        assert found.expiry == timedelta(hours=43800)
        issued = certificates.issue(found.subject, certificates.Purpose.CA, found.expiry)
        subject = issued.certificate.subject
        assert [one.value for one in subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)] == ["first", "second"]
        assert subject.get_attributes_for_oid(x509.ObjectIdentifier("1.2.3.4"))[0].value == "x"
        assert issued.certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.path_length == 0
        names = issued.certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        assert names.get_values_for_type(x509.UniformResourceIdentifier) == ["https://m.example/id"]
        assert names.get_values_for_type(x509.RFC822Name) == ["a@m.example"]


def test_a_misspelled_field_of_a_request_is_named(tmp_path: Path) -> None:
    (tmp_path / "m.json").write_text(json.dumps({"CN": "m", "host": ["10.0.0.1"]}))
    refused = run("issue", tmp_path, "m", "--profile", "server", "--csr", tmp_path / "m.json")
    assert refused.output.splitlines()[-1] == f"Error: {tmp_path}/m.json: host is no field of cfssl's; hosts is meant"


def test_the_key_identifier_of_the_ca_is_copied(tmp_path: Path) -> None:
    """The key identifier of CAs from Go 1.25 is not the SHA-1 of the key, and OpenSSL compares the identifiers."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "kubernetes")])
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 5, now, now + timedelta(days=900))
    builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    builder = builder.add_extension(x509.SubjectKeyIdentifier(b"truncated sha-256..."), critical=False)
    authority = certificates.Issued(builder.sign(key, hashes.SHA256()), key)
    certificates.write(authority, tmp_path / "ca.pem", tmp_path / "ca-key.pem")
    succeeds("issue", tmp_path, "m", "--profile", "peer", "--hosts", "m")
    succeeds("check", "--ca", tmp_path / "ca.pem", tmp_path / "m.pem")
    assert certificates.authority_key(certificates.load((tmp_path / "m.pem").read_bytes())) == b"truncated sha-256..."
    if shutil.which("openssl") is None:
        pytest.skip("openssl is not installed")
    subprocess.run(["openssl", "verify", "-CAfile", tmp_path / "ca.pem", tmp_path / "m.pem"], check=True)


def test_every_list_of_a_crl_file_counts_despite_other_text(tmp_path: Path) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    now = datetime.now(UTC)
    lists = []
    for serial in (7, 8):
        name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, f"ca {serial}")])
        gone = x509.RevokedCertificateBuilder(serial, now).build()
        builder = x509.CertificateRevocationListBuilder(name, now, now + timedelta(days=1), [], [gone])
        lists.append(builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM).decode())
    text = "Certificate Revocation List (CRL):\n" + "\nmore text\n".join(lists)
    for encoding in ("utf-8", "utf-8-sig", "utf-16"):
        (tmp_path / "crl.pem").write_bytes(text.replace("\n", "\r\n").encode(encoding))
        assert certificates.revoked_serials(tmp_path / "crl.pem") == {7, 8}


@pytest.mark.parametrize("key", ["ecdsa:384", "ed25519"])
def test_a_renewed_certificate_differs_only_in_issuer_serial_and_time(tmp_path, key):
    old, new = tmp_path / "old", tmp_path / "new"
    run("cluster", old, "--member", "m1=10.0.0.1,m1.example", "--days", "10")
    run("issue", old, "proxy", "--profile", "client", "--no-cn", "--days", "10")
    run("ca", new, "--key", key)
    (old / "client.pem").chmod(0o640)
    before = {path: path.read_bytes() for path in old.iterdir()}
    succeeds("renew", old, "--ca", new)
    changed = [path for path in old.iterdir() if path.read_bytes() != before[path]]
    assert {"m1-server", "m1-peer", "client", "proxy"} == {path.stem for path in changed}
    assert 0o640 == (old / "client.pem").stat().st_mode & 0o777
    succeeds("check", "--ca", new / "ca.pem", "--days", "9", *changed)

    def lasting(certificate):
        extensions = {each for each in certificate.extensions if each.oid != x509.AuthorityKeyIdentifier.oid}
        length = certificate.not_valid_after_utc - certificate.not_valid_before_utc
        return certificate.subject, certificate.public_key(), extensions, length

    for path in changed:
        assert lasting(certificates.load(before[path])) == lasting(certificates.load(path.read_bytes()))
    assert "when its CA expires" in run("renew", old, "client", "--days", "9999").output


@pytest.mark.parametrize(
    ("name", "reason"),
    [("ca", "is a CA"), ("both", "would be lost"), ("client-key", "no certificate"), ("x", "no such")],
)
def test_nothing_is_renewed_if_one_file_cannot_be(tmp_path, name, reason):
    run("cluster", tmp_path, "--member", "m1=10.0.0.1")
    before = (tmp_path / "client.pem").read_bytes()
    (tmp_path / "both.pem").write_bytes(before + (tmp_path / "client-key.pem").read_bytes())
    assert reason in run("renew", tmp_path, "client", name).output
    assert before == (tmp_path / "client.pem").read_bytes()
