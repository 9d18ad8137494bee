"""The cluster under test: members behind proxies, each with its own disk, and operations that break and repair them."""

from __future__ import annotations

import asyncio
import errno
import os
import random
import shutil
import subprocess
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final, TypeGuard

import grpc
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from google.protobuf.message import Message

from harness.chaos.calls import AsyncCaller, User
from harness.chaos.disks import Disk, why_no_disks
from harness.chaos.links import Network
from harness.chaos.starts import PASSING, Situation, Starts
from harness.chaos.verdicts import Late
from harness.nodes import processes, servers
from harness.nodes.servers import Node
from quorate.proto import rpc_pb2
from quorate.testing.members import marked
from quorate.testing.ports import HOST

# Small segments make many files that can be lost. Each has to hold more than `wal.STATE_RESERVE_BYTES`.
SEGMENT_BYTES: Final = (96 << 10, 256 << 10, 2 << 20)
TOKEN_TTL_S: Final = 20
BCRYPT: Final = "--bcrypt-cost=4"
READY_WITHIN_S: Final = 120.0  # many tests may share the machine
POLL_S: Final = 0.05
TXN_OPS_MAX: Final = 2000  # for slow requests
KNOBS: Final[Mapping[str, tuple[tuple[str, ...], ...]]] = {
    "ticks": ((), ("--heartbeat-interval", "50", "--election-timeout", "500"), ("--election-timeout", "2000")),
    "snapshots": ((), ("--snapshot-count", "500"), ("--snapshot-count", "5000")),
    "catch up": ((), ("--snapshot-catchup-entries", "100"), ("--snapshot-catchup-entries", "2000")),
    "compaction": ((), (), ("--auto-compaction-mode", "revision", "--auto-compaction-retention", "20000")),
    "batches": ((), ("--compaction-batch-limit", "10"), ("--compaction-batch-limit", "100")),
    "progress": (("--watch-progress-notify-interval", "1s"),),
    "transactions": (("--max-txn-ops", str(TXN_OPS_MAX)),),
    "workers": ((), (), ("--api-workers", "2")),
}


class ChaosNode(Node):
    """A node whose data directory is on its own disk."""

    def __init__(self, product: servers.Product, name: str, directory: Path) -> None:
        super().__init__(product, name, directory)
        self.data_dir = directory / f"{name}.disk" / "data"
        self.disk: Disk | None = None
        self.plain = product  # its program, with the real clocks of this machine
        self.busy = asyncio.Lock()  # held by whoever stops and starts the whole node
        self.stopped_by: list[str] = []  # faults that may end the node; any other end is a finding
        self.troubles: list[str] = []  # other faults that may keep it from serving
        self.may_trace = False  # stack traces in its log are expected: a disk failed, or libfaketime breaks sleep
        self.paused_pids: set[int] = set()  # services that a fault paused, so that the node may kill them as hanging
        self.lives = 0  # number of starts
        self.began = 0.0  # monotonic time of the last start
        self.starts = Starts()  # refused ones

    def start(self) -> None:
        self.lives += 1
        self.began = time.monotonic()
        super().start()

    def flag(self, name: str) -> str:
        """The value of a flag."""
        return self.flags[self.flags.index(name) + 1]

    def set_flag(self, name: str, value: str) -> None:
        """Give a flag this value from the next start on."""
        at = self.flags.index(name) if name in self.flags else len(self.flags)
        self.flags = (*self.flags[:at], name, value, *self.flags[at + 2 :])

    @contextmanager
    def in_trouble(self, why: str) -> Iterator[None]:
        """Expect no service of this member during the block."""
        self.troubles.append(why)
        try:
            yield
        finally:
            self.troubles.remove(why)

    @contextmanager
    def may_end(self, why: str) -> Iterator[None]:
        """Permit the node to end during the block."""
        self.stopped_by.append(why)
        try:
            yield
        finally:
            self.stopped_by.remove(why)

    def free_bytes(self) -> int:
        """The free space of its disk."""
        return shutil.disk_usage(self.data_dir.parent).free


@dataclass(frozen=True, slots=True)
class Users:
    """How and when a run gets users."""

    flags: tuple[str, ...]  # for each member
    begin_share: float  # share of the run's time that passes before auth is enabled


@dataclass(slots=True)
class ChaosCluster:
    """A cluster with its proxies, disks and findings."""

    seed: int
    directory: Path
    nodes: list[ChaosNode]
    network: Network
    callers: dict[str, AsyncCaller]  # for the operator's calls
    knobs: dict[str, tuple[str, ...]]
    product: servers.Product  # this tree
    users: Users | None = None  # None for a run without users
    renewal: asyncio.Lock = field(default_factory=asyncio.Lock)  # held while a member is replaced or heals
    compactable: Callable[[], int] = lambda: 0  # highest revision that all collectors have recorded
    compacted: int = 0  # highest revision that a compaction was requested for
    rounds_served: int = 0  # in which all members of a healthy majority had to serve, and did (`service_rule.py`)
    findings: list[str] = field(default_factory=list)  # observations that no fault explains
    notes: list[str] = field(default_factory=list)  # actions and observations, with their times
    began: float = field(default_factory=time.monotonic)

    @property
    def endpoints(self) -> list[str]:
        return [node.endpoint for node in self.nodes]

    @property
    def has_disks(self) -> bool:
        return self.nodes[0].disk is not None

    @property
    def election_s(self) -> float:
        ticks = self.knobs["ticks"]
        return int(ticks[-1]) / 1000 if ticks else 1.0

    def peer_url(self, node: ChaosNode) -> str:
        """A member listens on its own peer port, and is known by the port of its proxy."""
        return f"http://{HOST}:{self.network.ports[self.nodes.index(node)]}"

    def others(self, node: ChaosNode) -> list[ChaosNode]:
        return [other for other in self.nodes if other is not node]

    def announce(self) -> None:
        """Put the present names and addresses of the members into the flags of all nodes."""
        pairs = ",".join(f"{node.flag('--name')}={self.peer_url(node)}" for node in self.nodes)
        for node in self.nodes:
            node.set_flag("--initial-advertise-peer-urls", self.peer_url(node))
            node.set_flag("--initial-cluster", pairs)

    def note(self, text: str) -> None:
        self.notes.append(f"{time.monotonic() - self.began:7.2f} {text}")

    def finding(self, text: str) -> None:
        self.findings.append(text)
        self.note(f"FINDING {text}")

    def late(self, text: str) -> None:
        """Record a missed deadline. It fails the run, but the run may be repeated (`verdicts.py`)."""
        self.finding(Late(text))

    def note_processes(self) -> None:
        """Note the state of each process as the kernel reports it, to explain a standstill afterwards."""
        for node in self.nodes:
            for pid in marked(node.mark):
                with suppress(OSError):
                    state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
                    waits = [path.read_text() for path in Path(f"/proc/{pid}/task").glob("*/wchan")]
                    self.note(f"{node.name}: {pid} {processes.command_line(pid)[-60:]} is {state} in {' '.join(waits)}")
                    self.note(_stacks(pid))

    async def call(self, node: ChaosNode, request: Message, timeout_s: float) -> Any:
        """The answer to a call of the operator. Raises `grpc.RpcError`."""
        return await self.callers[node.name].unary(request, timeout_s)

    async def attempt(self, node: ChaosNode, request: Message, timeout_s: float) -> Any:
        """Like `call`, but None if the call fails."""
        with suppress(grpc.RpcError):
            return await self.call(node, request, timeout_s)
        return None

    async def leader(self, within_s: float = 5.0) -> ChaosNode | None:
        """The member that most members name as the leader; None if there is none in time."""
        deadline = time.monotonic() + within_s
        while time.monotonic() < deadline:
            states = await asyncio.gather(*(self.status(node) for node in self.nodes))
            terms = {status.raftTerm: node for node, status in zip(self.nodes, states, strict=True) if _leads(status)}
            if terms:
                return terms[max(terms)]
            await asyncio.sleep(POLL_S)
        return None

    async def status(self, node: ChaosNode, timeout_s: float = 1.0) -> rpc_pb2.StatusResponse | None:
        """The member's own status; None if it does not answer."""
        answer: rpc_pb2.StatusResponse | None = await self.attempt(node, rpc_pb2.StatusRequest(), timeout_s)
        return answer

    async def members(self, nodes: Sequence[ChaosNode]) -> Sequence[rpc_pb2.Member] | None:
        """The member list, from the first of these nodes that answers with a quorum; None if none does."""
        request = rpc_pb2.MemberListRequest(linearizable=True)
        for node in nodes:
            if answer := await self.attempt(node, request, 5.0):
                return list(answer.members)
        return None

    async def learn_names(self) -> None:
        """Give the network the member id of each node."""
        for number, node in enumerate(self.nodes):
            async with asyncio.timeout(READY_WITHIN_S):
                while (status := await self.status(node, 5.0)) is None:  # noqa: ASYNC110 - another process's state
                    await asyncio.sleep(POLL_S)
            self.network.know(status.header.member_id, number)

    async def supervise_all(self) -> None:
        """Restart nodes that end by themselves, as a service manager would. Never returns."""
        while True:
            await asyncio.sleep(0.2)
            for node in self.nodes:
                await self.supervise(node)

    def _situation(self, node: ChaosNode) -> Situation:
        others = [port for number, port in enumerate(self.network.ports) if self.nodes[number] is not node]
        is_full = any("ENOSPC" in why for why in node.stopped_by)
        return Situation(lambda: 0 if is_full else node.free_bytes(), others)

    async def supervise(self, node: ChaosNode) -> None:
        """Restart the node if it has ended and no fault holds it."""
        process, starts = node.process, node.starts
        if process is None or node.busy.locked():
            return
        if starts.reason:
            starts.look(time.monotonic(), await PASSING[starts.reason](self._situation(node)))
            if node.process is not process or node.busy.locked():  # a fault took the node meanwhile
                return
        if process.poll() is None:
            starts.running(node.began, time.monotonic())
            return
        line = last_line(node)
        text = f"{node.name} ended with status {process.returncode}: {line}"
        # Under libfaketime, `time.sleep` fails with EINVAL. A new member sleeps while it waits for the others.
        has_slept = line.endswith(os.strerror(errno.EINVAL)) and "FAKETIME" in node.product.environment
        if not has_slept and starts.refused(node.began, line) and not node.stopped_by:
            self.finding(text)
        else:
            self.note(text)
        async with node.busy:
            await asyncio.to_thread(node.kill)
            node.start()


def _stacks(pid: int) -> str:
    """Stack traces of the threads if py-spy is installed; else empty."""
    if shutil.which("py-spy") is None:
        return ""
    with suppress(subprocess.TimeoutExpired):
        dump = subprocess.run(["py-spy", "dump", "--pid", str(pid)], capture_output=True, check=False, timeout=20)
        return dump.stdout.decode(errors="replace")
    return "its stacks could not be read in time"


def _leads(status: rpc_pb2.StatusResponse | None) -> TypeGuard[rpc_pb2.StatusResponse]:
    return status is not None and status.leader != 0 and status.leader == status.header.member_id


def last_line(node: Node) -> str:
    lines = node.log_tail().splitlines()
    return lines[-1] if lines else ""


def _draw_knobs(seed: int) -> dict[str, tuple[str, ...]]:
    dice = random.Random(f"knobs {seed}")
    return {name: dice.choice(choices) for name, choices in KNOBS.items()}


def _draw_users(seed: int, directory: Path) -> Users | None:
    """Half of the runs have users, with either kind of token, from the start or from some later moment."""
    dice = random.Random(f"users {seed}")
    tokens = dice.choice((None, None, f"simple --auth-token-ttl={TOKEN_TTL_S}", "jwt"))
    begin_share = dice.choice((0.0, dice.uniform(0.1, 0.6)))
    if tokens is None:
        return None
    if tokens != "jwt":
        return Users(("--auth-token", *tokens.split(), BCRYPT), begin_share)
    key = directory / "jwt.pem"
    pem, pkcs8 = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    made = ec.generate_private_key(ec.SECP256R1())
    key.write_bytes(made.private_bytes(pem, pkcs8, serialization.NoEncryption()))
    settings = f"jwt,priv-key={key},sign-method=ES256,ttl={TOKEN_TTL_S}s"
    return Users(("--auth-token", settings, BCRYPT), begin_share)


def _with_segments(product: servers.Product, seed: int) -> servers.Product:
    segment_bytes = random.Random(f"segments {seed}").choice(SEGMENT_BYTES)
    return replace(product, environment={**product.environment, "QUORATE_WAL_SEGMENT_BYTES": str(segment_bytes)})


@asynccontextmanager
async def chaos_cluster(
    seed: int,
    size: int,
    disks: bool = True,
    product: servers.Product | None = None,
    backups: Callable[[int, Path], tuple[str, ...]] | None = None,
) -> AsyncIterator[ChaosCluster]:
    """A started cluster of this tree, or of another product. Afterwards everything is removed, except for its directory
    if there was a finding. `backups` gets the seed and the directory, and returns the flags of the continuous backup.
    """
    directory = Path(tempfile.mkdtemp(prefix="quorate-chaos-"))
    network = Network(seed)
    knobs = _draw_knobs(seed)
    if product is not None and product.is_etcd:
        del knobs["workers"]  # no flag of etcd
    users = _draw_users(seed, directory)
    if users is not None:
        knobs["users"] = users.flags
    if backups is not None:
        knobs["backups"] = backups(seed, directory)
    flags = tuple(word for words in knobs.values() for word in words)
    today = _with_segments(servers.quorate(), seed)
    first = today if product is None else _with_segments(product, seed)
    members = [ChaosNode(first, f"m{number}", directory) for number in range(size)]
    await network.open([member.peer_port for member in members])
    for member in members:
        member.flags = (*member.own_flags(members), "--log-level", "info", *flags)
    root = User("root")
    callers = {member.name: AsyncCaller(member.endpoint, root) for member in members}
    cluster = ChaosCluster(seed, directory, members, network, callers, knobs, today, users)
    cluster.announce()
    try:
        for member in members:
            if disks and not why_no_disks():
                member.disk = Disk(directory / f"{member.name}.disk")
                await asyncio.to_thread(member.disk.create)
            else:
                (directory / f"{member.name}.disk").mkdir()
            member.start()
        for member in members:
            await asyncio.to_thread(member.wait_ready, READY_WITHIN_S)
        await cluster.learn_names()
        yield cluster
    finally:
        await asyncio.to_thread(_clear_away, cluster)
        for caller in callers.values():
            await caller.close()
        await network.close()
        if not cluster.findings:
            shutil.rmtree(directory, ignore_errors=True)


def _clear_away(cluster: ChaosCluster) -> None:
    for member in cluster.nodes:
        member.kill()
        run_dir = member.data_dir / "run"
        if run_dir.is_symlink():
            shutil.rmtree(run_dir.resolve(), ignore_errors=True)
        if member.disk is not None:
            if cluster.findings:
                with suppress(OSError):
                    shutil.copytree(member.data_dir, cluster.directory / f"{member.name}.data", symlinks=True)
            member.disk.unmount()
            for image in cluster.directory.glob(f"{member.name}.image*"):
                image.unlink()


async def until_ready(cluster: ChaosCluster, node: ChaosNode, within_s: float = READY_WITHIN_S) -> bool:
    """Whether the node accepted a put in time."""
    request = rpc_pb2.PutRequest(key=b"ready", value=b"1")
    deadline = time.monotonic() + within_s
    while time.monotonic() < deadline:
        if await cluster.attempt(node, request, within_s):
            return True
        await asyncio.sleep(POLL_S)
    return False
