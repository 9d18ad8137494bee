"""Check the TLS settings before anything is opened. Each error is one sentence that names the setting."""

from __future__ import annotations

import ssl
from pathlib import Path

from quorate.node.settings import flags
from quorate.node.settings.config import CIPHER_SUITES, Config
from quorate.node.tls.contexts import PassphraseNeeded, load_pair, trust
from quorate.node.tls.failures import explain
from quorate.node.tls.policy import TlsSettings, client_side, peer_side


def check_settings(config: Config) -> None:
    """ValueError with one sentence, etcd's if it has one, for settings that cannot work.

    Creates the certificates of auto-TLS if there are none.
    """
    unknown = [suite for suite in config.cipher_suites if suite not in CIPHER_SUITES]
    if unknown:
        raise ValueError(f'unexpected TLS cipher suite "{unknown[0]}"')
    if config.peer_cert_allowed_cn and config.peer_cert_allowed_hostname:
        raise ValueError("AllowedCNs and AllowedHostnames are mutually exclusive")
    peer, client = peer_side(config), client_side(config)
    for urls, files, side in ((config.listen_peer_urls, peer, "peer"), (config.listen_client_urls, client, "client")):
        _check_files(files, side)
        encrypted = [url for url in urls if flags.is_encrypted(url)]
        if encrypted and not files.enabled:
            address = encrypted[0].partition("://")[2]
            raise ValueError(f"cannot listen on TLS for {address}: KeyFile and CertFile are not presented")


def _check_files(files: TlsSettings, side: str) -> None:
    """Check that every named file can be read and has the right contents."""
    prefix = "peer-" if side == "peer" else ""
    for cert_file, key_file in ((files.cert_file, files.key_file), (files.client_cert_file, files.client_key_file)):
        if bool(cert_file) != bool(key_file):
            raise ValueError(f"KeyFile and CertFile must both be present[key: {key_file}, cert: {cert_file}]")
    for path in (*files.paths, files.client_cert_file, files.client_key_file, files.crl_file):
        if path:
            try:
                Path(path).read_bytes()
            except OSError as error:
                raise ValueError(f"open {path}: {(error.strerror or str(error)).lower()}") from error
    if files.crl_file:
        from quorate.node.tls import certificates

        try:
            certificates.revoked_serials(Path(files.crl_file))
        except ValueError:
            sentence = "is not a list of revoked certificates in PEM or DER"
            raise ValueError(f"{files.crl_file} (--{side}-crl-file) {sentence}") from None
    if files.trusted_ca_file:
        try:
            trust(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), files.trusted_ca_file)
        except OSError:  # an ssl.SSLError is one
            sentence = "holds no certificate of an authority in PEM"
            raise ValueError(f"{files.trusted_ca_file} (--{prefix}trusted-ca-file) {sentence}") from None
    if files.enabled:
        _check_pair(files.cert_file, files.key_file, prefix)
    if files.enabled and files.client_cert_file:
        _check_pair(files.client_cert_file, files.client_key_file, f"{prefix}client-")


def _check_pair(cert_file: str, key_file: str, prefix: str) -> None:
    """Check that a certificate and its key can be used together; the error names the file with the mistake."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    try:
        load_pair(context, cert_file, key_file)
    except PassphraseNeeded:
        raise ValueError(f"{key_file} (--{prefix}key-file) is locked with a passphrase; take that off it") from None
    except OSError as error:
        shown = f"{cert_file} (--{prefix}cert-file)"
        if getattr(error, "reason", None) == "KEY_VALUES_MISMATCH":
            raise ValueError(f"{key_file} (--{prefix}key-file) is not the key of {shown}") from None
        if getattr(error, "reason", None):
            raise ValueError(f"{shown} cannot be used: {explain(error)}") from None
        from quorate.node.tls import certificates

        try:
            certificates.load(Path(cert_file).read_bytes())
        except ValueError:
            raise ValueError(f"{shown} holds no certificate in PEM") from None
        raise ValueError(f"{key_file} (--{prefix}key-file) holds no private key in PEM") from None
