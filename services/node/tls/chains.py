"""Verify certificates by Go's rules if OpenSSL rejects them and Go accepts them.

The two differ about three kinds of certificates that are in use:
- a certificate with the same subject as its authority. cfssl makes one from two requests with the same names; without a
  key identifier OpenSSL considers it self-signed;
- the extended usage "any", which OpenSSL does not accept in place of the usage it needs;
- a key usage without digital signatures, as in many copies of openssl.cnf. Go checks extended usages alone.

Such a chain is verified here as Go's `x509.Certificate.Verify` does it: names, signatures, times, basic constraints,
path lengths, and extended usages of every certificate. Name constraints and unknown critical extensions are rare and
hard, so they are left to OpenSSL, which rejects them. No certificate is accepted that Go would reject.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final, TypeVar

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, ExtensionOID

Kind = TypeVar("Kind", bound=x509.ExtensionType)

SHOWN_MAX: Final = 10  # certificates of one peer that are checked
SIGNATURES_MAX: Final = 100  # as many as Go checks for one chain
UNDERSTOOD: Final = frozenset(
    (
        ExtensionOID.BASIC_CONSTRAINTS,
        ExtensionOID.KEY_USAGE,
        ExtensionOID.EXTENDED_KEY_USAGE,
        ExtensionOID.SUBJECT_ALTERNATIVE_NAME,
    )
)
BROKEN: Final = (ValueError, TypeError, x509.InvalidVersion, x509.DuplicateExtension, UnsupportedAlgorithm)


def trusted_in_place(
    shown: Sequence[bytes], anchors: Sequence[bytes], usage: x509.ObjectIdentifier, now: datetime
) -> list[bytes]:
    """Replacement anchors, trusted for every purpose, that make OpenSSL accept a chain that only Go accepts.

    Empty if OpenSSL and Go agree about the chain. `shown` and `anchors` are in DER, the peer's own certificate first.
    `usage` is the role of the peer: client or server.
    """
    try:
        own, *others = [x509.load_der_x509_certificate(one) for one in shown[:SHOWN_MAX]]
        if not any(_is_disputed(one, usage) for one in (own, *others)):
            return []
        trusted = [x509.load_der_x509_certificate(one) for one in anchors]
        chain = _Search(others, trusted, usage, now).from_(own)
        wanted = chain[:1] if _is_disputed(own, usage) else chain[1:]
    except BROKEN:
        return []
    return [one.public_bytes(Encoding.DER) for one in wanted]


def _is_disputed(one: x509.Certificate, usage: x509.ObjectIdentifier) -> bool:
    """Whether OpenSSL may reject this certificate although Go accepts it."""
    is_authority = _is_authority(one)
    if one.issuer == one.subject and not is_authority:
        return True
    allowed = _extended_usages(one)
    if allowed is not None and usage not in allowed:
        return True
    key_usage = _extension(one, x509.KeyUsage)
    return key_usage is not None and not (key_usage.digital_signature or is_authority)


class _Search:
    """Search for a path from one certificate to an anchor."""

    def __init__(
        self,
        others: list[x509.Certificate],
        trusted: list[x509.Certificate],
        usage: x509.ObjectIdentifier,
        now: datetime,
    ) -> None:
        self._others = others
        self._trusted = trusted
        self._usage = usage
        self._now = now
        self._signatures = 0

    def from_(self, own: x509.Certificate) -> list[x509.Certificate]:
        """The chain from this certificate to its anchor; empty if there is none."""
        if not self._is_valid(own):
            return []
        return [own] if own in self._trusted else self._extend([own])

    def _extend(self, chain: list[x509.Certificate]) -> list[x509.Certificate]:
        last = chain[-1]
        for anchor in self._trusted:
            if self._may_issue(anchor, last, len(chain) - 1):
                return [*chain, anchor]
        for issuer in self._others:
            if issuer not in chain and self._may_issue(issuer, last, len(chain) - 1):
                found = self._extend([*chain, issuer])
                if found:
                    return found
        return []

    def _may_issue(self, issuer: x509.Certificate, one: x509.Certificate, below: int) -> bool:
        """Whether `issuer` signed `one` and was allowed to, with `below` authorities under it."""
        if issuer.subject != one.issuer or not _is_authority(issuer) or not self._is_valid(issuer):
            return False
        constraints = _extension(issuer, x509.BasicConstraints)
        if constraints is not None and constraints.path_length is not None and below > constraints.path_length:
            return False
        key_usage = _extension(issuer, x509.KeyUsage)
        if key_usage is not None and not key_usage.key_cert_sign:
            return False
        self._signatures += 1
        if self._signatures > SIGNATURES_MAX:
            return False
        try:
            one.verify_directly_issued_by(issuer)
        except InvalidSignature:
            return False
        return True

    def _is_valid(self, one: x509.Certificate) -> bool:
        if not one.not_valid_before_utc <= self._now <= one.not_valid_after_utc:
            return False
        if any(extension.critical and extension.oid not in UNDERSTOOD for extension in one.extensions):
            return False
        if _extension(one, x509.NameConstraints) is not None:
            return False
        allowed = _extended_usages(one)
        return allowed is None or self._usage in allowed or ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE in allowed


def _is_authority(one: x509.Certificate) -> bool:
    constraints = _extension(one, x509.BasicConstraints)
    return constraints is not None and constraints.ca


def _extended_usages(one: x509.Certificate) -> list[x509.ObjectIdentifier] | None:
    """The extended usages of a certificate; None if it has no such extension, which allows every usage."""
    usages = _extension(one, x509.ExtendedKeyUsage)
    return None if usages is None else list(usages)


def _extension(one: x509.Certificate, kind: type[Kind]) -> Kind | None:
    try:
        return one.extensions.get_extension_for_class(kind).value
    except x509.ExtensionNotFound:
        return None
