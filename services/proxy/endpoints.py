"""The proxy's endpoints, from flags or DNS. Those from DNS are verified by their certificates unless disabled."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Sequence
from typing import Final

from quorate.node import logs, srv
from quorate.node.srv import SrvRecord

log = logs.named()

PROBE_S: Final = 3.0


class BadEndpoint(Exception):
    """An endpoint that is not host:port, or a domain without endpoints. The message is one sentence."""


def given(words: Sequence[str]) -> list[SrvRecord]:
    """Parse endpoints of the forms `host:port` and `scheme://host:port`; BadEndpoint for anything else."""
    targets = []
    for word in words:
        scheme, _, rest = word.rpartition("://")
        host, colon, port = rest.rstrip("/").rpartition(":")
        if not colon or not port.isdigit() or not 0 < int(port) < 65536:
            raise BadEndpoint(f"error parsing endpoint {word!r}: address needs a host and a port")
        targets.append(SrvRecord(host.strip("[]") or "localhost", int(port), 0, 0, secure=scheme == "https"))
    return targets


def discovered(domain: str, suffix: str, *, insecure: bool, ca_file: str) -> list[SrvRecord]:
    """The endpoints in the domain's SRV records. Unless `insecure`, only those with a valid certificate for the domain,
    signed by the CA in `ca_file` or by one that the system trusts. BadEndpoint if there is no record.
    """
    try:
        found = srv.clients(domain, suffix)
    except srv.NoRecords as reason:
        raise BadEndpoint(f"failed to discover endpoints of {domain}: {reason}") from None
    log.info("discovered cluster from SRV", **{"srv-server": domain, "endpoints": [target.url for target in found]})
    if insecure:
        return found
    context = ssl.create_default_context(cafile=ca_file or None)
    good = [target for target in found if _is_verified(target, domain, context)]
    log.info("using validated SRV endpoints", **{"srv-server": domain, "endpoints": [target.url for target in good]})
    return good


def _is_verified(target: SrvRecord, domain: str, context: ssl.SSLContext) -> bool:
    if not target.secure:
        log.warn("endpoint is insecure; ignoring it", endpoint=target.url)
        return False
    try:
        with (
            socket.create_connection((target.host, target.port), PROBE_S) as plain,
            context.wrap_socket(plain, server_hostname=domain),
        ):
            return True
    except OSError as error:
        log.warn("endpoint cannot be verified; ignoring it", endpoint=target.url, error=str(error))
        return False
