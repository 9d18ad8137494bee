"""When to compact automatically, by etcd's rules (flags --auto-compaction-mode and -retention). Pure.

`periodic` keeps the history of a retention time. The interval is the retention time, but at most one hour. The policy
notes the revision ten times per interval. Once per interval it compacts everything older than the retention time, for
the first time when that time has passed since the start. `revision` keeps a number of revisions and checks every five
minutes. Every member notes revisions, so that a new leader knows the past ones. Only the leader compacts.
"""

from __future__ import annotations

from collections import deque
from typing import Final, Protocol

from quorate.node.settings.go_values import duration_ns

HOUR_S: Final = 3600.0
SAMPLES_PER_INTERVAL: Final = 10
FIRST_REVISION: Final = 1  # of an empty store
CHECK_S: Final = 300.0  # in mode `revision`


class Policy(Protocol):
    """Decides when to compact. Called regularly; `due` returns the revision to compact to now, or 0."""

    def due(self, now: float, revision: int, compact_revision: int, is_leader: bool) -> int:
        """The revision to compact to, 0 for none. `now` is monotonic time in seconds; the revisions are the store's."""
        ...


class Never:
    """Automatic compaction is off."""

    def due(self, _now: float, _revision: int, _compact_revision: int, _is_leader: bool) -> int:
        return 0


class Periodic:
    """Keeps `retention_seconds` of history."""

    def __init__(self, retention_seconds: float, now: float) -> None:
        self._retention = retention_seconds
        self._interval = min(retention_seconds, HOUR_S)
        self._samples: deque[tuple[float, int]] = deque()  # (second, revision); the first may predate the retention
        self._next_sample = now
        self._not_before = now

    def due(self, now: float, revision: int, compact_revision: int, is_leader: bool) -> int:
        if now < self._next_sample:
            return 0
        self._next_sample = now + self._interval / SAMPLES_PER_INTERVAL
        samples = self._samples
        samples.append((now, revision))
        while len(samples) > 1 and samples[1][0] <= now - self._retention:
            samples.popleft()
        then, oldest = samples[0]
        is_old = then <= now - self._retention
        if not is_leader or not is_old or now < self._not_before or oldest <= max(FIRST_REVISION, compact_revision):
            return 0
        self._not_before = now + self._interval
        return oldest


class ByRevisions:
    """Keeps the last `retention` revisions."""

    def __init__(self, retention: int, now: float) -> None:
        self._retention = retention
        self._next_check = now + CHECK_S

    def due(self, now: float, revision: int, compact_revision: int, is_leader: bool) -> int:
        if now < self._next_check:
            return 0
        self._next_check = now + CHECK_S
        target = revision - self._retention
        return target if is_leader and target > max(0, compact_revision) else 0


def policy(mode: str, retention: str, now: float) -> Policy:
    """The policy for checked settings. The retention is a number of revisions, a number of hours or a duration; 0
    disables it.
    """
    if mode == "revision":
        return ByRevisions(int(retention), now) if int(retention) else Never()
    seconds = int(retention) * HOUR_S if retention.isdigit() else duration_ns(retention) / 1e9
    return Periodic(seconds, now) if seconds else Never()
