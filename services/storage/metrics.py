"""The metrics of this process under etcd's names: plain counters, read on request."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.node.metrics import Metric, counter, gauge, histogram, of_process, render
from quorate.proto import rpc_pb2
from quorate.storage.db.upkeep import Vacuum
from quorate.storage.machine.apply import Applier
from quorate.storage.machine.state import State
from quorate.storage.mvcc.compaction import Compaction
from quorate.storage.read_requests import ReadHandler
from quorate.storage.reads.readers import Readers


class StorageMetrics:
    """Collects metrics from the parts of the running process."""

    def __init__(
        self,
        state: State,
        applier: Applier,
        reads: ReadHandler,
        compaction: Compaction,
        readers: Readers,
        vacuum: Vacuum,
        slow_applies: int,
    ) -> None:
        self._state = state
        self._applier = applier
        self._reads = reads
        self._compaction = compaction
        self._readers = readers
        self._vacuum = vacuum
        self._slow_applies = slow_applies

    def render(self) -> bytes:
        """Prometheus' text format."""
        return render(self.collect()).encode()

    def collect(self) -> Iterator[Metric]:
        """All metrics with their current values."""
        yield counter(
            "etcd_server_slow_apply", "Entries that took longer to apply than expected.", value=self._slow_applies
        )
        yield from self._mvcc()
        yield from self._debugging()
        yield from self._leases_and_alarms()
        yield from self._disk()
        yield from of_process()

    def _mvcc(self) -> Iterator[Metric]:
        prefix = "etcd_mvcc_"
        database = self._state.store.database
        for name, text, value in (
            ("db_total_size_in_bytes", "Size of the database file.", database.size_bytes),
            ("db_total_size_in_use_in_bytes", "Size of the database without free pages.", database.size_in_use_bytes),
            ("db_open_read_transactions", "Reads on reader threads.", self._readers.running),
        ):
            yield gauge(prefix + name, text, value=value)
        counts = self._applier.counts
        for name, count in (counts | {"txn": counts["txn"] + self._reads.txns, "range": self._reads.ranges}).items():
            yield counter(prefix + name, f"Operations of the kind {name}.", value=count)

        yield self._range_durations()
        times = self._state.hashes
        yield times.whole_seconds.metric(prefix + "hash_duration_seconds", "Hashing everything.")
        yield times.revision_seconds.metric(prefix + "hash_rev_duration_seconds", "Hashing a revision.")

    def _range_durations(self) -> Metric:
        reads, later = self._reads, self._readers.range_seconds
        family = histogram(
            "etcd_server_range_duration_seconds", "Ranges. Reads of one key count as 0 s.", labels=["success"]
        )
        quick = reads.ranges - reads.timed_ranges
        pairs = zip(reads.range_seconds.cumulated(), later.cumulated(), strict=True)
        good = [(bound, quick + count + slow) for (bound, count), (_, slow) in pairs]
        family.add_buckets(["true"], good, reads.range_seconds.total + later.total)
        if (failed := reads.failed_range_seconds).total:
            family.add_buckets(["false"], failed.cumulated(), failed.total)
        return family

    def _debugging(self) -> Iterator[Metric]:
        prefix = "etcd_debugging_mvcc_"
        store = self._state.store
        compaction = self._compaction
        for name, text, value in (
            ("keys_total", "Live keys.", len(store.index.live)),
            ("current_revision", "The current revision.", store.revision),
            ("compact_revision", "The compact revision, -1 for none.", store.compact_revision),
            ("total_put_size_in_bytes", "Keys and values put.", self._applier.put_bytes),
            ("db_compaction_last", "Unix time at which a compaction ended, 0 for never.", compaction.ended_at),
        ):
            yield gauge(prefix + name, text, value=value)
        yield counter(
            prefix + "db_compaction_keys", "Records that compaction dropped.", value=compaction.records_dropped
        )
        yield compaction.slice_ms.metric(prefix + "db_compaction_pause_duration_milliseconds", "A slice of compaction.")
        yield compaction.total_ms.metric(prefix + "db_compaction_total_duration_milliseconds", "A whole compaction.")

    def _leases_and_alarms(self) -> Iterator[Metric]:
        state = self._state
        lessor = state.lessor
        for name, value in (("granted", lessor.granted), ("revoked", lessor.revoked), ("renewed", lessor.renewed)):
            yield counter(f"etcd_debugging_lease_{name}", f"Leases {name}.", value=value)
        yield lessor.ttls.metric("etcd_debugging_lease_ttl_total", "TTL of leases in seconds.")
        yield counter("etcd_debugging_server_lease_expired", "Leases expired.", value=lessor.expired)
        yield gauge("etcd_debugging_auth_revision", "The auth revision.", value=state.auth.revision)
        yield gauge("etcd_server_quota_backend_bytes", "The quota, 0 for none.", value=state.space.quota_bytes or 0)
        alarms = gauge("etcd_debugging_server_alarms", "Alarms that are on.", labels=["server_id", "alarm_type"])
        for kind, member_id in sorted(state.alarms.active):
            alarms.add([f"{member_id:x}", rpc_pb2.AlarmType.DESCRIPTOR.values_by_number[kind].name], 1)
        yield alarms

    def _disk(self) -> Iterator[Metric]:
        prefix = "etcd_disk_"
        database = self._state.store.database
        full = gauge("quorate_disk_full", "Whether a full disk makes this member refuse writes.", labels=["of"])
        full.add(["database"], self._state.space.disk_is_full)
        yield full
        for name, text, durations in (
            ("commit", "A transaction of the database.", database.commit_seconds),
            ("snapshot", "An image of the database.", self._readers.snapshot_seconds),
            ("defrag", "Giving free space of the database back.", self._vacuum.seconds),
        ):
            yield durations.metric(f"{prefix}backend_{name}_duration_seconds", text)
        yield gauge(prefix + "defrag_inflight", "Whether space is given back.", value=self._vacuum.is_due)
