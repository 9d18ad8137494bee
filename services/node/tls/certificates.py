"""Create, read and check X.509 certificates in PEM files. Only this module defines what our certificates contain.

Used by auto-TLS at a node's start and by the certificate commands. Serial numbers are random (RFC 5280 4.1.2.2), keys
are ECDSA or RSA, and a private key is written readable by its owner alone.
"""

from __future__ import annotations

import ipaddress
import os
import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from enum import StrEnum
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from quorate.node.tls import pem

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey | ed25519.Ed25519PrivateKey
_CURVES: dict[int, type[ec.EllipticCurve]] = {256: ec.SECP256R1, 384: ec.SECP384R1, 521: ec.SECP521R1}
_CLOCK_SKEW = timedelta(minutes=5)  # backdates certificates, for machines whose clock is slow
_OF_THE_ISSUER = (x509.AuthorityKeyIdentifier, x509.AuthorityInformationAccess, x509.CRLDistributionPoints)


class Purpose(StrEnum):
    """Use of a certificate. etcd members connect to each other, so a peer is both server and client."""

    CA = "ca"
    SERVER = "server"
    CLIENT = "client"
    PEER = "peer"


_USAGES = {
    Purpose.SERVER: [ExtendedKeyUsageOID.SERVER_AUTH],
    Purpose.CLIENT: [ExtendedKeyUsageOID.CLIENT_AUTH],
    Purpose.PEER: [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH],
}


@dataclass(frozen=True, slots=True)
class Subject:
    """Names and key of a certificate; `names` are further X.500 attributes, by short name or dotted OID."""

    common_name: str
    hosts: tuple[str, ...] = ()  # host names, addresses, URIs and mail addresses for the subject alternative name
    names: tuple[tuple[str, str], ...] = ()  # such as ("O", "etcd"); one may occur several times
    algorithm: str = "ecdsa"  # or rsa, ed25519
    key_bits: int = 256
    path_length: int | None = None  # of a CA: how many levels of CAs may stand below it


@dataclass(frozen=True, slots=True)
class Issued:
    """A certificate with its private key."""

    certificate: x509.Certificate
    key: PrivateKey


_NAME_OIDS = {
    "C": NameOID.COUNTRY_NAME,
    "ST": NameOID.STATE_OR_PROVINCE_NAME,
    "L": NameOID.LOCALITY_NAME,
    "O": NameOID.ORGANIZATION_NAME,
    "OU": NameOID.ORGANIZATIONAL_UNIT_NAME,
    "E": NameOID.EMAIL_ADDRESS,
    "SERIALNUMBER": NameOID.SERIAL_NUMBER,
}
_HOST_NAME = re.compile(
    r"(\*\.)?([A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?\.)*[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?\.?"
)


def make_key(algorithm: str, bits: int) -> PrivateKey:
    """Make a new private key; ValueError lists the supported kinds."""
    if algorithm == "ecdsa" and bits in _CURVES:
        return ec.generate_private_key(_CURVES[bits]())
    if algorithm == "rsa" and 2048 <= bits <= 8192:
        return rsa.generate_private_key(65537, bits)
    if algorithm == "ed25519":
        return ed25519.Ed25519PrivateKey.generate()
    raise ValueError(f"key {algorithm} {bits} is not supported: use ecdsa 256, 384, 521, rsa 2048 to 8192 or ed25519")


def issue(
    subject: Subject, purpose: Purpose, valid: timedelta, issuer: Issued | None = None, now: datetime | None = None
) -> Issued:
    """Issue a certificate with a new key, signed by `issuer` or self-signed."""
    start = now or datetime.now(UTC)
    key = make_key(subject.algorithm, subject.key_bits)
    name = x509.Name(
        [
            *(x509.NameAttribute(_name_oid(short), value) for short, value in subject.names),
            *([x509.NameAttribute(NameOID.COMMON_NAME, subject.common_name)] if subject.common_name else []),
        ]
    )
    signer = issuer.key if issuer else key
    digest = None if isinstance(signer, ed25519.Ed25519PrivateKey) else hashes.SHA256()
    builder = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(issuer.certificate.subject if issuer else name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start - _CLOCK_SKEW)
        .not_valid_after(start + valid)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(_authority_key(issuer.certificate if issuer else None, key), critical=False)
        .add_extension(x509.BasicConstraints(purpose is Purpose.CA, subject.path_length), critical=True)
        .add_extension(_key_usage(purpose), critical=True)
    )
    if purpose is not Purpose.CA:
        builder = builder.add_extension(x509.ExtendedKeyUsage(_USAGES[purpose]), critical=False)
    if subject.hosts:
        names = [_general_name(host) for host in subject.hosts]
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=not subject.common_name)
    return Issued(builder.sign(signer, digest), key)


def renew(old: x509.Certificate, issuer: Issued, valid: timedelta | None = None) -> x509.Certificate:
    """A certificate with the names, uses and key of the old one, valid from now; by default for as long as that was."""
    start = datetime.now(UTC)
    valid = valid or old.not_valid_after_utc - old.not_valid_before_utc - _CLOCK_SKEW
    builder = (
        x509.CertificateBuilder()
        .subject_name(old.subject)
        .issuer_name(issuer.certificate.subject)
        .public_key(old.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start - _CLOCK_SKEW)
        .not_valid_after(start + valid)
        .add_extension(_authority_key(issuer.certificate, issuer.key), critical=False)
    )
    for extension in old.extensions:
        if not isinstance(extension.value, _OF_THE_ISSUER):
            builder = builder.add_extension(extension.value, extension.critical)
    return builder.sign(issuer.key, None if isinstance(issuer.key, ed25519.Ed25519PrivateKey) else hashes.SHA256())


def _name_oid(short: str) -> x509.ObjectIdentifier:
    return _NAME_OIDS.get(short) or x509.ObjectIdentifier(short)


def _authority_key(issuer: x509.Certificate | None, own_key: PrivateKey) -> x509.AuthorityKeyIdentifier:
    """The issuer's key identifier, copied from its certificate (RFC 5280 4.2.1.2). Do not compute it: Go 1.25 does not
    use the key's SHA-1.
    """
    if issuer is None:
        return x509.AuthorityKeyIdentifier.from_issuer_public_key(own_key.public_key())
    if (identifier := subject_key(issuer)) is not None:
        return x509.AuthorityKeyIdentifier(identifier, None, None)
    return x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer.public_key())  # type: ignore[arg-type]


def subject_key(certificate: x509.Certificate) -> bytes | None:
    """The key identifier in a certificate."""
    try:
        return certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value.digest
    except x509.ExtensionNotFound:
        return None


def authority_key(certificate: x509.Certificate) -> bytes | None:
    """The identifier of the key that signed a certificate, as the certificate states it."""
    try:
        return certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
    except x509.ExtensionNotFound:
        return None


def write(issued: Issued, certificate_path: Path, key_path: Path) -> None:
    """Write certificate and key as PEM, the key readable by its owner alone. Creates the directory if it is missing."""
    certificate_path.parent.mkdir(parents=True, exist_ok=True)
    pem = issued.key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    handle = os.open(key_path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(handle, "wb") as file:
        file.write(pem)
    key_path.chmod(0o600)
    certificate_path.write_bytes(issued.certificate.public_bytes(serialization.Encoding.PEM))


def load(content: bytes) -> x509.Certificate:
    """The first certificate of a PEM text; ValueError when there is none."""
    try:
        return x509.load_pem_x509_certificate(pem.plain(content))
    except x509.InvalidVersion as error:
        raise ValueError(str(error)) from None


def read(certificate_path: Path, key_path: Path) -> Issued:
    """Read a certificate with its key; ValueError or OSError if a file is invalid or the two do not match."""
    certificate = load(certificate_path.read_bytes())
    try:
        key = serialization.load_pem_private_key(pem.plain(key_path.read_bytes()), None)
        public = certificate.public_key()
    except (TypeError, UnsupportedAlgorithm) as error:  # encrypted, or on an unsupported curve
        raise ValueError(f"the key in {key_path} cannot be used: {error}") from None
    if not isinstance(key, PrivateKey):
        raise ValueError(f"{key_path} holds a key of another kind than ECDSA, RSA or Ed25519")
    if key.public_key() != public:
        raise ValueError(f"the key in {key_path} does not belong to the certificate in {certificate_path}")
    return Issued(certificate, key)


def self_signed(hosts: Iterable[str], years: int) -> Issued:
    """A certificate for auto-TLS as etcd makes it: organisation etcd, for server and client use, but on P-256."""
    subject = Subject("", tuple(hosts), (("O", "etcd"),), "ecdsa", 256)  # browsers and grpcio reject etcd's P-521
    return issue(subject, Purpose.PEER, timedelta(days=365 * years))


def is_usable(certificate_path: Path, key_path: Path) -> bool:
    """Whether both files exist, are valid and match, and the certificate has not expired."""
    try:
        return read(certificate_path, key_path).certificate.not_valid_after_utc > datetime.now(UTC)
    except (OSError, ValueError):
        return False


def revoked_serials(crl_path: Path) -> frozenset[int]:
    """Serial numbers of all lists in a CRL file, PEM or DER; ValueError if it holds no list or a damaged one."""
    content = crl_path.read_bytes()
    lists = [x509.load_der_x509_crl(one) for one in pem.blocks(content, "X509 CRL") or [content]]
    return frozenset(entry.serial_number for one in lists for entry in one)


def serial_of(certificate: bytes) -> int:
    """The serial number of a certificate in DER; ValueError if it is invalid."""
    try:
        return x509.load_der_x509_certificate(certificate).serial_number
    except x509.InvalidVersion as error:
        raise ValueError(str(error)) from None


def expiry(certificate_path: Path) -> datetime:
    """When the first certificate of a PEM file expires."""
    return load(certificate_path.read_bytes()).not_valid_after_utc


def hosts_of(certificate: x509.Certificate) -> list[str]:
    """Host names and addresses of the subject alternative name; empty if the extensions are malformed."""
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except (x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType, ValueError):
        return []
    addresses = [str(address) for address in names.get_values_for_type(x509.IPAddress)]
    return [*names.get_values_for_type(x509.DNSName), *addresses]


def check_host(host: str) -> str:
    """Normalize a host name or an address for a certificate; ValueError for anything else, such as a URL."""
    try:
        return str(ipaddress.ip_address(host.removeprefix("[").removesuffix("]")))
    except ValueError:
        pass
    try:
        name = host if host.isascii() else host.encode("idna").decode()
    except UnicodeError:
        name = ""
    if not _HOST_NAME.fullmatch(name):
        raise ValueError(f'"{host}" is no host name and no address: write it without scheme, port and path')
    return name


def _general_name(host: str) -> x509.GeneralName:
    """Find the kind of a name by the same rules as cfssl."""
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        pass
    if "://" in host:
        return x509.UniformResourceIdentifier(host)
    return x509.RFC822Name(host) if "@" in host else x509.DNSName(host)


def _key_usage(purpose: Purpose) -> x509.KeyUsage:
    is_ca = purpose is Purpose.CA
    return x509.KeyUsage(
        digital_signature=True,
        key_encipherment=not is_ca,
        key_cert_sign=is_ca,
        crl_sign=is_ca,
        content_commitment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
