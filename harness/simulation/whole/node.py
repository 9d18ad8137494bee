"""One simulated node: its machine and its four processes."""

from __future__ import annotations

import random
import sqlite3
from collections.abc import Callable
from contextlib import nullcontext, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Protocol, cast

from harness.faults.failing_sqlite import FULL, IO_ERRORS, Failure
from harness.simulation.whole.config import NodeKnobs, make_config, peer_url
from harness.simulation.whole.plan import SLOW_KEY, Plan, slow_request_time
from harness.simulation.whole.system import threads
from harness.simulation.whole.system.bus import buses
from harness.simulation.whole.system.disk import Disk
from harness.simulation.whole.system.installed import System
from harness.simulation.whole.system.loop import Future, Loop, new_loop
from harness.simulation.whole.system.world import MS, SECOND, Clock, Died, Process, Violation, Waits, World
from quorate.api import assembly
from quorate.api.calls.identities import Callers
from quorate.api.calls.ring import Ring
from quorate.api.calls.watches import Watches
from quorate.api.credentials.tokens import JsonWebTokens
from quorate.consensus.log.wal import NoSpace, Wal
from quorate.consensus.log.wal_format import DamagedLog
from quorate.consensus.loop.driver import Driver, LogFailed
from quorate.consensus.member import Host, LocalMember
from quorate.consensus.members.membership import Membership
from quorate.consensus.peers.frames import PeerMessage
from quorate.consensus.peers.snapshot_transfer import received_path
from quorate.consensus.raft.core import RaftCore
from quorate.consensus.raft.messages import InstallSnapshot
from quorate.consensus.recovery.lost_log import Hooks
from quorate.consensus.start import bootstrap
from quorate.consensus.start.member_list import Patience, ReportedMembers
from quorate.node import logs
from quorate.node.process.lifecycle import OperatorError, StartAgain
from quorate.storage.db import snapshot as images
from quorate.storage.db.schema import DamagedDatabase, means_damage
from quorate.storage.machine.state import State
from quorate.storage.service import IDLE_MS, StorageService
from quorate.watch.service import WatchProcess
from quorate.wire import levels, system
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.messages import ClusterOp, Part
from quorate.wire.sockets import Address, Endpoint

OLD = 0  # the level of version 0.1.0
WAL_HEADER_BYTES = 32  # SQLite's; its salts change when the file is started over
AT_ONCE = Patience(total_s=0.0)  # no time passes while a process starts
LOSS = ("the log is damaged", "the database was lost", "the log was replaced or lost", "different histories")
TURN = 20  # microseconds between two turns of a busy loop


class Observer(Protocol):
    """Checks what nodes do (`rules/ledger.py`)."""

    def watch_log(self, node: SimNode, wal: Wal) -> None: ...
    def watch_storage(self, node: SimNode, service: StorageService) -> None: ...
    def check(self, node: SimNode, core: RaftCore) -> None: ...
    def check_promise(self, node: SimNode, message: PeerMessage) -> None: ...
    def ended(self, node: SimNode) -> None: ...


class Peers(Protocol):
    """The network between nodes (`network.py`)."""

    by_id: dict[int, SimNode]

    def seen_from(self, node: SimNode) -> Any: ...
    def id_requests(self, node: SimNode) -> Any: ...
    def is_cut(self, sender: int, receiver: int) -> bool: ...


class Surroundings(Protocol):
    """The cluster as far as a node uses it (`cluster.py`)."""

    world: World
    system: System
    plan: Plan
    base: str
    signer: JsonWebTokens | None
    nodes: list[SimNode]
    refusals: list[str]
    may_fail: bool
    may_corrupt: bool
    is_resting: bool
    world_calm: bool

    @property
    def ledger(self) -> Observer: ...
    @property
    def network(self) -> Peers: ...
    @property
    def had_wrong_clocks(self) -> bool: ...
    def fetch_members(self, url: str, timeout_s: float, /) -> ReportedMembers: ...
    def leader(self) -> SimNode | None: ...


class ConsensusHost:
    """The consensus process."""

    def __init__(self, node: SimNode) -> None:
        self.node = node
        self.process = Process(node.cluster.world, f"{node.name}.consensus", node.clock)
        self.driver: Driver | None = None
        self.member: LocalMember | None = None
        self.loop: Loop | None = None
        self.is_removed = False
        self.process.after_event = self._after_event

    def boot(self) -> None:
        self.is_removed = False  # the previous process knew of the removal, but the disk may not
        node = self.node
        cluster = node.cluster
        process = self.process
        self.loop = new_loop(process)
        hooks = Hooks(node.id_requests.request) if cluster.may_corrupt else None
        start = bootstrap.start(node.config, cluster.fetch_members, node.knobs.segment_bytes, hooks, AT_ONCE)
        node.member_id, node.cluster_id = start.meta.member_id, start.meta.membership.cluster_id
        cluster.network.by_id[node.member_id] = node
        cluster.ledger.watch_log(node, start.wal)
        endpoint = Endpoint(node.config.run_path, Address(Part.CONSENSUS))
        network, rng = cluster.network.seen_from(node), random.Random(process.rng.getrandbits(48))
        host = Host(self._removed, delivered=node.delivered)
        self.member = LocalMember(node.config, start, endpoint, network, host, rng, node.level)
        driver = self.driver = self.member.driver
        core = driver.core._state
        links = cluster.plan.links
        core.config = replace(
            core.config, apply_bytes_max=links.apply_bytes_max, apply_lag_entries_max=links.lag_entries_max
        )
        network.update(driver.membership)
        driver.start(hasten=start.is_new or process.rng.random() < 0.5)

    def reject(self, number: int) -> None:
        """A peer rejects a removed member. This machine may run another member by now."""
        if self.process.is_up and number == self.node.member_id:
            self.process.at(self.process.world.now, self._on_rejected, number)

    def _on_rejected(self, number: int) -> None:
        if number == self.node.member_id:  # the process may have restarted with another id meanwhile
            self._removed()

    @property
    def has_healed(self) -> bool:
        """Whether it serves, votes again if it did before, and lacks no entry."""
        driver, member = self.driver, self.member
        if driver is None or member is None or member.rejoining.is_recovering or member.rebuilding.is_waiting:
            return False
        state = self.node.storage.state  # not its report, which comes late after a small batch
        applied_index = min(driver.stream.delivered_index, state.database.marks.applied_index) if state else 0
        return driver.stream.is_open and applied_index >= max(1, driver.core.commit_index)

    def _removed(self) -> None:
        if not self.is_removed:
            self.is_removed = True
            self.process.soon(SECOND, self.node.leave)

    def receive(self, message: PeerMessage) -> None:
        """Receive a message."""
        if self.process.is_up:
            self.process.now(self._receive, message)

    def _receive(self, message: PeerMessage) -> None:
        if self.driver is not None:
            self.driver.enqueue([message])

    def install_snapshot(
        self, message: InstallSnapshot, membership: Membership, data: bytes, done: Callable[[], None]
    ) -> None:
        """Install an image that has arrived completely."""
        assert self.driver is not None
        self.process.step()
        directory = self.node.config.database_path.parent
        directory.mkdir(parents=True, exist_ok=True)
        received_path(directory, message.snapshot.index).write_bytes(data)
        self.process.step()
        self.driver.install_snapshot(message, membership)
        self.driver.turn()
        done()

    def _after_event(self) -> None:
        driver = self.driver
        if driver is None:
            return
        failure = cast("Future", driver.failure).error
        if failure is not None:
            raise failure
        if driver.intake.impossible_messages:
            raise Violation(f"{self.node.name} was told what no member says")
        self.node.cluster.ledger.check(self.node, driver.core)


class TurnHost:
    """A process whose main loop is a series of turns."""

    idle_ms = 1  # how long it waits if nothing is due

    def __init__(self, node: SimNode, name: str) -> None:
        self.node = node
        self.process = Process(node.cluster.world, f"{node.name}.{name}", node.clock)
        self._due = 0  # number of planned turns: only the latest plan is carried out
        self._is_due_now = False

    def turn(self, _is_quiet: bool) -> None:
        raise AssertionError("a host knows its turn")

    def serve(self, endpoint: Endpoint) -> None:
        """Run turns from now on, and whenever input arrives."""
        buses[0].by_descriptor[endpoint.fileno()].notify = self.notify
        self._is_due_now = False
        self.notify()

    def notify(self) -> None:
        if not self._is_due_now:
            self._is_due_now = True
            self._plan(TURN, False)

    def _plan(self, delay: int, is_quiet: bool) -> None:
        self._due += 1
        self.process.soon(delay, self._run, self._due, is_quiet)

    def _run(self, due: int, is_quiet: bool) -> None:
        if due != self._due:
            return
        process = self.process
        self._is_due_now = False
        process.waits_ms = -1
        self.turn(is_quiet)
        if self._is_due_now:
            return
        waits_ms = process.waits_ms
        if waits_ms > 0 and (not is_quiet or waits_ms >= self.idle_ms):  # the turn had no work left
            self._plan(waits_ms * MS, True)
        else:
            self._is_due_now = True
            self._plan(TURN, False)


class StorageHost(TurnHost):
    """The storage process."""

    idle_ms = IDLE_MS

    def __init__(self, node: SimNode) -> None:
        super().__init__(node, "storage")
        self.state: State | None = None
        self.service: StorageService | None = None
        self.opened_at = 0  # when the database was opened, which restarts the time of its leases
        self.is_full = False
        self.failing = 0.0  # probability that one of SQLite's `failing_calls` fails
        self.failing_calls: tuple[str, ...] = ()
        self._failures = 0
        self._dice = random.Random(f"{node.cluster.world.seed} database of {node.name}")
        self.process.on_end = lambda why: None

    def boot(self) -> None:
        self._open(None)

    def _open(self, image: Path | None) -> None:
        """Open the database as storage's main function does: ignore a damaged image, set a damaged database aside."""
        if image is not None:
            with suppress(images.BadSnapshot) if self.node.cluster.may_corrupt else nullcontext():
                images.install(image, self.node.config.database_path)
        try:
            self._begin()
        except (DamagedDatabase, sqlite3.DatabaseError) as error:
            self._set_aside(error)

    def _set_aside(self, error: Exception) -> None:
        if not self.node.cluster.may_corrupt or (isinstance(error, sqlite3.DatabaseError) and not means_damage(error)):
            raise error
        path = self.node.config.database_path
        state, service, self.state, self.service = self.state, self.service, None, None
        if service is not None:
            service.close()
            service.endpoint.close()
        if state is not None:
            state.database.connection.close()
        for suffix in ("", "-wal", "-shm"):
            Path(f"{path}{suffix}").unlink(missing_ok=True)
        self._begin(is_anew=True)

    def _begin(self, *, is_anew: bool = False) -> None:
        node = self.node
        process = self.process
        threads.wake_ups[process] = self.notify
        config = node.config
        self.state = State.open(config, process.time())
        self._guard_space(self.state)
        endpoint = Endpoint(config.run_path, Address(Part.STORAGE))
        self.service = StorageService(
            self.state, endpoint, config, system.clock, logs.named("storage"), is_anew=is_anew
        )
        node.cluster.ledger.watch_storage(node, self.service)
        self._slow_down(self.service)
        self.opened_at = process.true_now
        self.serve(endpoint)

    def _slow_down(self, service: StorageService) -> None:
        """Let slow requests take their time, which differs between members by a factor of up to three."""
        apply = service._apply

        def slowly(body: bytes) -> None:
            applied_index = service.state.database.marks.applied_index
            apply(body)
            if service.state.database.marks.applied_index > applied_index and SLOW_KEY in body:
                self.process.work(int(slow_request_time(self.node.cluster.plan) * self._dice.uniform(0.5, 1.5)))

        service._apply = slowly  # type: ignore[method-assign]

    def _guard_space(self, state: State) -> None:
        """Let transactions fail while the disk is full, and record the part of the WAL that a checkpoint has synced."""
        write = state.database._write
        run_checkpoint = state.database._run_checkpoint
        log = self._log_path()
        self._synced = log.read_bytes() if log.exists() else b""  # the checkpoint at the start is complete

        def checkpointed() -> None:
            before = self._failures
            run_checkpoint()
            if self._failures == before:
                self._synced = log.read_bytes() if log.exists() else b""

        def guarded() -> bool:
            if self.is_full and state.database.is_dirty:
                raise _no_space()
            return write()

        state.database._write = guarded  # type: ignore[method-assign]
        state.database._run_checkpoint = checkpointed  # type: ignore[method-assign]

    _synced = b""

    def decide(self, call: str) -> Failure | None:
        """The failure of SQLite's next write or sync, if it fails: EIO or a full disk."""
        if not self.failing or call not in self.failing_calls or self._dice.random() >= self.failing:
            return None
        self._failures += 1
        if call == "write" and self._dice.random() < 0.3:
            return Failure(FULL)
        return Failure(IO_ERRORS[call], self._dice.choice((0.0, 0.5, 1.0)))

    def _log_path(self) -> Path:
        path = self.node.config.database_path
        return path.with_name(path.name + "-wal")

    def _keep(self, tail: bytes, rng: random.Random) -> bytes:
        """The WAL after a power cut: its synced part, and some of the rest."""
        synced = self._synced
        is_same = tail[:WAL_HEADER_BYTES] == synced[:WAL_HEADER_BYTES]  # otherwise the file was started over
        floor = len(synced) if is_same and tail.startswith(synced) else 0
        return tail[: rng.choice((floor, len(tail), rng.randint(floor, len(tail))))]

    def turn(self, is_quiet: bool) -> None:
        service = self.service
        assert service is not None
        self.process.is_quiet = is_quiet
        try:
            service.turn(IDLE_MS)
        except (DamagedDatabase, sqlite3.DatabaseError) as error:
            self._set_aside(error)
            return
        if service.is_stopping:
            assert self.state is not None
            image = service.snapshots.to_install
            service.close()
            service.endpoint.close()
            self.state.close()
            self.state = self.service = None
            self._open(image)

    def lose(self, power: bool, rng: random.Random) -> None:
        """Reduce the database to what survives the end of the process: all commits, or fewer after a power cut."""
        state, self.state, self.service = self.state, None, None
        if state is None:
            return
        path = self.node.config.database_path
        log = self._log_path()
        data, tail = path.read_bytes(), log.read_bytes() if log.exists() else b""
        state.database.connection.close()
        for leftover in (log, path.with_name(path.name + "-shm")):
            leftover.unlink(missing_ok=True)
        if power:
            tail = self._keep(tail, rng)
        path.write_bytes(data)
        if tail:
            log.write_bytes(tail)


class WatchHost(TurnHost):
    """The watch process."""

    def __init__(self, node: SimNode) -> None:
        super().__init__(node, "watch")
        self.service: WatchProcess | None = None

    def boot(self) -> None:
        endpoint = Endpoint(self.node.config.run_path, Address(Part.WATCH))
        self.service = WatchProcess(endpoint, self.node.config, system.clock, logs.named("watch"))
        self.serve(endpoint)

    def turn(self, _is_quiet: bool) -> None:
        assert self.service is not None
        self.service.turn(250)


class ApiHost:
    """The part of an api process behind its sockets: the ring and the watches. Clients call it directly."""

    def __init__(self, node: SimNode) -> None:
        self.node = node
        self.process = Process(node.cluster.world, f"{node.name}.api", node.clock)
        self.ring: Ring | None = None
        self.watches: Watches | None = None
        self.callers: Callers | None = None
        self.loop: Loop | None = None
        self.on_end: dict[int, Callable[[], None]] = {}  # called for the clients with a connection
        self.process.on_end = lambda _why: self._hang_up()

    def boot(self) -> None:
        self.loop = new_loop(self.process)
        config = self.node.config
        self.ring = assembly.make_ring(config, 0)
        self.watches = assembly.make_watches(self.ring)
        self.callers = assembly.make_callers(config, self.ring, self.node.cluster.signer)

    @property
    def is_open(self) -> bool:
        """Whether a client can connect."""
        return self.process.is_up and self.ring is not None and self.ring.is_ready

    def ask_consensus(self, op: ClusterOp, request: bytes, answered: Callable[[EtcdError | None, bytes], None]) -> None:
        """Send a request that consensus answers itself. No answer comes if this process ends."""

        def ask() -> None:
            assert self.ring is not None
            try:
                self.ring.call(op, request, answered)
            except CallFailed as failure:
                answered(failure.error, b"")

        self.process.at(self.process.world.now, ask)

    def _hang_up(self) -> None:
        ended, self.on_end = self.on_end, {}
        self.ring = self.watches = self.callers = None
        for tell in ended.values():
            self.node.cluster.world.after(MS, tell)


class SimNode:
    """A machine of the cluster: clock, disk, processes and their supervisor."""

    def __init__(
        self, cluster: Surroundings, number: int, founders: dict[str, int], state: str, knobs: NodeKnobs
    ) -> None:
        world = cluster.world
        self.cluster = cluster
        self.number = number
        self.name = f"n{number}"
        self.knobs = knobs
        self.founders = founders
        self.initial_state = state
        self.rng = random.Random(f"{world.seed} node {number}")
        self.clock = Clock(world, self.rng.randrange(1, 1000) * SECOND)
        self.disk = Disk(random.Random(f"{world.seed} disk {number}"))
        self.member_id = self.cluster_id = 0
        self.id_requests = cluster.network.id_requests(self)
        self.is_corrupted = False
        self.level = levels.KNOWN  # of the features that the installed version knows; 0 for version 0.1.0
        self.is_gone = False  # removed from the cluster
        self.down_until = 0
        self.configure()
        self.delivered = [0]  # the word of the node's scoreboard
        self.consensus = ConsensusHost(self)
        self.storage = StorageHost(self)
        self.watch = WatchHost(self)
        self.api = ApiHost(self)
        self.hosts = (self.consensus, self.storage, self.watch, self.api)
        for host in self.hosts:
            self._supervise(host)

    def configure(self) -> None:
        self.config = make_config(
            self.cluster.base, self.name, self.number, self.founders, self.initial_state, self.knobs
        )

    def start(self) -> None:
        """Switch the machine on."""
        for host in self.hosts:
            if not host.process.is_up:
                self._start(host)

    def kill(self, part: str) -> None:
        """End one process. The supervisor starts it again."""
        if self.cluster.is_resting:
            return
        host = cast("ConsensusHost", getattr(self, part))
        host.process.end(None)

    def crash(self, power: bool, back_after: int) -> None:
        """End all processes at once. With a power cut, unsynced data may be lost."""
        if not self.cluster.is_resting:
            self.switch_off(back_after, power)

    def switch_off(self, back_after: int, power: bool = False) -> None:
        """Like `crash`, but also while other faults are suspended."""
        self.down_until = self.cluster.world.now + back_after
        self._had_power_loss = power
        self.delivered = [0]
        for host in self.hosts:
            host.process.end(None)
        if power:
            self.disk.lose_power()
        self.cluster.world.after(back_after, self._back)

    def leave(self) -> None:
        """Remove the machine for good, after its member was removed."""
        self.is_gone = True
        for host in self.hosts:
            host.process.end(None)

    _had_power_loss = False

    def _back(self) -> None:
        if not self.is_gone and self.cluster.world.now >= self.down_until:
            self.start()

    def _start(self, host: Any) -> None:
        if self.is_gone or host.process.is_up or self.cluster.world.now < self.down_until:
            return
        host.process.begin(host.boot)

    def _supervise(self, host: Any) -> None:
        """Act as the supervisor: restart a process that ended, and report a finding if it ended for a bad reason."""
        told = host.process.on_end

        def ended(why: BaseException | None) -> None:
            told(why)
            if host is self.storage:
                self.storage.lose(self._had_power_loss and why is None, self.rng)
            elif host is self.consensus:
                self.consensus.driver = self.consensus.member = None
                if not isinstance(why, Waits):
                    self.id_requests.forget()
                self.cluster.ledger.ended(self)
            self._judge(why, host)
            if not self.is_gone:
                self.cluster.world.after(self.rng.randint(20, 800) * MS, self._start, host)

        host.process.on_end = ended

    def _judge(self, why: BaseException | None, host: Any) -> None:
        if why is None or isinstance(why, Died | Waits):
            return
        if means_loss(why) and not (self.is_corrupted or self.disk.has_lied):
            raise Violation(f"{host.process.name} lost durable data without a fault: {why}")
        if isinstance(why, OperatorError) and self.level < levels.KNOWN and "this version does not know" in str(why):
            self.cluster.refusals.append(f"{host.process.name}: {why}")
            self.level = levels.KNOWN  # the operator does as the sentence says
            return
        if isinstance(why, LogFailed | NoSpace | DamagedLog | StartAgain) and (
            self.cluster.may_fail or self.is_corrupted
        ):
            return
        if isinstance(why, OSError | OperatorError | sqlite3.OperationalError) and self.cluster.may_fail:
            self.cluster.refusals.append(f"{host.process.name}: {why}")
            return
        is_joining = self.initial_state == "existing" and not self.member_id
        if isinstance(why, OperatorError) and is_joining:
            self.cluster.refusals.append(f"{host.process.name}: {why}")
            self._mend_flags()
            return  # the members that answered do not know it yet: it ends, and asks again
        raise Violation(f"{host.process.name} ended: {type(why).__name__}: {why}") from why

    def _mend_flags(self) -> None:
        """Update --initial-cluster, which may have been outdated when the machine was switched on."""
        leader = self.cluster.leader()
        driver = leader.consensus.driver if leader is not None else None
        if driver is not None:
            urls = {url for member in driver.membership.ordered() for url in member.peer_urls}
            members = [node for node in self.cluster.nodes if peer_url(node.number) in urls]
            if self in members:
                self.founders = {node.name: node.number for node in members}
                self.configure()

    def has_leases(self) -> bool:
        state = self.storage.state
        return state is not None and bool(state.lessor.leases)

    def as_members(self) -> ReportedMembers:
        """The answer to a node that wants to join or to found a cluster."""
        driver = self.consensus.driver
        if driver is None or not self.consensus.process.is_up:
            raise OSError("connection refused")
        known = driver.membership
        return ReportedMembers(known.cluster_id, known.ordered(), driver.membership_currency()[1])


def means_loss(why: BaseException) -> bool:
    """True if a process ended because durable data is missing."""
    return isinstance(why, DamagedLog) or (isinstance(why, OperatorError) and any(word in str(why) for word in LOSS))


def _no_space() -> Exception:
    error = sqlite3.OperationalError("database or disk is full")
    error.sqlite_errorcode = sqlite3.SQLITE_FULL
    return error
