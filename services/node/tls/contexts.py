"""TLS contexts for listeners and for connections to members. They follow changes of their files and trust as Go does.

If a certificate file changes, it is read again for the next handshake. The new context also forgets the sessions of the
old one, so no session is resumed that relied on a removed authority or an old list.

Every certificate of a trusted file is an anchor, even an intermediate authority. If Go's rules and OpenSSL's differ
about a certificate (see `chains`), it must be examined before OpenSSL does. Python's only callback at that point is the
one for debugging handshakes. If Go would accept the certificate, the callback gives the connection a context that
trusts just this certificate.
"""

from __future__ import annotations

import base64
import ssl
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from functools import partial
from math import inf
from pathlib import Path
from typing import Any, Final
from weakref import ref

from quorate.node import logs
from quorate.node.settings.config import CIPHER_SUITES
from quorate.node.tls import pem
from quorate.node.tls.failures import explain
from quorate.node.tls.policy import TlsSettings
from quorate.wire import system

log = logs.named("tls")

VERSIONS: Final = {"TLS1.2": ssl.TLSVersion.TLSv1_2, "TLS1.3": ssl.TLSVersion.TLSv1_3}
RETRY_S: Final = 1.0  # after a failed load; its cause may lie outside the files, such as a lack of descriptors
IN_PLACE_MAX: Final = 64  # contexts for certificates that only Go accepts, kept for later connections

_HANDSHAKE: Final = 22  # RFC 8446: the content type, and the message with the certificates
_CERTIFICATE: Final = 11
_ANY_PURPOSE: Final = bytes.fromhex("3016301406082b0601050507030106082b06010505070302")  # OpenSSL's X509_CERT_AUX

MakeContext = Callable[[Sequence[bytes]], ssl.SSLContext]
"""A context that trusts the authorities of its files, or in their place the certificates given, in DER."""


class PassphraseNeeded(ValueError):
    """A private key is encrypted, and there is no way to enter a passphrase."""


def no_passphrase() -> str:
    """Passphrase callback that raises; OpenSSL would prompt on the terminal."""
    raise PassphraseNeeded("the private key is locked with a passphrase")


def load_pair(context: ssl.SSLContext, certificate: str, key: str) -> None:
    """Load a certificate and its key from files of any encoding. Raises OSError, ssl.SSLError or PassphraseNeeded."""
    with pem.readable(certificate) as certificate_path, pem.readable(key) as key_path:
        context.load_cert_chain(certificate_path, key_path, no_passphrase)


def server_context(files: TlsSettings, alpn: list[str] | None = None) -> ssl.SSLContext:
    """A context for a listener that follows changes of its files; OSError, ssl.SSLError or ValueError on bad files."""
    paths = [*files.paths, files.crl_file] if files.crl_file else files.paths
    make: MakeContext = partial(_server_context, files, alpn)
    if files.demands_certificate:
        return _FollowingContext.of(_Current(partial(_trusting_as_go, make, is_server=True), paths))
    return _FollowingContext.of(_Current(partial(make, ()), paths))


class _FollowingContext(ssl.SSLContext):
    """A context that selects the current context of the files at each connection."""

    current: _Current

    @classmethod
    def of(cls, current: _Current) -> _FollowingContext:
        context = cls(ssl.PROTOCOL_TLS_SERVER)
        context.current = current
        return context

    def wrap_socket(self, *arguments: Any, **named: Any) -> ssl.SSLSocket:
        return self.current.context().wrap_socket(*arguments, **named)

    def wrap_bio(self, *arguments: Any, **named: Any) -> ssl.SSLObject:
        return self.current.context().wrap_bio(*arguments, **named)


class DialContexts:
    """The context for connections to members. Created at the first use, and again when its files change.

    Without any files it trusts the system's authorities and sends no certificate, as in etcd.
    """

    def __init__(self, files: TlsSettings) -> None:
        self._files = files
        self._certificate = files.client_cert_file or files.cert_file
        self._key = files.client_key_file or files.key_file
        self._current: _Current | None = None

    def context(self) -> ssl.SSLContext:
        """The current context; OSError, ssl.SSLError or ValueError if the files were never valid."""
        if self._current is None:
            paths = [path for path in (self._certificate, self._key, self._files.trusted_ca_file) if path]
            make: MakeContext = partial(_dial_context, self._files, self._certificate, self._key)
            if self._files.self_made:
                self._current = _Current(partial(make, ()), paths)
            else:
                self._current = _Current(partial(_trusting_as_go, make, is_server=False), paths)
        return self._current.context()


class _Current:
    """A context and the state of the files from which it was created."""

    def __init__(self, make: Callable[[], ssl.SSLContext], paths: list[str]) -> None:
        self._make = make
        self.paths = paths
        self._retry_at = inf
        self._stamp = self._stamps()
        self._load()
        _in_use.append(ref(self))

    def context(self) -> ssl.SSLContext:
        """The context for the current files. While they cannot be loaded, the last valid one, which is logged once."""
        stamp = self._stamps()
        is_changed = stamp != self._stamp
        if is_changed or system.clock.monotonic() >= self._retry_at:
            self._stamp = stamp
            try:
                self._load()
            except (OSError, ValueError) as error:
                self._retry_at = system.clock.monotonic() + RETRY_S
                if is_changed:
                    log.warn("keeping the last good certificates", files=self.paths, error=explain(error))
            else:
                log.info("loaded new certificates", files=self.paths)
        return self._context

    def _load(self) -> None:
        self._context = self._make()
        self.certificates = {path: certificates_in(path) for path in self.paths}
        self._retry_at = inf

    def _stamps(self) -> list[tuple[int, int, int]]:
        return [_stamp(Path(path)) for path in self.paths]


_in_use: list[ref[_Current]] = []


def certificates_in(path: str) -> list[bytes]:
    """The certificates of a file, in DER; none if it cannot be read."""
    try:
        return pem.blocks(Path(path).read_bytes(), "CERTIFICATE")
    except OSError:
        return []


def loaded_certificates(path: str) -> list[bytes]:
    """The certificates, in DER, that this process uses from a file; those in it until it is loaded."""
    users = [current for one in _in_use if (current := one()) is not None and path in current.paths]
    for current in users:
        current.context()
    return [one for current in users for one in current.certificates[path]] if users else certificates_in(path)


def _stamp(path: Path) -> tuple[int, int, int]:
    """A value that changes when a file is written, replaced or given to another owner; zeros while there is none."""
    try:
        state = path.stat()
    except OSError:
        return (0, 0, 0)
    return (state.st_ctime_ns, state.st_ino, state.st_size)


# --- trust ------------------------------------------------------------------------------------------------------------


def _trusting_as_go(make: MakeContext, *, is_server: bool) -> ssl.SSLContext:
    """A context whose connections accept the certificates that Go accepts."""
    usual, watched = make(()), make(())
    anchors = usual.get_ca_certs(binary_form=True)
    kept: dict[tuple[bytes, ...], ssl.SSLContext] = {}

    def inspect(connection: Any, direction: str, version: int, kind: int, message: int, data: bytes) -> None:
        """Select the context for the certificates that the other side sent, and stop observing the connection."""
        if direction != "read" or kind != _HANDSHAKE or message != _CERTIFICATE:
            return
        from cryptography.x509.oid import ExtendedKeyUsageOID

        from quorate.node.tls import chains

        usage = ExtendedKeyUsageOID.CLIENT_AUTH if is_server else ExtendedKeyUsageOID.SERVER_AUTH
        shown = _shown(data, is_new=version == ssl.TLSVersion.TLSv1_3)
        in_place = tuple(chains.trusted_in_place(shown, anchors, usage, datetime.now(UTC))) if shown else ()
        context = kept.get(in_place) if in_place else usual
        if context is None:
            if len(kept) >= IN_PLACE_MAX:
                kept.clear()
            context = kept[in_place] = make(in_place)
        connection.context = context

    watched._msg_callback = inspect  # type: ignore[attr-defined]
    return watched


def _shown(message: bytes, *, is_new: bool) -> list[bytes]:
    """The certificates of a Certificate message, in DER: RFC 8446, 4.4.2, or RFC 5246, 7.4.2."""
    at = 4  # kind and length
    if is_new:
        at += 1 + message[at]
    at += 3
    found = []
    while at + 3 <= len(message):
        size = int.from_bytes(message[at : at + 3])
        found.append(message[at + 3 : at + 3 + size])
        at += 3 + size
        if is_new:
            at += 2 + int.from_bytes(message[at : at + 2])
    return found


def trust(context: ssl.SSLContext, path: str) -> None:
    """Make every certificate of a file an anchor; OSError or ssl.SSLError if there is none."""
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    found = 0
    for one in pem.blocks(Path(path).read_bytes(), "CERTIFICATE"):
        try:
            context.load_verify_locations(cadata=one)
            found += 1
        except ssl.SSLError:  # skip a damaged certificate and keep the others, as Go does
            continue
    if not found:
        context.load_verify_locations(path)


def _trust_in_place(context: ssl.SSLContext, certificates: Sequence[bytes]) -> None:
    """Trust only these certificates, for every purpose. OpenSSL reads such trust settings only from a file."""
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    text = "".join(
        f"-----BEGIN TRUSTED CERTIFICATE-----\n{base64.encodebytes(one + _ANY_PURPOSE).decode()}"
        "-----END TRUSTED CERTIFICATE-----\n"
        for one in certificates
    )
    with pem.file_of(text.encode()) as path:
        context.load_verify_locations(path)


# --- contexts ---------------------------------------------------------------------------------------------------------


def _server_context(files: TlsSettings, alpn: list[str] | None, in_place: Sequence[bytes]) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    _limit(context, files)
    load_pair(context, files.cert_file, files.key_file)
    if files.demands_certificate:
        context.verify_mode = ssl.CERT_REQUIRED
        _trust(context, files, in_place, ssl.Purpose.CLIENT_AUTH)
    if alpn:
        context.set_alpn_protocols(alpn)
    context.num_tickets = 0  # a session ticket would remain valid after this context
    context.options |= ssl.OP_NO_TICKET | ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_COMPRESSION
    return context


def _dial_context(files: TlsSettings, certificate: str, key: str, in_place: Sequence[bytes]) -> ssl.SSLContext:
    if files.domain and not files.self_made:
        context: ssl.SSLContext = _DomainContext.of(files.domain)
    else:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    _limit(context, files)
    if files.self_made:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    else:
        _trust(context, files, in_place, ssl.Purpose.SERVER_AUTH)
    if certificate and key:
        load_pair(context, certificate, key)
    return context


def _trust(context: ssl.SSLContext, files: TlsSettings, in_place: Sequence[bytes], purpose: ssl.Purpose) -> None:
    if in_place:
        _trust_in_place(context, in_place)
    elif files.trusted_ca_file:
        trust(context, files.trusted_ca_file)
    else:
        context.load_default_certs(purpose)


class _DomainContext(ssl.SSLContext):
    """A client context that checks for one given name, whatever the host of the URL."""

    domain = ""

    @classmethod
    def of(cls, domain: str) -> _DomainContext:
        context = cls(ssl.PROTOCOL_TLS_CLIENT)
        context.domain = domain
        return context

    def wrap_socket(self, *arguments: Any, **named: Any) -> ssl.SSLSocket:
        named["server_hostname"] = self.domain
        return super().wrap_socket(*arguments, **named)

    def wrap_bio(self, *arguments: Any, **named: Any) -> ssl.SSLObject:
        named["server_hostname"] = self.domain
        return super().wrap_bio(*arguments, **named)


def _limit(context: ssl.SSLContext, files: TlsSettings) -> None:
    if files.min_version:
        context.minimum_version = VERSIONS[files.min_version]
    if files.max_version:
        context.maximum_version = VERSIONS[files.max_version]
    names = [CIPHER_SUITES[suite] for suite in files.cipher_suites]
    wanted = ":".join(name for name in names if name)
    if wanted:
        context.set_ciphers(wanted)
