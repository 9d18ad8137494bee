"""TLS files of a client, and the TLS context made from them."""

import codecs
import errno
import logging
import socket
import ssl
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from quorate.client.errors import UNAVAILABLE

# names of 0.1.0
from quorate.client.errors import EtcdError as EtcdError

ALPN: Final = ("h2",)
FIRST_CONTACT_S: Final = 5.0
NAME_OPTION: Final = "grpc.ssl_target_name_override"
_UNKNOWN_AUTHORITY: Final = frozenset((2, 18, 19, 20, 21))  # OpenSSL's verify codes
_NO_TLS: Final = "does not speak TLS; write http:// before it"
_REASONS: Final = {  # OpenSSL's reason codes; an alert comes from the server
    **dict.fromkeys(("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG"), _NO_TLS),
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": "the server demands a client certificate",
    "TLSV1_ALERT_UNKNOWN_CA": "the server does not trust the authority of the client certificate",
    "SSLV3_ALERT_BAD_CERTIFICATE": "the server rejects the client certificate, or demands one",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "the client certificate has expired",
    "SSLV3_ALERT_CERTIFICATE_REVOKED": "the client certificate was revoked",
}
_MARKS: Final = {codecs.BOM_UTF8: "utf-8-sig", codecs.BOM_UTF16_LE: "utf-16", codecs.BOM_UTF16_BE: "utf-16"}


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """PEM files. Without `ca` the system's authorities are trusted; without `cert` and `key` the client is anonymous.

    `server_name` is the name that server certificates must have, in place of the endpoint's host. `skip_verify` accepts
    any certificate. For tests only.
    """

    ca: str | None = None
    cert: str | None = None
    key: str | None = None
    skip_verify: bool = False
    server_name: str | None = None

    def check(self) -> None:
        """Check the files; OSError if one cannot be read or has the wrong contents."""
        self.context()

    def context(self, alpn: Sequence[str] = ALPN) -> ssl.SSLContext:
        """The TLS context of a connection that offers these protocols; OSError as from `check`."""
        for path in filter(None, (self.ca, self.cert, self.key)):
            Path(path).open("rb").close()  # read the file first: OpenSSL's error would not name it
        if (alone := self.cert or self.key) and not (self.cert and self.key):
            raise OSError(errno.EINVAL, f"its {'key' if self.cert else 'certificate'} is missing; name both", alone)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if alpn:
            context.set_alpn_protocols(list(alpn))
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # allow an intermediate authority as the trusted one
        if self.skip_verify:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        if self.ca:
            try:
                with _readable(self.ca) as ca:
                    context.load_verify_locations(ca)
            except ssl.SSLError:
                raise OSError(errno.EINVAL, "no certificate of an authority in PEM", self.ca) from None
        else:
            context.load_default_certs()
        if self.cert and self.key:
            self._show(context, self.cert, self.key)
        return context

    def credentials(self) -> Any:
        """The `grpc.ChannelCredentials` for a channel of grpcio, which has to be installed; OSError as from `check`."""
        self.check()  # otherwise gRPC would report the error on stderr in its own words, and never connect
        ca = self.ca or ssl.get_default_verify_paths().cafile
        return self._grpc_credentials(Path(ca).read_bytes() if ca else None)

    def options(self) -> Sequence[tuple[str, str]]:
        """The options of a channel of grpcio with these credentials."""
        return [(NAME_OPTION, self.server_name)] if self.server_name else []

    def trusting(self, target: str) -> tuple[Any, Sequence[tuple[str, str]]]:
        """Credentials and options for a channel of grpcio that trusts the certificate which `target` (host:port) sends
        now; EtcdError if it does not answer.
        """
        host, _, port = target.rpartition(":")
        if target.startswith("unix:") or not (port.isascii() and port.isdigit()):
            raise EtcdError(UNAVAILABLE, f"address {target}: missing port in address")
        host = host.strip("[]")
        context = self.context()
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        try:
            with (
                socket.create_connection((host, int(port)), timeout=FIRST_CONTACT_S) as plain,
                context.wrap_socket(plain, server_hostname=host) as secured,
            ):
                shown = secured.getpeercert(binary_form=True)
        except OSError as error:
            raise EtcdError(UNAVAILABLE, f"{target}: {error}") from error
        assert shown is not None, "a TLS server always shows a certificate"
        pem = ssl.DER_cert_to_PEM_cert(shown).encode()  # gRPC for Python cannot disable verification
        return self._grpc_credentials(pem), [(NAME_OPTION, name) for name in _host_names(pem)[:1]]

    def _grpc_credentials(self, roots: bytes | None) -> Any:
        import grpc  # no dependency of the library

        key, cert = (Path(path).read_bytes() if path else None for path in (self.key, self.cert))
        return grpc.ssl_channel_credentials(roots, key, cert)

    def _show(self, context: ssl.SSLContext, cert: str, key: str) -> None:
        try:
            with _readable(cert) as certificate_path, _readable(key) as key_path:
                context.load_cert_chain(certificate_path, key_path, _no_passphrase)
        except _LockedError:
            raise OSError(errno.EINVAL, "locked with a passphrase; take that off the key", key) from None
        except ssl.SSLError as error:
            if error.reason == "KEY_VALUES_MISMATCH":
                raise OSError(errno.EINVAL, f"not the key of {cert}", key) from None
            try:
                with _readable(cert) as certificate_path:
                    ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(certificate_path)
            except ssl.SSLError:
                raise OSError(errno.EINVAL, "no certificate in PEM", cert) from None
            raise OSError(errno.EINVAL, "no private key in PEM", key) from None


class RenewedContext:
    """The TLS context of files that may be replaced while the program runs."""

    def __init__(self, files: TlsFiles, alpn: Sequence[str] = ALPN) -> None:
        self._files = files
        self._alpn = alpn
        self._contents: list[bytes] = []
        self._context: ssl.SSLContext | None = None

    def current(self) -> ssl.SSLContext:
        """The context of the files as they are now; the same object while they are unchanged.

        While the files are unusable, as in the middle of a renewal, the last context stays. OSError if there is none.
        """
        files = self._files
        try:
            contents = [Path(path).read_bytes() for path in (files.ca, files.cert, files.key) if path]
            if self._context is None or contents != self._contents:
                self._context, self._contents = files.context(self._alpn), contents
        except OSError as error:
            if self._context is None:
                raise
            logging.getLogger("quorate.client").warning("the TLS files cannot be loaded again: %s", error)
        return self._context


def explain(error: ssl.SSLError) -> str:
    """Why a TLS connection failed and, if that is known, what to change."""
    if isinstance(error, ssl.SSLCertVerificationError):
        cure = "; the client's CA file has to hold its authority" if error.verify_code in _UNKNOWN_AUTHORITY else ""
        return f"certificate not accepted: {error.verify_message}{cure}"
    return _REASONS.get(error.reason or "") or f"TLS failed: {error.reason or error}"


@contextmanager
def _readable(path: str) -> Iterator[str]:
    """The path of a PEM file for OpenSSL: `path` itself, or a private copy in UTF-8 if it has a byte-order mark."""
    content = Path(path).read_bytes()
    encoding = next((encoding for mark, encoding in _MARKS.items() if content.startswith(mark)), "")
    if not encoding:
        yield path
        return
    import tempfile  # takes time, and few need it

    with tempfile.NamedTemporaryFile() as copy:
        copy.write(content.decode(encoding, "replace").encode())
        copy.flush()
        yield copy.name


def _host_names(certificate: bytes) -> list[str]:
    from cryptography import x509  # no dependency of the library

    try:
        names = x509.load_pem_x509_certificate(certificate).extensions.get_extension_for_class(
            x509.SubjectAlternativeName
        )
    except (x509.ExtensionNotFound, x509.DuplicateExtension, x509.InvalidVersion, x509.UnsupportedGeneralNameType):
        return []
    dns = names.value.get_values_for_type(x509.DNSName)
    return dns or [str(address) for address in names.value.get_values_for_type(x509.IPAddress)]


class _LockedError(Exception):
    """A private key is encrypted."""


def _no_passphrase() -> str:
    raise _LockedError
