"""The metrics of this process under etcd's names. The loop keeps plain counters; they are read when metrics are
requested.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from quorate.consensus.loop.storage_stream import StreamState
from quorate.consensus.member import LocalMember
from quorate.consensus.peers.snapshot_transfer import SnapshotReceiver
from quorate.consensus.peers.traffic import RoundTrips
from quorate.consensus.peers.transport import RETRY_S_MAX, Peers
from quorate.consensus.raft.messages import NOBODY
from quorate.node.metrics import Metric, counter, gauge, histogram, render
from quorate.wire import system

if TYPE_CHECKING:
    from quorate.node.tls.expiry import Expiry  # it loads cryptography, which only TLS needs

DIALLED_S: Final = 3 * RETRY_S_MAX  # a member that has just returned is dialled again within this time


class ConsensusMetrics:
    """Collects metrics from the parts of a running member."""

    def __init__(
        self,
        member: LocalMember,
        peers: Peers,
        receiver: SnapshotReceiver,
        round_trips: RoundTrips,
        expiry: Expiry | None,
    ) -> None:
        self._member = member
        self._driver = member.driver
        self._peers = peers
        self._receiver = receiver
        self._round_trips = round_trips
        self._expiry = expiry

    def render(self) -> bytes:
        """The metrics in Prometheus' text format."""
        return render(self.collect()).encode()

    def collect(self) -> Iterator[Metric]:
        """Collect all current values."""
        yield from self._server()
        yield from self._log()
        yield from self._network()
        yield self._round_trip_times()
        yield self._lags()
        yield self._learners()
        yield from self._healing()
        yield from self._levels()
        yield from self._faults()
        if self._expiry is not None:
            yield from self._expiry.collect()

    def _server(self) -> Iterator[Metric]:
        driver = self._driver
        core, own, stream, reads = driver.core, driver.replica.own, driver.stream, driver.reads
        promotions = self._member.calls.promotions
        pending = core.last_index - core.commit_index + driver.proposals.waiting
        prefix = "etcd_server_"
        for family, name, text, value in (
            (gauge, "has_leader", "Whether or not a leader exists.", core.leader_id != NOBODY),
            (gauge, "is_leader", "Whether or not this member is a leader.", driver.replica.is_leader),
            (gauge, "is_learner", "Whether or not this member is a learner.", own is not None and own.is_learner),
            (counter, "leader_changes_seen", "The number of leader changes seen.", driver.roles.leader_changes),
            (counter, "heartbeat_send_failures", "Ticks that came late, so that heartbeats did.", driver.slow_ticks),
            (gauge, "proposals_committed_total", "The committed log index.", core.commit_index),
            (gauge, "proposals_applied_total", "The applied log index.", stream.applied_index),
            (gauge, "proposals_pending", "Entries and chunks that are not committed yet.", pending),
            (counter, "proposals_failed", "Chunks of proposals that were refused.", driver.proposals.failed),
            (counter, "read_indexes_failed", "Chunks of reads that were refused.", reads.failed),
            (counter, "slow_read_indexes", "Chunks of reads that were not confirmed in time.", reads.late),
            (
                gauge,
                "snapshot_apply_in_progress_total",
                "Whether storage is taking over an image.",
                stream.state is StreamState.INSTALLING,
            ),
            (counter, "learner_promote_successes", "Learners promoted.", promotions.succeeded),
        ):
            yield family(prefix + name, text, value=value)
        refused = gauge(prefix + "learner_promote_failures", "Learners that could not be promoted.", labels=["Reason"])
        for reason, count in sorted(promotions.failed.items()):
            refused.add([reason], count)
        yield refused
        server_id = gauge(prefix + "id", "The member id.", labels=["server_id"])
        server_id.add([f"{driver.member_id:x}"], 1)
        yield server_id
        if driver.membership.cluster_version:
            version = gauge("etcd_cluster_version", "The cluster version.", labels=["cluster_version"])
            version.add([driver.membership.cluster_version.rpartition(".")[0]], 1)
            yield version

    def _learners(self) -> Metric:
        count = sum(member.is_learner for member in self._driver.membership.members.values())
        return gauge("quorate_learners", "Members that wait for their promotion.", value=count)

    def _levels(self) -> Iterator[Metric]:
        yield gauge(
            "quorate_feature_level",
            "The level of features that the cluster uses; members that do not know it get no new data.",
            value=self._driver.membership.level.number,
        )
        yield gauge(
            "quorate_members_too_old",
            "Connected members that do not know this level.",
            value=len(self._member.gate.too_old()),
        )

    def _faults(self) -> Iterator[Metric]:
        full = gauge("quorate_disk_full", "Whether a full disk makes this member refuse writes.", labels=["of"])
        full.add(["log"], not self._driver.space.has_space)
        yield full
        one_way = gauge(
            "quorate_peer_url_unreachable", "Whether a connected member cannot be dialled at its URL.", labels=["To"]
        )
        for member_id, peer in self._peers.peers.items():
            is_settled = peer.active_since is not None and system.clock.monotonic() - peer.active_since > DIALLED_S
            is_dialled = any(link.outgoing for link in peer.links.values())
            one_way.add([f"{member_id:x}"], is_settled and not is_dialled and bool(peer.complaints))
        yield one_way

    def _healing(self) -> Iterator[Metric]:
        yield gauge(
            "quorate_recovering",
            "Whether this member lost its log or its database and has not got it back yet.",
            value=self._member.rejoining.is_recovering or self._member.rebuilding.is_waiting,
        )
        recoveries = counter("quorate_recoveries", "How often this member got back what was damaged.", labels=["what"])
        recoveries.add(["log"], self._member.rejoining.recoveries)
        recoveries.add(["database"], self._member.rebuilding.rebuilt)
        yield recoveries

    def _log(self) -> Iterator[Metric]:
        wal = self._driver.wal
        yield wal.syncs.metric("etcd_disk_wal_fsync_duration_seconds", "How long the log waits for the disk.")
        yield wal.writes.metric("etcd_disk_wal_write_duration_seconds", "Writes to the log, without the wait.")
        yield gauge("etcd_disk_wal_write_bytes_total", "Bytes written to the log.", value=wal.written_bytes)

    def _round_trip_times(self) -> Metric:
        times = histogram("etcd_network_peer_round_trip_time_seconds", "Round trips between members.", labels=["To"])
        for member_id, durations in self._round_trips.durations.items():
            times.add_buckets([f"{member_id:x}"], durations.cumulated(), durations.total)
        return times

    def _lags(self) -> Metric:
        """Empty on members that do not lead."""
        core = self._driver.core
        behind = gauge(
            "quorate_member_entries_behind", "Log entries that a member lacks; only on the leader.", labels=["To"]
        )
        for member_id, progress in core.progress().items():
            behind.add([f"{member_id:x}"], max(0, core.last_index - progress.match_index))
        return behind

    def _network(self) -> Iterator[Metric]:
        local = f"{self._driver.member_id:x}"
        prefix = "etcd_network_"
        known = gauge(prefix + "known_peers", "The other members.", labels=["Local", "Remote"])
        active = gauge(prefix + "active_peers", "Connected members.", labels=["Local", "Remote"])
        lost = counter(prefix + "disconnected_peers", "Connections that were lost.", labels=["Local", "Remote"])
        sent = counter(prefix + "peer_sent_bytes", "Bytes sent to a member.", labels=["To"])
        received = counter(prefix + "peer_received_bytes", "Bytes a member sent.", labels=["From"])
        failed = counter(prefix + "peer_sent_failures", "Messages that were dropped.", labels=["To"])
        for member_id, peer in self._peers.peers.items():
            remote = f"{member_id:x}"
            known.add([local, remote], 1)
            active.add([local, remote], peer.active_since is not None)
            lost.add([local, remote], peer.disconnects)
            sent.add([remote], self._peers.sent_bytes(member_id))
            received.add([remote], self._peers.received_bytes(member_id))
            failed.add([remote], peer.sent_failures)
        yield from (known, active, lost, sent, received, failed)
        for name, text, value in (
            ("snapshot_send_success", "Snapshots sent to members.", self._driver.snapshots.sent),
            ("snapshot_send_failures", "Snapshots that could not be sent.", self._driver.snapshots.send_failures),
            ("snapshot_receive_success", "Snapshots received from members.", self._receiver.received),
        ):
            yield counter(prefix + name, text, value=value)
        for name, text, durations in (
            ("save_total", "Receiving an image and making it durable.", self._receiver.saves),
            ("fsync", "Waiting for the disk after receiving an image.", self._receiver.syncs),
        ):
            yield durations.metric(f"etcd_snap_db_{name}_duration_seconds", text)
