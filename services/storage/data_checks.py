"""Carries out the comparisons of data that came through the log: hashes this member's history on a reader thread.

`corruption` has the schedule and compares the reports.
"""

from __future__ import annotations

from quorate.storage.machine.apply import Applier
from quorate.storage.machine.corruption import REPORT, Corruption
from quorate.storage.mvcc import hashkv
from quorate.storage.mvcc.hashkv import HashTimes
from quorate.storage.reads.readers import Readers
from quorate.storage.reads.scans import Task
from quorate.wire.messages import MAIN_SHIFT


class DataChecks:
    """Hashes are added to `reports`, which are proposed."""

    def __init__(
        self, applier: Applier, corruption: Corruption, readers: Readers, times: HashTimes, reports: list[bytes]
    ) -> None:
        self._applier = applier
        self._corruption = corruption
        self._readers = readers
        self._times = times
        self._reports = reports

    def begin(self, now: float) -> None:
        """Begin the applied checks, and pass the applied reports on."""
        applier = self._applier
        for index, revision, compact_revision in applier.data_checks:
            self._corruption.begun(index, now)
            self._readers.submit(self._reports.append, self._report(index, revision, compact_revision))
        for body in applier.data_reports:
            self._corruption.report(body, now)
        applier.data_checks.clear()
        applier.data_reports.clear()

    def _report(self, index: int, revision: int, compact_revision: int) -> Task:
        path, member_id = self._applier.store.database.path, self._applier.headers.member_id

        def work() -> bytes:
            end = revision + 1 << MAIN_SHIFT
            value = hashkv.timed(lambda: hashkv.hash_kv(path, compact_revision, end), self._times.revision_seconds)
            return REPORT.pack(index, member_id, value)

        return Task(max(0, compact_revision), work)
