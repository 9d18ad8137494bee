"""Enforces the limits of users on this member.

An allowance is one number for each rate: the time until which the admitted load has used up that rate (the generic cell
rate algorithm). A user may be BURST_S ahead of the present. The size of an answer is known only afterwards, so it is a
debt that delays later calls.

The workers of a member share these numbers in a file of the run directory, without a lock. If two of them update one
at the same instant, one call is not counted.
"""

from __future__ import annotations

import math
import mmap
import os
import zlib
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Final, cast

from quorate.api.calls.downloads import Download
from quorate.api.calls.protocols import Done, DoneInParts, InParts, accepting_parts, accepts_parts
from quorate.node import logs
from quorate.proto.rpc_pb2 import AlarmRequest, RangeRequest
from quorate.wire.errors import TOO_MANY_REQUESTS, Code, EtcdError
from quorate.wire.limits import LIMITS_MAX, Limit, Limits

log = logs.named("api")

# etcd declares this code for the text, though its server sends UNKNOWN when it is overloaded.
OVER_LIMIT: Final = EtcdError.of(Code.RESOURCE_EXHAUSTED, TOO_MANY_REQUESTS.text)
BURST_S: Final = 1.000001  # the load of one second may come at once; the rest covers errors of rounding
DEBT_S_MAX: Final = 60.0  # one large answer delays the next call by at most this time
PLACES: Final = 8 * LIMITS_MAX
PLACE_BYTES: Final = 16  # two times


def _any(_request: bytes) -> bool:
    return True


def is_health_key(key: bytes) -> bool:
    """`etcdctl endpoint health` reads `health`, and Kubernetes reads `health` below its prefix."""
    return key == b"health" or key.endswith(b"/health")


def _reads_health_key(request: bytes) -> bool:
    read = RangeRequest.FromString(request)
    return not read.range_end and is_health_key(read.key)


def lists_alarms(request: bytes) -> bool:
    """Whether a call of Alarm changes nothing."""
    return AlarmRequest.FromString(request).action == AlarmRequest.GET


PROBES: Final[Mapping[str, Callable[[bytes], bool]]] = {  # method: whether a request is one of a health check
    "/etcdserverpb.Maintenance/Status": _any,
    "/etcdserverpb.Maintenance/Alarm": lists_alarms,
    "/etcdserverpb.Cluster/MemberList": _any,
    "/etcdserverpb.KV/Range": _reads_health_key,
}


class Allowance:
    """The limit of one user, and how much of it is used."""

    __slots__ = ("_byte_s", "_call_s", "_now", "_used")

    def __init__(self, limit: Limit, used: memoryview[float], now: Callable[[], float]) -> None:
        self._call_s = 1 / limit.calls_per_s if limit.calls_per_s else 0.0
        self._byte_s = 1 / limit.bytes_per_s if limit.bytes_per_s else 0.0
        self._used = used  # until when: by calls, by bytes
        self._now = now

    def admit(self, request_bytes: int) -> str:
        """Count a call and return nothing, or return the rate that it exceeds: `calls` or `bytes`."""
        now, used = self._now(), self._used
        if max(used) > now + 2 * DEBT_S_MAX:  # left from before a restart of the machine
            used[0] = used[1] = now
        after = max(used[0], now) + self._call_s
        if self._call_s and after > now + BURST_S:
            return "calls"
        if self._byte_s and used[1] > now + BURST_S:
            return "bytes"
        used[0] = after
        self.charge(request_bytes)
        return ""

    @property
    def wait_s(self) -> int:
        """Whole seconds until a call is admitted again, at least one."""
        return max(1, math.ceil(self._used[1] - self._now() - BURST_S))

    def charge(self, size_bytes: int) -> None:
        """Count bytes of an admitted call."""
        if self._byte_s:
            now = self._now()
            self._used[1] = min(max(self._used[1], now) + size_bytes * self._byte_s, now + DEBT_S_MAX)

    def charging(self, done: Done) -> Done:
        """Wrap `done`, so that the answer is counted."""
        if not self._byte_s:
            return done
        answer = partial(self._answer, cast(DoneInParts, done))
        return answer if accepts_parts(done) else lambda error, body: answer(error, body)

    @accepting_parts
    def _answer(self, done: DoneInParts, error: EtcdError | None, body: InParts) -> None:
        if isinstance(body, Download):
            self.charge(body.size_bytes)
        else:
            self.charge(sum(map(len, body)) if isinstance(body, list) else len(body))
        done(error, body)


class Limiter:
    """The allowances of all users with a limit. `shared` is the file of a member with several workers."""

    def __init__(self, now: Callable[[], float], shared: Path | None = None) -> None:
        self.limits: Limits = {}
        self.allowances: dict[str, Allowance] = {}  # by user
        self.refused = {"calls": 0, "bytes": 0}  # by the rate that was exceeded
        self._now = now
        self._shared = shared
        self._used: memoryview[float] | None = None  # from the first limit on

    def replace(self, limits: Limits) -> None:
        """Enforce these limits. Each has the same place in all workers, and a changed limit usually a fresh one."""
        self.limits = limits
        self.allowances = {}
        taken: set[int] = set()
        for user, limit in sorted(limits.items()):
            if self._used is None:
                self._used = self._memory().cast("d")
            place = zlib.crc32(repr((user, *limit)).encode()) % PLACES
            while place in taken:
                place = (place + 1) % PLACES
            taken.add(place)
            self.allowances[user] = Allowance(limit, self._used[2 * place : 2 * place + 2], self._now)

    def _memory(self) -> memoryview:
        size = PLACES * PLACE_BYTES
        if self._shared is not None:
            try:
                with self._shared.open("a+b") as file:
                    os.posix_fallocate(file.fileno(), 0, size)  # a write to a hole of a full disk would be fatal
                    return memoryview(mmap.mmap(file.fileno(), size))
            except OSError as error:
                log.warn("this api worker enforces the limits without the others", error=str(error))
        return memoryview(bytearray(size))
