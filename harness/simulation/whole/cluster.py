"""A whole simulated cluster: nodes, network, faults, clients, and the checks at the end."""

from __future__ import annotations

import gc
import random
import shutil
import sqlite3
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import cast

from harness.checking.client import Histories
from harness.faults.failing_sqlite import Failure, failing
from harness.simulation.whole.config import NodeKnobs, peer_url
from harness.simulation.whole.network import SimNetwork, Weather
from harness.simulation.whole.node import OLD, SimNode
from harness.simulation.whole.plan import OF_SQLITE, Plan
from harness.simulation.whole.rules.ledger import Ledger, demand
from harness.simulation.whole.system import disk as disks
from harness.simulation.whole.system.bus import buses
from harness.simulation.whole.system.installed import System, installed
from harness.simulation.whole.system.world import SECOND, World, enter
from quorate.api.credentials.token_settings import JwtSettings
from quorate.api.credentials.tokens import JsonWebTokens
from quorate.consensus.raft.messages import Role
from quorate.consensus.start.member_list import ReportedMembers
from quorate.storage.auth.store import AuthStore
from quorate.wire import levels
from quorate.wire.messages import MAIN_SHIFT

MEMORY = Path("/dev/shm")


class SimCluster:
    """`plan` contains everything that was drawn before the run."""

    def __init__(self, plan: Plan, base: str, system: System) -> None:
        self.plan = plan
        self.base = base
        self.system = system
        self.world = World(plan.seed)
        self.ledger = Ledger()
        self.histories = Histories()
        self.answered = 0  # calls of clients
        self.open_calls = 0  # that may have been done already, and are not recorded yet
        self.network = SimNetwork(self.world, Weather(**plan.weather), plan.encodes)
        self.rng = random.Random(f"{plan.seed} cluster")
        buses[0].frames_max, buses[0].gap = plan.links.frames_max, plan.links.gap
        buses[0].lane_bytes = plan.links.lane_bytes
        self.world_calm = False  # all faults are over
        self.may_fail = False  # an active fault may end a process
        self.may_corrupt = False
        self.rounds_served = 0  # in which all members of a healthy majority served (`rules/service.py`)
        self.leases_judged = 0  # that had to end during the faults, and did (`rules/expiry.py`)
        self.is_changing = False
        self.is_resting = False  # no fault starts, because one member has lost more than Raft permits
        self.disturbed_at = 0  # end of the last fault that may change the leader
        self.refusals: list[str] = []
        self.signer = signer(base) if plan.users == "jwt" else None
        self.faults_done: dict[str, int] = {}
        self.nodes: list[SimNode] = []
        self.last_number = plan.nodes  # that was given to a machine, or kept for one
        founders = {f"n{number}": number for number in range(1, plan.nodes + 1)}
        for number in founders.values():
            self.nodes.append(SimNode(self, number, founders, "new", NodeKnobs(**plan.knobs)))
            self.nodes[-1].level = OLD if plan.is_upgraded else levels.KNOWN
        self._mount()
        enter(self.world)

    def _mount(self) -> None:
        disks.mount({node.name: node.disk for node in self.nodes})

    def start(self) -> None:
        for node in self.nodes:
            self.world.after(self.rng.randrange(SECOND // 5), node.start)

    def next_number(self) -> int:
        """Reserve the number of a machine for a member that may be added."""
        self.last_number += 1
        return self.last_number

    def add_node(self, number: int, members: dict[str, int], knobs: NodeKnobs) -> SimNode:
        """Add a machine for a new member."""
        node = SimNode(self, number, {**members, f"n{number}": number}, "existing", knobs)
        self.nodes.append(node)
        self._mount()
        return node

    def fetch_members(self, url: str, _timeout_s: float) -> ReportedMembers:
        """The answer of a peer to `/members`."""
        for node in self.nodes:
            if peer_url(node.number) == url:
                return node.as_members()
        raise OSError("connection refused")

    def decide(self, path: str, call: str) -> Failure | None:
        """The failure of a call of SQLite, if it fails."""
        for node in self.nodes:
            if node.storage.failing and path.startswith(f"{self.base}/{node.name}/"):
                return node.storage.decide(call)
        return None

    # The state of the cluster

    def members(self) -> list[SimNode]:
        """The nodes that belong to the cluster."""
        return [node for node in self.nodes if not node.is_gone]

    def leader(self) -> SimNode | None:
        """The leader of the highest term."""
        best: SimNode | None = None
        term = 0
        for node in self.members():
            driver = node.consensus.driver
            if driver is not None and driver.core.role is Role.LEADER and driver.core.term > term:
                best, term = node, driver.core.term
        return best

    def count(self, kind: str) -> None:
        self.faults_done[kind] = self.faults_done.get(kind, 0) + 1

    @property
    def had_wrong_clocks(self) -> bool:
        """True if durations that a member measured may differ from the world's time."""
        return "clock drift" in self.faults_done or "clock jump" in self.faults_done

    # The end of a run

    def calm(self) -> None:
        """End all faults and restart everything that is down."""
        self.world_calm = True
        self._mend()
        self.network.weather = Weather()

    def rest(self) -> None:
        """End all faults. None starts while `is_resting`."""
        self.is_resting = True
        self._mend()
        self.network.weather = Weather(**self.plan.weather)

    def _mend(self) -> None:
        self.network.heal()
        buses[0].slowness = 1
        for node in self.members():
            node.down_until = 0
            node.disk.is_full = node.storage.is_full = False
            node.storage.failing = 0.0
            node.disk.failing = node.disk.lying = 0.0
            node.disk.sync_delay = (1, 200)
            node.clock.change(1.0)
            for host in node.hosts:
                host.process.resume()
                host.process.steps_left = host.process.steps_at_start = -1
            self.world.after(SECOND, node.start)

    def has_converged(self) -> bool:
        """Whether there is one leader, all members are at its index and revision, and no compaction is pending."""
        leader = self.leader()
        if leader is None or leader.consensus.driver is None:
            return False
        driver = leader.consensus.driver
        if driver.core.conf_state.is_joint:
            return False
        goal = driver.core.commit_index
        present = {node.member_id for node in self.members()}
        for node in self.members():
            state, other = node.storage.state, node.consensus.driver
            if state is None or other is None or other.core.leader_id != leader.member_id:
                return False
            if node.is_corrupted and not node.consensus.has_healed:
                return False
            if state.database.marks.applied_index != goal or not node.api.is_open:
                return False
            marks = state.database.marks
            if marks.scheduled_compact_revision != marks.finished_compact_revision:
                return False
        return driver.core.conf_state.members() <= present

    def has_leases(self) -> bool:
        return any(node.has_leases() for node in self.members())

    def check_replicas(self) -> None:
        """Check that all members have the same content, byte for byte."""
        first: tuple[object, ...] | None = None
        for node in self.members():
            state = node.storage.state
            assert state is not None
            state.commit()
            held = contents(state.database.connection, state.database.marks.scheduled_compact_revision)
            leases = {
                lease.lease_id: (lease.granted_ttl, lease.renewed_index, sorted(lease.keys))
                for lease in state.lessor.leases.values()
            }
            marks = state.database.marks
            users = rights(state.auth)
            moments = [state.store.moments.at(cast("int", row[0]) >> MAIN_SHIFT)[1:] for row in held]
            compacted = marks.scheduled_compact_revision
            everything = (marks.revision, marks.applied_index, compacted, held, leases, users, moments)
            if first is None:
                first = everything
            demand(first == everything, f"{node.name} does not hold what {self.members()[0].name} holds")


def rights(auth: AuthStore) -> tuple[object, ...]:
    """The part of auth that must be equal on all members. Tokens are left out, because they expire by local clocks."""
    users = sorted(user.SerializeToString() for user in auth._users.values())
    return auth.enabled, auth.revision, users, sorted(role.SerializeToString() for role in auth._roles.values())


def signer(base: str) -> JsonWebTokens:
    """A signer of JSON web tokens with a key that all nodes share."""
    key = Path(base) / "jwt.key"
    key.write_text("a key of a cluster that is not there")
    return JsonWebTokens(JwtSettings("HS256", private_key_file=str(key)))


def contents(connection: sqlite3.Connection, compact_revision: int) -> list[tuple[object, ...]]:
    """All records, for a comparison between members. Leaves out records that a member may have compacted already, and
    their checksum, which storage verifies itself.
    """
    bound = (compact_revision + 1) << MAIN_SHIFT if compact_revision >= 0 else 0
    rows = connection.execute("SELECT id, prev, crc, key, kv FROM history ORDER BY id").fetchall()
    return [
        (record, 0, 0, key, blob)
        if record < bound or previous & 1 or not previous
        else (record, previous, crc, key, blob)
        for record, previous, crc, key, blob in rows
    ]


@contextmanager
def simulated(plan: Plan) -> Iterator[SimCluster]:
    """A cluster for a plan, removed completely afterwards."""
    base = tempfile.mkdtemp(prefix="quorate-sim-", dir=MEMORY if MEMORY.is_dir() else None)
    cluster: SimCluster | None = None
    try:
        with installed(plan.constants) as system:
            cluster = SimCluster(plan, base, system)
            has_failures = any(fault.kind in OF_SQLITE for fault in plan.faults)
            with failing(cluster.decide) if has_failures else nullcontext():
                yield cluster
    finally:
        if cluster is not None:
            cluster.world.clear()
            for node in cluster.nodes:
                if node.storage.state is not None:
                    node.storage.state.database.connection.close()
        gc.unfreeze()
        shutil.rmtree(base, ignore_errors=True)
