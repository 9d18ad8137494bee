"""Assembles a member: creates the core and the driver from the log, and connects them with their environment."""

from __future__ import annotations

import random
from dataclasses import replace

from quorate.consensus.cluster.calls import Calls
from quorate.consensus.cluster.fitness import Fitness
from quorate.consensus.cluster.handover import Resignation
from quorate.consensus.cluster.publisher import Publisher
from quorate.consensus.log.wal import Wal
from quorate.consensus.loop.driver import Driver
from quorate.consensus.loop.interfaces import Network, Parts, SnapshotCourier, Times
from quorate.consensus.members.known_members import known_membership
from quorate.consensus.members.rules import Rules
from quorate.consensus.peers.frames import Call, CallReply, ConditionMessage
from quorate.consensus.raft.core import RaftCore
from quorate.consensus.raft.log import ALL_BYTES
from quorate.consensus.raft.messages import HardState, RaftConfig
from quorate.consensus.recovery.lost_database import AILMENT as LOST_DATABASE
from quorate.consensus.recovery.lost_database import Rebuilding
from quorate.consensus.recovery.lost_log import AILMENT as LOST_LOG
from quorate.consensus.recovery.lost_log import Rejoining
from quorate.consensus.recovery.replacement import Replacing
from quorate.consensus.start.bootstrap import Start
from quorate.node.settings.config import Config
from quorate.wire import system
from quorate.wire.sockets import Channel, Endpoint


def hard_state_of(wal: Wal) -> HardState:
    """The hard state of the log. Everything before the beginning of the log counts as committed."""
    state = wal.hard_state
    return state._replace(commit=max(state.commit, wal.first_index() - 1))


def make_driver(config: Config, start: Start, endpoint: Endpoint, rng: random.Random) -> Driver:
    """Create the driver of a member from its log. A `Node` connects and starts it."""
    wal, meta = start.wal, start.meta
    state = hard_state_of(wal)
    base = max(state.commit, meta.membership.index)
    membership = known_membership(meta.membership, wal.recovered, base)
    core = RaftCore(
        RaftConfig(
            id=meta.member_id,
            election_ticks=config.election_timeout // config.heartbeat_interval,
            pre_vote=config.pre_vote,
        ),
        rng,
        hard_state=state,
        conf_state=membership.conf,
        base_index=base,
        base_term=wal.term(base),
        entries=wal.entries(base + 1, wal.last_index + 1, ALL_BYTES) if wal.last_index > base else (),
        storage=wal,
        applied_index=base,
    )
    return Driver(
        system.running_loop(),
        endpoint,
        core,
        wal,
        replace(meta, membership=membership),
        start.meta_files,
        base,
        Times(config.heartbeat_interval / 1000, config.election_timeout / 1000),
        config.snapshot_catchup_entries,
    )


class Node(Parts):
    """A member's tasks beside the log: cluster calls, publishing its name, recovery, and transfer of the leadership."""

    def __init__(
        self, driver: Driver, config: Config, start: Start, network: Network, courier: SnapshotCourier
    ) -> None:
        super().__init__(network, courier)
        times = driver.times
        self.driver = driver
        self.calls = Calls(driver, Rules(config.strict_reconfig_check, config.max_learners))
        self.replacing = Replacing(driver, self.calls)
        self.rejoining = Rejoining(driver, self.calls)
        self.rebuilding = Rebuilding(driver)
        self._publisher = Publisher(driver, config.name, config.advertise_client_urls)
        self._fitness = Fitness(round(times.election_s / times.tick_s), times.election_s)
        self._resignation = Resignation(driver, self._fitness)
        driver.members.recall_versions(start.meta.membership, start.wal.recovered)
        driver.stream.version_at = driver.members.version_at
        is_voter = driver.core.conf_state.is_voter(driver.member_id)
        driver.stream.is_founded = start.is_new and is_voter
        driver.stream.is_new_log = self.rejoining.is_recovering or (start.is_new and not is_voter)

    def take_call(self, channel: Channel, body: bytes) -> None:
        self.calls.take(channel, body)

    def take_peer_call(self, call: Call | CallReply) -> None:
        self.calls.take_peer(call)

    def take_condition(self, message: ConditionMessage) -> None:
        self._resignation.receive(message, system.clock.monotonic())

    def tick(self, now: float) -> None:
        self._advance(now)
        self._resignation.tick(now)

    def membership_changed(self) -> None:
        self._advance(system.clock.monotonic())

    def leader_changed(self) -> None:
        """Publish this member at once, not at the next tick, because clients wait for it."""
        self._publisher.propose_missing(system.clock.monotonic())
        self.driver.schedule()

    def ailments(self) -> list[str]:
        found = [LOST_LOG] * self.rejoining.is_recovering + [LOST_DATABASE] * self.rebuilding.is_waiting
        found += [self.driver.distrust.ailment] * bool(self.driver.distrust.finding)
        found += self.calls.gate.complaints()
        if (complaint := self._fitness.complaint) is not None:
            found.append(f"quorate: this member is not fit to lead: {complaint.value}")
        return found

    def _advance(self, now: float) -> None:
        self.calls.check_waiting(now)
        self.calls.gate.log_too_old()
        self._publisher.propose_missing(now)
        self.rejoining.advance(now)
        self.rebuilding.advance(now)
