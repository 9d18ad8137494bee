"""`quorateutl cert`: create, renew, show and check the certificates of a cluster."""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from io import BytesIO
from pathlib import Path
from typing import Final, TypeVar

import click
from click.core import ParameterSource
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding

from quorate.ctl.commands import FileGroup
from quorate.ctl.files import cfssl
from quorate.ctl.output.whole_files import replace_file
from quorate.node.tls import certificates, pem
from quorate.node.tls.certificates import Issued, Purpose, Subject

CA_DAYS = 3650
DAYS = 365
DAYS_MAX = 36500
LEAVES = [Purpose.SERVER.value, Purpose.PEER.value, Purpose.CLIENT.value]

Result = TypeVar("Result")

directory_argument = click.argument("directory", type=click.Path(path_type=Path, file_okay=False))
key_option = click.option(
    "--key", "key", default="ecdsa:256", show_default=True, help="ecdsa:BITS, rsa:BITS or ed25519."
)


@click.group("cert", cls=FileGroup)
def cert() -> None:
    """Make, renew, show and check certificates."""


@cert.command("cluster", short_help="Everything a cluster needs, in one go.")
@directory_argument
@click.option("--member", "members", multiple=True, required=True, help="NAME=HOST[,HOST...], once per member.")
@click.option("--client", "clients", multiple=True, default=("client",), show_default=True, help="Common name.")
@click.option("--days", default=DAYS, show_default=True, help="Validity of all but the CA.")
@key_option
def cluster(directory: Path, members: tuple[str, ...], clients: tuple[str, ...], days: int, key: str) -> None:
    """Everything a cluster needs, in one go: a CA (or the one already in DIRECTORY), a server and a peer certificate
    for each member, and client certificates."""
    hosts_of = dict(_member(text) for text in members)  # before anything is written
    authority = _authority(directory, key)
    for name, hosts in hosts_of.items():
        named = tuple(dict.fromkeys([*hosts, *_hosts_among(name), "localhost", "127.0.0.1", "::1"]))
        for purpose in (Purpose.SERVER, Purpose.PEER):
            _issue(directory, f"{name}-{purpose}", _subject(name, named, key), purpose, days, authority)
    for name in clients:
        _issue(directory, name, _subject(name, (), key), Purpose.CLIENT, days, authority)


def _member(text: str) -> tuple[str, tuple[str, ...]]:
    name, _, hosts = text.partition("=")
    found = _hosts(hosts, "--member")
    if not name or not found:
        raise click.BadParameter(f'"{text}" is not NAME=HOST[,HOST...]', param_hint="--member")
    return name.strip(), found


@cert.command("ca")
@directory_argument
@click.option("--cn", default="quorate CA", show_default=True, help="Common name.")
@click.option("--days", default=CA_DAYS, show_default=True)
@click.option("--csr", type=click.Path(path_type=Path, exists=True), help="cfssl request (JSON) instead of --cn/--key.")
@key_option
def ca(directory: Path, cn: str, days: int, csr: Path | None, key: str) -> None:
    """A certificate authority: DIRECTORY/ca.pem and ca-key.pem."""
    if (directory / "ca.pem").exists():
        raise click.ClickException(f"{directory / 'ca.pem'} exists: a new CA would void every certificate of it")
    subject, valid = _subject(cn, (), key), timedelta(days=days)
    if csr:
        request = _read(lambda: cfssl.read_request(csr))
        subject = _with_given(request.subject, subject)
        valid = valid if _is_given("days") else request.expiry
    _save(directory, "ca", _make(subject, Purpose.CA, valid, None))


@cert.command("issue", short_help="A certificate signed by the CA in DIRECTORY.")
@directory_argument
@click.argument("name")
@click.option("--profile", type=click.Choice(LEAVES, case_sensitive=False), help="What the certificate is for.")
@click.option("--hosts", default="", help="Host names and addresses, separated by commas.")
@click.option("--cn", default="", help="Common name; default NAME.")
@click.option("--no-cn", is_flag=True, help="No common name, so that it names no user: for grpc-proxy.")
@click.option("--days", default=DAYS, show_default=True)
@click.option("--csr", type=click.Path(path_type=Path, exists=True), help="cfssl request (JSON).")
@click.option("--config", type=click.Path(path_type=Path, exists=True), help="cfssl signing configuration (JSON).")
@click.option("--config-profile", default="default", show_default=True, help="Profile of --config.")
@key_option
def issue(
    directory: Path,
    name: str,
    profile: str | None,
    hosts: str,
    cn: str,
    no_cn: bool,
    days: int,
    csr: Path | None,
    config: Path | None,
    config_profile: str,
    key: str,
) -> None:
    """A certificate signed by the CA in DIRECTORY: NAME.pem and NAME-key.pem."""
    if profile is None and config is None:
        raise click.UsageError("say what the certificate is for: --profile server, peer or client")
    if cn and no_cn:
        raise click.UsageError("--cn and --no-cn contradict each other: give one of them")
    if config is None and _is_given("config_profile"):
        raise click.UsageError("--config-profile needs --config, the file that has the profile")
    subject, valid = _subject(cn or name, _hosts(hosts, "--hosts"), key), timedelta(days=days)
    if csr:
        subject = _with_given(_read(lambda: cfssl.read_request(csr)).subject, subject)
    if no_cn:
        subject = replace(subject, common_name="", names=subject.names or (("O", name),))  # RFC 5280 needs a subject
    purpose = Purpose(profile) if profile else Purpose.PEER
    if config:
        signing = _read(lambda: cfssl.read_profile(config, config_profile))
        purpose = Purpose(profile) if profile else signing.purpose
        valid = valid if _is_given("days") else signing.expiry
    if purpose in (Purpose.SERVER, Purpose.PEER) and not subject.hosts:
        raise click.UsageError(f"a {purpose} certificate without a host is for nobody: name them with --hosts")
    authority = _existing_authority(directory)
    _save(directory, name, _make(subject, purpose, valid, authority))


@cert.command("renew", short_help="Sign certificates again, also with another CA.")
@click.argument("directory", type=click.Path(path_type=Path, exists=True, file_okay=False))
@click.argument("names", nargs=-1)
@click.option("--ca", "ca_directory", type=click.Path(path_type=Path), help="Directory of the CA; default DIRECTORY.")
@click.option("--days", type=click.IntRange(1, DAYS_MAX), help="Validity from now; default as long as before.")
def renew(directory: Path, names: tuple[str, ...], ca_directory: Path | None, days: int | None) -> None:
    """Replace NAME.pem in DIRECTORY by a certificate with the same names, uses and key. Without names: every
    certificate but those of CAs. Running members use the new files for their next connections."""
    authority = _existing_authority(ca_directory or directory)
    if problem := _problem(authority.certificate, datetime.now(UTC), timedelta(0), None):
        raise click.ClickException(f"the CA is of no use ({problem}): make a new one, and name it with --ca")
    named = [directory / f"{name.removesuffix('.pem')}.pem" for name in names]
    paths = named or [path for path in sorted(directory.glob("*.pem")) if _read(partial(_has_leaf, path))]
    if not paths:
        raise click.ClickException(f"{directory} holds no certificate to renew")
    valid = timedelta(days=days) if days else None
    renewed = {path: _read(partial(_renewed, path, authority, valid)) for path in paths}  # before anything is written
    for path, certificate in renewed.items():
        _read(partial(replace_file, path, BytesIO(certificate.public_bytes(Encoding.PEM))))
        until = min(certificate.not_valid_after_utc, authority.certificate.not_valid_after_utc)
        reason = "" if until == certificate.not_valid_after_utc else ", when its CA expires"
        click.echo(f"{path}: good until {until:%Y-%m-%d}{reason}")


def _has_leaf(path: Path) -> bool:
    return bool(pem.blocks(path.read_bytes(), "CERTIFICATE")) and not all(map(_is_authority, _certificates(path)))


def _renewed(path: Path, authority: Issued, valid: timedelta | None) -> x509.Certificate:
    old = _certificates(path)[0]
    if _is_authority(old):
        raise ValueError(f"{path} is a CA: make a new one with `cert ca`, and renew the others with --ca")
    if pem.plain(path.read_bytes()).count(b"-----BEGIN ") > 1:
        raise ValueError(f"{path} also holds a key or a chain, which would be lost: give the certificate its own file")
    return certificates.renew(old, authority, valid)


@cert.command("show")
@click.argument("files", nargs=-1, required=True, type=click.Path(path_type=Path, exists=True, dir_okay=False))
def show(files: tuple[Path, ...]) -> None:
    """Show what is in certificate files."""
    for path in files:
        for certificate in _certificates(path):
            click.echo(f"{path}:")
            for label, value in _read(partial(_description, certificate)):
                click.echo(f"  {label}: {value}")


@cert.command("check", short_help="Complain about certificates that are of no use.")
@click.argument("files", nargs=-1, required=True, type=click.Path(path_type=Path, exists=True, dir_okay=False))
@click.option("--ca", "ca_file", type=click.Path(path_type=Path, exists=True), help="CA that must have signed them.")
@click.option("--days", default=30, show_default=True, help="Complain when less than this is left.")
def check(files: tuple[Path, ...], ca_file: Path | None, days: int) -> None:
    """Complain about certificates that are expired, expire soon, or were not signed by the CA; exit status 1 then."""
    now = datetime.now(UTC)
    sound = True
    for path in files:
        for certificate in _certificates(path):
            problem = _read(partial(_problem, certificate, now, timedelta(days=days), ca_file))
            left = certificate.not_valid_after_utc - now
            click.echo(f"{path}: {problem or f'good for {left.days} days'}", err=bool(problem))
            sound = sound and not problem
    sys.exit(0 if sound else 1)


def _problem(certificate: x509.Certificate, now: datetime, least: timedelta, ca_file: Path | None) -> str:
    if certificate.not_valid_after_utc <= now:
        return f"expired on {certificate.not_valid_after_utc:%Y-%m-%d}"
    if certificate.not_valid_before_utc > now:
        return f"not valid before {certificate.not_valid_before_utc:%Y-%m-%d %H:%M}"
    if ca_file and (reason := _chain_problem(certificate, _certificates(ca_file))):
        return f"not signed by {ca_file} ({reason})"
    if certificate.not_valid_after_utc - now < least:
        return f"expires on {certificate.not_valid_after_utc:%Y-%m-%d}"
    return ""


def _chain_problem(certificate: x509.Certificate, authorities: list[x509.Certificate]) -> str:
    """Why none of the authorities signed the certificate, in agreement with OpenSSL; empty if one of them did."""
    reason = "there is no authority"
    for authority in authorities:
        try:
            certificate.verify_directly_issued_by(authority)
        except (InvalidSignature, ValueError, TypeError) as error:
            reason = type(error).__name__
            continue
        stated, own = certificates.authority_key(certificate), certificates.subject_key(authority)
        if not stated or not own or stated == own:
            return ""
        reason = "its authority key identifier is of another certificate"
    return reason


def _description(certificate: x509.Certificate) -> list[tuple[str, str]]:
    key = certificate.public_key()
    kind = type(key).__name__
    if isinstance(key, ec.EllipticCurvePublicKey):
        kind = f"ECDSA {key.key_size}"
    elif isinstance(key, rsa.RSAPublicKey):
        kind = f"RSA {key.key_size}"
    return [
        ("subject", certificate.subject.rfc4514_string()),
        ("issuer", certificate.issuer.rfc4514_string()),
        ("serial", f"{certificate.serial_number:x}"),
        (
            "valid",
            f"{certificate.not_valid_before_utc:%Y-%m-%d %H:%M} to {certificate.not_valid_after_utc:%Y-%m-%d %H:%M}",
        ),
        ("hosts", ", ".join(certificates.hosts_of(certificate)) or "none"),
        ("key", kind),
        ("ca", "yes" if _is_authority(certificate) else "no"),
    ]


def _is_authority(certificate: x509.Certificate) -> bool:
    return any(each.value.ca for each in certificate.extensions if isinstance(each.value, x509.BasicConstraints))


def _certificates(path: Path) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(pem.plain(path.read_bytes()))
    except (ValueError, x509.InvalidVersion):
        raise click.ClickException(f"{path} holds no certificate in PEM") from None


def _authority(directory: Path, key: str) -> Issued:
    if (directory / "ca.pem").exists():
        return _existing_authority(directory)
    made = _make(_subject("quorate CA", (), key), Purpose.CA, timedelta(days=CA_DAYS), None)
    _save(directory, "ca", made)
    return made


def _existing_authority(directory: Path) -> Issued:
    return _read(lambda: certificates.read(directory / "ca.pem", directory / "ca-key.pem"))


def _issue(directory: Path, name: str, subject: Subject, purpose: Purpose, days: int, authority: Issued) -> None:
    _save(directory, name, _make(subject, purpose, timedelta(days=days), authority))


def _is_given(option: str) -> bool:
    """Whether the option was given on the command line."""
    return click.get_current_context().get_parameter_source(option) is ParameterSource.COMMANDLINE


def _with_given(requested: Subject, given: Subject) -> Subject:
    """The subject from a file, completed with the options of the command line."""
    if _is_given("hosts"):
        requested = replace(requested, hosts=given.hosts)
    if _is_given("cn"):
        requested = replace(requested, common_name=given.common_name)
    if _is_given("key"):
        requested = replace(requested, algorithm=given.algorithm, key_bits=given.key_bits)
    return requested


def _hosts(text: str, option: str) -> tuple[str, ...]:
    """Parse host names and addresses, separated by commas or blanks."""
    try:
        return tuple(certificates.check_host(host) for host in text.replace(",", " ").split())
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint=option) from None


def _hosts_among(name: str) -> list[str]:
    """The name of a member as a list of hosts, if it is a valid host name."""
    try:
        return [certificates.check_host(name)]
    except ValueError:
        return []


def _subject(common_name: str, hosts: tuple[str, ...], key: str) -> Subject:
    algorithm, _, bits = key.partition(":")
    if not bits.isdigit() and key != "ed25519":
        raise click.BadParameter(f'"{key}" is not ecdsa:BITS, rsa:BITS or ed25519', param_hint="--key")
    return Subject(common_name, hosts, (), algorithm, int(bits or 0))


def _make(subject: Subject, purpose: Purpose, valid: timedelta, authority: Issued | None) -> Issued:
    return _read(lambda: certificates.issue(subject, purpose, valid, authority))


NO_CERTIFICATE: Final = (
    *(x509.DuplicateExtension, x509.InvalidVersion, x509.UnsupportedGeneralNameType, UnsupportedAlgorithm),
)


def _read(step: Callable[[], Result]) -> Result:
    """Run `step` and return its result. ClickException explains errors in its files or arguments."""
    try:
        return step()
    except OSError as error:
        raise click.ClickException(f"{error.filename}: {(error.strerror or str(error)).lower()}") from None
    except (ValueError, *NO_CERTIFICATE) as error:
        raise click.ClickException(str(error)) from None


def _save(directory: Path, name: str, issued: Issued) -> None:
    if not name or "/" in name:
        raise click.ClickException(f'"{name}" cannot be the name of a file')
    paths = directory / f"{name}.pem", directory / f"{name}-key.pem"
    _read(lambda: certificates.write(issued, *paths))
    click.echo(f"{paths[0]}  {paths[1]}")
