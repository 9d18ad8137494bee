"""Remaining validity of the certificates in use: days as metrics, and a warning in the log before they expire."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final

from cryptography import x509

from quorate.node import logs
from quorate.node.metrics import Metric, gauge
from quorate.node.tls.contexts import loaded_certificates
from quorate.node.tls.policy import TlsSettings

log = logs.named("tls")

WARN_BEFORE: Final = timedelta(days=30)
WARN_FRACTION: Final = 3  # warn in the last third of a short certificate's life
CHECK_EVERY_S: Final = 24 * 3600.0


class Expiry:
    """The certificates of one side of this process."""

    def __init__(self, side: str, files: TlsSettings) -> None:
        named = (files.cert_file, files.client_cert_file, files.trusted_ca_file)
        self._side = side
        self._paths = [path for path in dict.fromkeys(named) if path]

    def collect(self) -> Iterator[Metric]:
        """Days left of the first certificate to expire in each file, negative when it has expired, and its life."""
        family = gauge(
            "quorate_certificate_days_left",
            "Days until a certificate in use expires.",
            labels=["side", "file"],
        )
        life = gauge(
            "quorate_certificate_days_valid", "Whole life of a certificate in use, in days.", labels=["side", "file"]
        )
        now = datetime.now(UTC)
        for path in self._paths:
            certificate = _read(path)
            if certificate is not None:
                left = certificate.not_valid_after_utc - now
                family.add([self._side, path], round(left / timedelta(days=1), 3))
                valid = certificate.not_valid_after_utc - certificate.not_valid_before_utc
                life.add([self._side, path], round(valid / timedelta(days=1), 3))
        yield from (family, life)

    def warn(self, now: datetime | None = None) -> None:
        """Log a line for each certificate that expires soon or has expired."""
        moment = now or datetime.now(UTC)
        for path in self._paths:
            certificate = _read(path)
            if certificate is None:
                continue
            ends, life = (
                certificate.not_valid_after_utc,
                certificate.not_valid_after_utc - certificate.not_valid_before_utc,
            )
            fields = {"side": self._side, "file": path, "not-after": ends.isoformat()}
            if ends <= moment:
                log.error("certificate has expired", **fields)
            elif ends - moment < min(WARN_BEFORE, life / WARN_FRACTION):
                log.warn("certificate expires soon", days_left=(ends - moment).days, **fields)

    async def watch(self) -> None:
        """Check now and once a day, until cancelled."""
        while True:
            self.warn()
            await asyncio.sleep(CHECK_EVERY_S)


def _read(path: str) -> x509.Certificate | None:
    """The first to expire among the certificates in use from a file. The file may be newer, if its load failed."""
    certificates = []
    for block in loaded_certificates(path):
        with suppress(ValueError, x509.InvalidVersion):
            certificates.append(x509.load_der_x509_certificate(block))
    return min(certificates, key=lambda one: one.not_valid_after_utc, default=None)
