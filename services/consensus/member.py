"""Assembles this member from its log: the core, the driver, and the tasks beside the log."""

from __future__ import annotations

import random
from collections.abc import Callable, MutableSequence
from typing import NamedTuple

from quorate.consensus.cluster.attributes import AttributePublisher, LevelWatch
from quorate.consensus.cluster.calls import ClusterCalls, Reports
from quorate.consensus.cluster.handover import Facts, Fitness, Resignation
from quorate.consensus.cluster.inquiries import Inquiries
from quorate.consensus.cluster.workers import Workers
from quorate.consensus.loop.driver import Driver
from quorate.consensus.loop.replica import Network, Times
from quorate.consensus.loop.rivals import HistoryStart
from quorate.consensus.loop.storage_stream import Disk
from quorate.consensus.members.membership import KnownMembers
from quorate.consensus.members.rules import Rules
from quorate.consensus.peers.frames import CallReply, ConditionMessage, ForwardedCall
from quorate.consensus.raft.core import RaftCore
from quorate.consensus.raft.log import ALL_BYTES
from quorate.consensus.raft.messages import RaftConfig
from quorate.consensus.recovery import lost_database, lost_log
from quorate.consensus.recovery.lost_database import Rebuilding
from quorate.consensus.recovery.lost_log import Rejoining
from quorate.consensus.recovery.replacement import Replacing
from quorate.consensus.start.bootstrap import Start
from quorate.node.places import RESTORED_FROM
from quorate.node.settings.config import Config
from quorate.wire import levels, system
from quorate.wire.messages import ClusterOp, Kind
from quorate.wire.sockets import Channel, Endpoint


class Host(NamedTuple):
    """The tasks that a member leaves to its process."""

    on_removed: Callable[[], None] = lambda: None
    read_metrics: Callable[[], bytes] = bytes
    traffic: Callable[[], str] = str  # JSON for the v2 API
    delivered: MutableSequence[int] | None = None  # `scoreboard.delivered`


def recover(config: Config, start: Start, rng: random.Random) -> tuple[RaftCore, KnownMembers]:
    """The core and the members as of the commit index. Everything before the log's beginning counts as committed."""
    wal, meta = start.wal, start.meta
    state = wal.hard_state._replace(commit=max(wal.hard_state.commit, wal.first_index() - 1))
    base = max(state.commit, meta.membership.index)
    members = KnownMembers.recovered(meta.membership, wal.recovered, base)
    election_ticks = config.election_timeout // config.heartbeat_interval
    core = RaftCore(
        RaftConfig(id=meta.member_id, election_ticks=election_ticks, pre_vote=config.pre_vote),
        rng,
        hard_state=state,
        conf_state=members.current.conf,
        base_index=base,
        base_term=wal.term(base),
        entries=wal.entries(base + 1, wal.last_index + 1, ALL_BYTES) if wal.last_index > base else (),
        storage=wal,
        applied_index=base,
    )
    return core, members


class LocalMember:
    """The driver, and the parts for cluster calls, attributes, recovery and handover. Runs from `driver.start` on."""

    def __init__(
        self,
        config: Config,
        start: Start,
        endpoint: Endpoint,
        network: Network,
        host: Host,
        rng: random.Random,
        known_level: int = levels.KNOWN,
    ) -> None:
        loop = system.running_loop()
        directory = start.wal.directory
        is_recovering = (directory / lost_log.MARK).exists()
        is_founded = start.is_new and not config.roster  # a roster's founder has asked the others, and has a new id
        origin = HistoryStart(start.begins_history, is_founded, config.database_path.with_name(RESTORED_FROM).exists())
        files = start.wal, start.meta, start.meta_files, config.database_path.parent
        disk = Disk(*files, start.is_new, is_recovering, origin, host.delivered)
        times = Times(config.heartbeat_interval / 1000, config.election_timeout / 1000)
        core, members = recover(config, start, rng)
        self.driver = driver = Driver(
            loop, endpoint, network, self, disk, core, members, times, config.snapshot_catchup_entries, known_level
        )
        replica, stream = driver.replica, driver.stream
        rules = Rules(config.strict_reconfig_check, config.max_learners)
        reports = Reports(lambda: stream.applied_index, self._problems, host.traffic, driver.snapshots.send)
        self.gate = LevelWatch(replica)
        self.calls = ClusterCalls(replica, rules, self.gate, driver.reads, driver.direct_reads, reports)
        self._workers = Workers(replica, endpoint)
        self.inquiries = Inquiries(loop, replica, stream.channel, self.calls.perform, driver.membership_currency)
        self.replacing = Replacing(loop, replica, self.calls)
        self.rejoining = Rejoining(replica, stream, self.calls, directory)
        self.rebuilding = Rebuilding(replica, stream)
        self._publisher = AttributePublisher(
            replica, self.gate, config.name, config.advertise_client_urls, driver.roles.on_published
        )
        self._fitness = Fitness(round(times.election_s / times.tick_s), times.election_s)
        self._resignation = Resignation(replica, stream, self._fitness)
        self._host = host

    def on_local_message(self, channel: Channel, kind: int, body: bytes) -> None:
        match kind:
            case Kind.CLUSTER_CALL:
                self.calls.on_call(channel, body)
            case Kind.CLIENTS:
                self._workers.relay(body)
            case Kind.METRICS_READ:
                channel.send(Kind.METRICS, body, self._host.read_metrics())
            case Kind.RESULTS:
                self.inquiries.on_results(body)
            case _:
                raise AssertionError(f"message {kind} is not for consensus")

    def on_peer_message(self, message: ForwardedCall | CallReply | ConditionMessage) -> None:
        if isinstance(message, ForwardedCall) and message.op == ClusterOp.CLIENTS:
            self._workers.deliver(message.from_id, message.body)
        elif isinstance(message, ForwardedCall | CallReply):
            self.calls.on_peer_call(message)
        else:
            self._resignation.receive(message, system.clock.monotonic())

    def on_tick(self, now: float) -> None:
        self._advance(now)
        self._resignation.tick(self._facts(now))

    def on_new_leader(self) -> None:
        """Publish this member at once, not at the next tick, because clients wait for it."""
        self._publisher.propose_missing(system.clock.monotonic())
        self.driver.schedule()

    def on_membership_change(self) -> None:
        self._advance(system.clock.monotonic())
        if self.driver.member_id in self.driver.membership.removed:
            self._host.on_removed()

    def _advance(self, now: float) -> None:
        self._workers.report_limits()  # before the answer to a change of them
        self.calls.check_waiting(now)
        self.gate.log_too_old()
        self._publisher.propose_missing(now)
        self.rejoining.advance(now)
        self.rebuilding.advance(now)

    def _problems(self) -> list[str]:
        """The problems of this member, for its status."""
        found = [lost_log.PROBLEM] * self.rejoining.is_recovering + [lost_database.PROBLEM] * self.rebuilding.is_waiting
        found += [self.driver.divergence.problem] * bool(self.driver.divergence.finding)
        found += [self.driver.swap.problem] * bool(self.driver.swap.problem)
        found += self.gate.complaints()
        if (complaint := self._fitness.complaint) is not None:
            found.append(f"quorate: this member is not fit to lead: {complaint.value}")
        return found

    def _facts(self, now: float) -> Facts:
        """The measurements that decide whether this member is fit to lead."""
        driver, stream = self.driver, self.driver.stream
        return Facts(
            driver.space.has_space,
            driver.core.commit_index,
            driver.wanted_index,
            stream.applied_index,
            driver.is_overloaded,
            now,
            driver.paused_s,
            sum(driver.wal.syncs.counts),
            driver.wal.syncs.total,
            stream.is_open or driver.replica.is_leader,
            stream.reports,
            system.processes.cpu_seconds(stream.pid),
        )
