"""A cluster of Raft cores on one virtual clock, with network and disk faults drawn from the seed.

Everything runs in one thread, in an order drawn from one random.Random, so a seed replays a run exactly. The parts are
independent: `CoreNetwork` does not know Raft, `SimDisk` knows only batches of entries, `SimMember` is the host of one
core, and `invariants` checks all of them after each event.
"""

from __future__ import annotations

import heapq
import random
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from harness.simulation import invariants
from harness.simulation.raft_disk import SimDisk
from quorate.consensus.raft.core import RaftCore
from quorate.consensus.raft.messages import (
    ConfChange,
    ConfChangeKind,
    ConfState,
    ImpossibleMessage,
    InstallSnapshot,
    LostEntries,
    Message,
    RaftConfig,
    Role,
    SnapshotMeta,
)

TICK = 100  # units of virtual time
SNAPSHOT_LOST = 0.2
FAULT_KINDS = ("crash", "partition", "transfer", "change", "campaign", "pause", "pause leader")


@dataclass(frozen=True, slots=True)
class Faults:
    """The rates of faults. Probabilities are per message or per event."""

    loss: float = 0.0
    duplication: float = 0.0
    delay_max: int = 20
    disk_delay_max: int = 10
    fault_every: int = 0  # mean time between faults such as partitions and crashes; 0 for none
    kinds: tuple[str, ...] = FAULT_KINDS

    @classmethod
    def drawn(cls, rng: random.Random) -> Faults:
        return cls(
            loss=rng.choice([0.0, 0.02, 0.1]),
            duplication=rng.choice([0.0, 0.05]),
            delay_max=rng.choice([5, 30, 120]),
            disk_delay_max=rng.choice([3, 20, 150]),
            fault_every=rng.choice([4, 10, 30]) * TICK,
        )


class CoreNetwork:
    """Delays, loses, repeats and reorders messages, and cuts links in one or both directions."""

    def __init__(self, rng: random.Random, faults: Faults):
        self.rng = rng
        self.faults = faults
        self.cut: set[tuple[int, int]] = set()

    def deliveries(self, from_id: int, to_id: int) -> list[int]:
        """The delays after which copies of a message arrive; empty if it is lost."""
        if (from_id, to_id) in self.cut or self.rng.random() < self.faults.loss:
            return []
        copies = 2 if self.rng.random() < self.faults.duplication else 1
        return [1 + self.rng.randrange(self.faults.delay_max) for _ in range(copies)]

    def isolate(self, group: set[int], members: Sequence[int], one_way: bool) -> None:
        """Cut `group` off from the others."""
        for inside in group:
            for outside in members:
                if outside not in group:
                    self.cut.add((inside, outside))
                    if not one_way:
                        self.cut.add((outside, inside))

    def heal(self) -> None:
        self.cut.clear()


class SimMember:
    """The host of one core. It carries out Readys with a slow disk, and its storage applies at its own pace."""

    def __init__(self, cluster: CoreCluster, config: RaftConfig, founders: ConfState):
        self.cluster = cluster
        self.config = config
        self.disk = SimDisk(founders)
        self.applied_index = 0
        self.applying: deque[int] = deque()  # last indexes of batches handed to storage
        self.life = 0  # number of restarts; events of an earlier life are void
        self.is_up = True
        self.paused_until = 0  # a paused process loses nothing, but all its events are late
        self.reads: dict[int, int] = {}  # ctx -> commit index at the time of the request
        self.core = self._boot()

    @property
    def id(self) -> int:
        return self.config.id

    def _boot(self) -> RaftCore:
        """Start from the disk, sometimes with most of the log still there."""
        disk, rng = self.disk, self.cluster.rng
        base = disk.base.index
        known = max(base, min(disk.hard_state.commit, disk.last_index()))
        if rng.random() < 0.5:
            base = rng.randint(base, known)
        return RaftCore(
            self.config,
            random.Random(rng.getrandbits(32)),
            hard_state=disk.hard_state._replace(commit=known),
            conf_state=disk.conf_at(base),
            base_index=base,
            base_term=disk.term(base),
            entries=disk.log[base - disk.base.index :],
            storage=disk,
            applied_index=self.applied_index,
        )

    def crash(self) -> None:
        """Lose all data that is not durable. Incomplete writes may or may not have completed."""
        self.is_up = False
        self.life += 1
        rng = self.cluster.rng
        for _ in range(rng.randint(0, len(self.disk.pending))):
            self.disk.finish_write()
        self.disk.pending.clear()
        self.applying.clear()
        self.reads.clear()
        self.applied_index = max(self.disk.applied_index, self.disk.base.index)

    def restart(self) -> None:
        self.is_up = True
        self.core = self._boot()
        self.cluster.schedule_tick(self)
        self.pump()

    def pump(self) -> None:
        """Carry out Readys until there are none left."""
        while (ready := self.core.ready()) is not None:
            for message in ready.messages:
                invariants.check_promise(self, message)
                self.cluster.send(message)
            if ready.must_sync:
                self.disk.pending.append(ready)
                self.cluster.later_for(self, self.cluster.disk_delay(), self._write_done)
            if ready.snapshot is not None:
                self.cluster.ledger.note_snapshot(self, ready.snapshot.index)
                self.applying.append(ready.snapshot.index)
                self.cluster.later_for(self, self.cluster.disk_delay(), self._applied)
            if ready.committed:
                self.cluster.ledger.note_committed(self, ready.committed)
                self.applying.append(ready.committed[-1].index)
                self.cluster.later_for(self, self.cluster.disk_delay(), self._applied)
            for ctx, index in ready.read_states:
                self.cluster.ledger.check_read(self, self.reads.pop(ctx), index)
            for ctx, _ in ready.refused_reads:
                del self.reads[ctx]
            for peer in ready.snapshot_peers:
                self.cluster.send_snapshot(self, peer)

    def _write_done(self) -> None:
        number = self.disk.finish_write().number
        self.core.on_persisted(number)

    def _applied(self) -> None:
        index = self.applying.popleft()
        if index <= self.applied_index:
            return
        self.applied_index = index
        self.core.on_applied(index)
        if self.cluster.rng.random() < 0.3:
            self.disk.applied_index = index
        if self.cluster.rng.random() < 0.1:
            self.core.compact(index)
            self.disk.drop_to(min(self.disk.applied_index, self.core.stable_index) - 3)

    def read(self) -> None:
        ctx = self.cluster.next_number()
        if self.core.read_index(ctx) is None:
            self.reads[ctx] = self.cluster.ledger.committed_index


class CoreCluster:
    """The members, their network, the clock, and the checks of the invariants."""

    def __init__(self, seed: int, founders: int, spares: int, faults: Faults, config: RaftConfig | None = None):
        self.rng = random.Random(seed)
        self.faults = faults
        self.network = CoreNetwork(self.rng, faults)
        self.ledger = invariants.CoreLedger()
        self.now = 0
        self.events = 0
        self._number = 0
        self._queue: list[tuple[int, int, Callable[[], None]]] = []
        base = config or RaftConfig(id=1)
        conf = ConfState(tuple(range(1, founders + 1)))
        self.members: dict[int, SimMember] = {}
        for member_id in range(1, founders + spares + 1):
            known = conf if member_id <= founders else ConfState()
            self.members[member_id] = SimMember(self, replace(base, id=member_id), known)
            self.schedule_tick(self.members[member_id])
        self._schedule_client()
        if faults.fault_every:
            self._schedule_fault()

    # The clock

    def next_number(self) -> int:
        self._number += 1
        return self._number

    def later(self, delay: int, action: Callable[[], None]) -> None:
        heapq.heappush(self._queue, (self.now + delay, self.next_number(), action))

    def later_for(self, member: SimMember, delay: int, action: Callable[[], None]) -> None:
        """Like `later`, but void if the member crashes before."""
        life = member.life

        def act() -> None:
            if member.life == life and member.is_up and not self._is_deferred(member, act):
                action()
                self._settle(member)

        self.later(delay, act)

    def _is_deferred(self, member: SimMember, act: Callable[[], None]) -> bool:
        """True if the member is paused. Then `act` runs when the pause ends."""
        if member.paused_until <= self.now:
            return False
        self.later(member.paused_until - self.now + self.rng.randrange(5), act)
        return True

    def run(self, until: Callable[[], bool], time_max: int) -> bool:
        """Run events until `until()` holds or the time is over. True in the first case."""
        end = self.now + time_max
        while self._queue and self._queue[0][0] <= end:
            if until():
                return True
            self.now, _, action = heapq.heappop(self._queue)
            self.events += 1
            action()
        return until()

    def _settle(self, member: SimMember) -> None:
        member.pump()
        self.ledger.check(self.members, member)

    # Events without a cause from outside

    def schedule_tick(self, member: SimMember) -> None:
        def tick() -> None:
            member.core.tick()
            self.schedule_tick(member)

        self.later_for(member, TICK + self.rng.randint(-5, 5), tick)

    def disk_delay(self) -> int:
        return 1 + self.rng.randrange(self.faults.disk_delay_max)

    def send(self, message: Message) -> None:
        for delay in self.network.deliveries(message.from_id, message.to_id):
            self.later(delay, lambda: self._deliver(message))

    def _deliver(self, message: Message) -> None:
        member = self.members[message.to_id]
        if not member.is_up or (message.from_id, message.to_id) in self.network.cut:
            return
        if not self._is_deferred(member, lambda: self._deliver(message)):
            try:
                member.core.step(message)
            except (ImpossibleMessage, LostEntries) as finding:
                raise AssertionError(f"{member.id} was told what no member says") from finding
            self._settle(member)

    def send_snapshot(self, sender: SimMember, to_id: int) -> None:
        """Stream the sender's applied state. The receiver gets all of it or nothing."""
        meta = SnapshotMeta(
            sender.applied_index,
            sender.core.term_at(sender.applied_index) or 0,
            sender.core.conf_state_at(sender.applied_index),
        )
        message = InstallSnapshot(sender.id, to_id, sender.core.term, meta)
        ok = self.rng.random() > SNAPSHOT_LOST and (sender.id, to_id) not in self.network.cut
        if ok:
            self.later(50, lambda: self._deliver(message))
        self.later_for(sender, 60, lambda: sender.core.report_snapshot(to_id, ok, meta.index))

    # Clients and operators

    def up(self) -> list[SimMember]:
        return [member for member in self.members.values() if member.is_up]

    def awake(self) -> list[SimMember]:
        return [member for member in self.up() if member.paused_until <= self.now]

    def leader(self) -> SimMember | None:
        """The leader of the highest term, if any."""
        leaders = [member for member in self.awake() if member.core.role is Role.LEADER]
        return max(leaders, key=lambda member: member.core.term, default=None)

    def _schedule_client(self) -> None:
        def act() -> None:
            members = self.awake()
            if members:
                member = self.rng.choice(members)
                if self.rng.random() < 0.6:
                    member.core.propose(b"%d" % self.next_number())
                else:
                    member.read()
                self._settle(member)
            self._schedule_client()

        self.later(1 + self.rng.randrange(40), act)

    def change_membership(self) -> None:
        """Request one random change from a member that believes to be the leader."""
        leader = self.leader()
        if leader is None:
            return
        kinds = [ConfChangeKind.ADD_VOTER, ConfChangeKind.ADD_LEARNER, ConfChangeKind.REMOVE]
        count = self.rng.randint(1, 4)
        changes = [
            ConfChange(self.rng.choice(kinds), member_id)
            for member_id in self.rng.sample(sorted(self.members), min(count, len(self.members)))
        ]
        voters = set(leader.core.conf_state.voters)
        voters -= {change.member_id for change in changes if change.kind != ConfChangeKind.ADD_VOTER}
        if len(voters) >= 2 or len(leader.core.conf_state.voters) <= 1:
            leader.core.propose_conf_change(changes)
            self._settle(leader)

    def _schedule_fault(self) -> None:
        def act() -> None:
            if self.faults.fault_every:
                self.inject_fault()
                self._schedule_fault()

        self.later(1 + self.rng.randrange(2 * self.faults.fault_every), act)

    def inject_fault(self) -> None:
        """Inject a fault of one of the kinds that this run uses."""
        member = self.rng.choice(list(self.members.values()))
        match self.rng.choice(self.faults.kinds):
            case "crash":
                if member.is_up:
                    member.crash()
                    self.later(self.rng.randrange(20 * TICK), lambda: self._restart(member))
            case "partition":
                self.partition()
            case "transfer":
                leader = self.leader()
                if leader is not None:
                    leader.core.transfer_leader(member.id)
                    self._settle(leader)
            case "change":
                self.change_membership()
                if self.rng.random() < 0.3:
                    self.later(self.rng.randrange(TICK), self.partition)
            case "campaign":
                if member in self.awake():
                    member.core.campaign()
                    self._settle(member)
            case "pause":
                member.paused_until = self.now + self.rng.randrange(40 * TICK)
            case "pause leader":
                self.pause_leader_between_reads()
            case kind:
                raise AssertionError(f"unknown kind of fault {kind}")

    def partition(self) -> None:
        """Cut a random group off for a while."""
        rng = self.rng
        group = set(rng.sample(sorted(self.members), rng.randint(0, len(self.members) // 2)))
        self.network.isolate(group, sorted(self.members), one_way=rng.random() < 0.3)
        self.later(rng.randrange(40 * TICK), self.network.heal)

    def pause_leader_between_reads(self) -> None:
        """The answers to one read arrive after the next has begun (etcd #20418)."""
        leader = self.leader()
        if leader is None:
            return
        leader.read()
        self._settle(leader)
        leader.paused_until = self.now + self.rng.randrange(40 * TICK)
        self.later_for(leader, leader.paused_until - self.now, leader.read)

    def _restart(self, member: SimMember) -> None:
        if not member.is_up:
            member.restart()
            self.ledger.check(self.members, member)

    # The end of a run

    def calm(self) -> None:
        """End all faults and restart all members."""
        self.faults = replace(self.faults, loss=0.0, duplication=0.0, fault_every=0)
        self.network.faults = self.faults
        self.network.heal()
        for member in self.members.values():
            member.paused_until = 0
            self._restart(member)

    def converges(self, time_max: int) -> bool:
        """True if the voters agree on a leader, a new entry is committed and applied on all members, and no member has
        an unanswered request left.
        """
        goal = self.ledger.committed_index + 5
        asked = self._number

        def has_converged() -> bool:
            leader = self.leader()
            if leader is None or leader.core.conf_state.is_joint:
                return False
            members = [self.members[member_id] for member_id in leader.core.conf_state.members()]
            if any(min(m.reads, default=asked) < asked for m in members):
                return False
            return all(m.applied_index >= goal and m.core.leader_id == leader.id for m in members)

        return self.run(has_converged, time_max)


def run_seed(seed: int, kinds: tuple[str, ...] = ()) -> CoreCluster:
    """One run. Its faults and settings are drawn from the seed too, so that runs differ.

    Each run uses only some kinds of faults, so that no kind always hides another.
    """
    rng = random.Random(seed)
    drawn = tuple(rng.sample(FAULT_KINDS, rng.randint(2, len(FAULT_KINDS))))
    faults = replace(Faults.drawn(rng), kinds=kinds or drawn)
    config = RaftConfig(
        id=1,
        election_ticks=rng.choice([5, 10]),
        pre_vote=rng.random() < 0.8,
        append_bytes_max=rng.choice([8, 64, 1 << 20]),
        inflight_appends_max=rng.choice([1, 2, 8]),
        inflight_bytes_max=random.Random(f"{seed} window").choice([8, 64, 4 << 20]),
        apply_bytes_max=rng.choice([8, 1 << 20]),
        read_rounds_max=rng.choice([1, 2]),
    )
    cluster = CoreCluster(seed, rng.choice([1, 3, 3, 5]), rng.choice([0, 2]), faults, config)
    cluster.run(lambda: False, 100 * TICK)
    cluster.ledger.check_logs_match(cluster.members)
    cluster.calm()
    converged = cluster.converges(300 * TICK)
    cluster.ledger.check_logs_match(cluster.members)
    assert converged, "no progress after all faults ended"
    return cluster
