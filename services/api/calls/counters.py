"""Counts calls and probes in plain numbers, so that neither needs the metrics library."""

from __future__ import annotations

from collections import Counter
from typing import Final

from quorate.wire.errors import EtcdError

VERSIONS_MAX: Final = 32  # of clients; any further version is counted as unknown
UNKNOWN: Final = "unknown"


class Tally:
    """Counts of one method as plain numbers. A labelled counter of a metrics library would cost more than the rest of a
    call here.
    """

    __slots__ = ("failed", "ok", "received", "sent", "started")

    def __init__(self) -> None:
        self.started = 0
        self.received = 0  # messages of streams; for unary calls `started` is used
        self.sent = 0  # messages of streams; for unary calls `ok` is used
        self.ok = 0
        self.failed: dict[int, int] = {}  # by gRPC code

    def finished(self, error: EtcdError | None) -> None:
        """Count the end of a call."""
        if error:
            self.failed[error.code] = self.failed.get(error.code, 0) + 1
        else:
            self.ok += 1


class Traffic:
    """Bytes of all gRPC connections."""

    __slots__ = ("received_bytes", "sent_bytes")

    def __init__(self) -> None:
        self.received_bytes = 0
        self.sent_bytes = 0


class Outcomes:
    """The outcomes of all probes of a worker."""

    def __init__(self) -> None:
        self.health: Counter[bool] = Counter()  # answers of /health
        self.checks: Counter[tuple[str, str, bool]] = Counter()  # by kind, name and outcome
        self.latest: dict[tuple[str, str], bool] = {}

    def count_check(self, kind: str, name: str, passed: bool) -> None:
        """Count a check of /livez or /readyz."""
        self.checks[kind, name, passed] += 1
        self.latest[kind, name] = passed


class RequestCounts:
    """The number of calls from clients of one API version."""

    __slots__ = ("streams", "unary")

    def __init__(self) -> None:
        self.unary = 0
        self.streams = 0


class RequestsByVersion:
    """The calls of a worker, by the API version of their clients."""

    def __init__(self) -> None:
        self.found: dict[str, RequestCounts] = {}

    def of(self, version: str) -> RequestCounts:
        """The counts for this `client-api-version`."""
        if version not in self.found and len(self.found) >= VERSIONS_MAX:
            version = UNKNOWN
        return self.found.setdefault(version or UNKNOWN, RequestCounts())


# One per process, because contexts belong to no part of the worker and end with their connection.
REQUESTS: Final = RequestsByVersion()
