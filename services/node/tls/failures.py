"""Reasons of failed handshakes in Go's words, logged once per cause instead of once per attempt."""

from __future__ import annotations

import re
import ssl
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from quorate.node.logs import Log

NOT_TLS: Final = "tls: first record does not look like a TLS handshake"
HANDSHAKE_TIMEOUT: Final = "tls: handshake timeout"
CLOSED: Final = "EOF"

LOG_EVERY_S: Final = 10.0  # between two lines of one cause; refusals in between are counted
CAUSES_MAX: Final = 100  # causes remembered at a time; a text may hold a value from the client, such as a serial number

_VERIFICATION: Final = {  # OpenSSL's verify codes
    2: "x509: certificate signed by unknown authority",
    9: "x509: certificate has expired or is not yet valid: it is not yet valid",
    10: "x509: certificate has expired or is not yet valid: it has expired",
    18: "x509: certificate signed by unknown authority: it is self-signed",
    19: "x509: certificate signed by unknown authority: a CA in its chain is self-signed and not trusted",
    20: "x509: certificate signed by unknown authority",
    21: "x509: certificate signed by unknown authority",
    26: "x509: certificate specifies an incompatible key usage",
}
_REASONS: Final = {  # OpenSSL's reason codes
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "tls: client didn't provide a certificate",
    "HTTP_REQUEST": NOT_TLS,
    "WRONG_VERSION_NUMBER": NOT_TLS,
    "UNSUPPORTED_PROTOCOL": "tls: client offered only unsupported versions",
    "NO_SHARED_CIPHER": "tls: no cipher suite supported by both client and server",
    "UNEXPECTED_EOF_WHILE_READING": CLOSED,
}
_PLACE: Final = re.compile(r"\s*\(_ssl\.c:\d+\)")


def explain(error: BaseException) -> str:
    """One sentence without OpenSSL's source lines. Other errors keep their own text."""
    if isinstance(error, ssl.SSLCertVerificationError):
        known = _VERIFICATION.get(error.verify_code)
        return f"tls: failed to verify certificate: {known or error.verify_message}"
    if isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError | BrokenPipeError):  # the last with Python 3.15
        return CLOSED
    if isinstance(error, TimeoutError):
        return HANDSHAKE_TIMEOUT if "handshake" in str(error) else str(error) or "timed out"
    if isinstance(error, ssl.SSLError):
        reason = error.reason or ""
        if "ALERT_" in reason:
            return f"remote error: tls: {reason.partition('ALERT_')[2].lower().replace('_', ' ')}"
        return _REASONS.get(reason) or f"tls: {reason.lower().replace('_', ' ') or _PLACE.sub('', str(error))}"
    if isinstance(error, OSError) and error.strerror and error.filename is None:
        return error.strerror.lower()
    return str(error) or type(error).__name__


@dataclass(slots=True)
class _Logged:
    at: float
    suppressed: int = 0


class Refusals:
    """The log of refused connections."""

    def __init__(self, log: Log, message: str, now: Callable[[], float] = time.monotonic) -> None:
        self._log = log
        self._message = message
        self._now = now
        self._logged: dict[str, _Logged] = {}

    def report(self, address: str, cause: str) -> None:
        """Log a refused connection, unless a line with the same cause was logged recently."""
        now = self._now()
        logged = self._logged.get(cause)
        if logged is not None and now - logged.at < LOG_EVERY_S:
            logged.suppressed += 1
            return
        if logged is None and len(self._logged) >= CAUSES_MAX:
            self._logged.clear()
        self._logged[cause] = _Logged(now)
        fields: dict[str, object] = {"remote-addr": address, "error": cause}
        if logged is not None and logged.suppressed:
            fields["suppressed"] = logged.suppressed
        self._log.warn(self._message, **fields)
