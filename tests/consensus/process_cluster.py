"""A cluster of real consensus processes with fake neighbours."""

import asyncio
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from harness.deadlines import until
from harness.fakes.neighbours import Applied, FakeApi, FakeStorage, read_image
from quorate.node.places import CONFIG_VARIABLE
from quorate.node.settings.config import Config, render
from quorate.proto import rpc_pb2 as rpc
from quorate.testing.ports import free_ports
from quorate.wire.messages import APPLIED, APPLIED_AGAIN_S, ClusterOp, Kind, Op, pack_command

ELECTION_MS = 500
SEGMENT_BYTES = 256 * 1024


class LiveStorage(FakeStorage):
    """Repeats its position as storage does. A leader takes silence for a hang, and hands over."""

    def attach(self, loop: asyncio.AbstractEventLoop) -> None:
        super().attach(loop)
        self._report(loop)

    def _report(self, loop: asyncio.AbstractEventLoop) -> None:
        if self._open:
            self.channel.send(Kind.APPLIED, APPLIED.pack(self.applied_index, self.durable_index))
            self.flush()
            loop.call_later(APPLIED_AGAIN_S, self._report, loop)


class Node:
    """One consensus process with its neighbours."""

    def __init__(self, directory: Path, config: Config) -> None:
        self.directory = directory
        self.config = config
        self.state: list[Applied] = []
        self.process: subprocess.Popen[bytes] | None = None
        self.storage: FakeStorage | None = None
        self.durable_index = 0
        config.run_path.mkdir(parents=True)
        self.api = FakeApi(config.run_path)
        self.api.attach(asyncio.get_running_loop())

    def start(self) -> None:
        path = self.directory / "config.json"
        render(self.config, path)
        environment = os.environ | {CONFIG_VARIABLE: str(path), "QUORATE_WAL_SEGMENT_BYTES": str(SEGMENT_BYTES)}
        with (self.directory / "log").open("ab") as output:
            self.process = subprocess.Popen(
                [sys.executable, "-m", "quorate.consensus"], env=environment, stdout=output, stderr=output
            )
        self.start_storage()

    def start_storage(self) -> None:
        self.storage = LiveStorage(self.config.run_path, self.state, self.durable_index)
        self.storage.attach(asyncio.get_running_loop())

    def stop_storage(self) -> None:
        if self.storage is not None:
            self.durable_index = self.storage.durable_index
            self.storage.close()
            self.storage = None

    def end(self, number: signal.Signals) -> int:
        """End the process and storage. Returns the exit status."""
        assert self.process is not None
        self.process.send_signal(number)
        return self.join()

    def join(self) -> int:
        assert self.process is not None
        status = self.process.wait(20)
        self.process = None
        self.stop_storage()
        self.api.poll()
        self.api.roles.clear()  # announcements of the ended process are void
        return status

    @property
    def is_running(self) -> bool:
        return self.process is not None

    @property
    def leads(self) -> bool:
        return self.is_running and bool(self.api.roles) and self.api.roles[-1].is_leader and self.api.channel.opened

    async def install_image(self) -> None:
        """Wait for a snapshot, install it and reconnect, as storage does on request."""
        await until(lambda: self.storage.installed)
        index, _term, path = self.storage.installed[-1]
        self.state[:] = read_image(path)
        self.storage.close()
        self.durable_index = index
        self.start_storage()

    def bodies(self) -> list[bytes]:
        return [one.body for one in self.state]

    def log_text(self) -> str:
        return (self.directory / "log").read_text()

    async def members(self, linearizable: bool = False) -> dict[int, rpc.Member]:
        error_id, body = await self.api.call(ClusterOp.MEMBER_LIST, rpc.MemberListRequest(linearizable=linearizable))
        assert 0 == error_id
        return {member.ID: member for member in rpc.MemberListResponse.FromString(body).members}

    async def published_members(self, linearizable: bool = False) -> dict[int, rpc.Member]:
        """The members, once all have published their client URLs."""
        while True:
            listed = await self.members(linearizable)
            if all(member.clientURLs for member in listed.values()):
                return listed


class Cluster:
    """Nodes by name."""

    def __init__(self, directory: Path, names: list[str], scheme: str, **settings: Any) -> None:
        self.directory = directory
        self.nodes: dict[str, Node] = {}
        self.urls = {
            name: f"{scheme}://127.0.0.1:{port}" for name, port in zip(names, free_ports(len(names)), strict=True)
        }
        self.proposed = 0
        for name in names:
            self.add(name, self.urls, **settings)

    def add(self, name: str, urls: dict[str, str], **settings: Any) -> Node:
        place = self.directory / name
        place.mkdir()
        config = Config(
            name=name,
            data_dir=str(place / "data"),
            run_dir=str(place / "r"),
            listen_peer_urls=[urls[name]],
            initial_advertise_peer_urls=[urls[name]],
            advertise_client_urls=[f"http://{name}:2379"],
            initial_cluster=",".join(f"{one}={url}" for one, url in urls.items()),
            heartbeat_interval=ELECTION_MS // 10,
            election_timeout=ELECTION_MS,
            snapshot_catchup_entries=10,
            unsafe_no_fsync=True,
            **settings,
        )
        node = self.nodes[name] = Node(place, config)
        return node

    @property
    def running(self) -> list[Node]:
        return [node for node in self.nodes.values() if node.is_running]

    def leader(self) -> Node | None:
        return next((node for node in self.running if node.leads), None)

    def follower(self, leader: Node) -> Node:
        return next(node for node in self.running if node is not leader)

    async def led(self) -> Node:
        """The leader, once all running members know it."""

        def agreed() -> bool:
            leader = self.leader()
            return leader is not None and all(
                node.api.channel.opened and node.api.roles and node.api.roles[-1].leader_id == leader_id_of(leader)
                for node in self.running
            )

        await until(agreed)
        leader = self.leader()
        assert leader is not None
        return leader

    def propose(self, node: Node, count: int, size: int = 10) -> list[bytes]:
        """Propose commands at `node`. Returns them as storage will receive them."""
        commands = []
        for _ in range(count):
            self.proposed += 1
            body = b"%d:" % self.proposed + b"x" * size
            node.api.propose(body)
            commands.append(pack_command(Op.PUT, body))
        return commands

    async def write(self, node: Node, count: int, size: int = 10) -> list[bytes]:
        """Propose commands, and wait until all running members have applied them."""
        commands = self.propose(node, count, size)
        await self.applied(commands)
        return commands

    async def write_beyond_the_log(self, node: Node) -> list[bytes]:
        """Write until the log has dropped its first entries, so that an absent member needs a snapshot."""
        commands: list[bytes] = []
        for _ in range(40):
            commands += self.propose(node, 4, size=20_000)
            await self.applied_by(node, commands)
        await until(lambda: not list(node.config.wal_path.glob("0000000000000001-*")), 10)
        return commands

    async def applied_by(self, node: Node, commands: list[bytes]) -> None:
        """Wait until `node` has applied the last of `commands`, and nothing after it."""
        await until(lambda: node.bodies()[-1:] == commands[-1:])

    async def applied(self, commands: list[bytes]) -> None:
        """Wait until all running members have applied all of `commands`."""
        await until(lambda: all(commands[-1] in node.bodies()[-200:] for node in self.running))
        for node in self.running:
            assert [one for one in node.bodies() if one in set(commands)] == commands


def leader_id_of(node: Node) -> int:
    return node.api.roles[-1].member_id


@asynccontextmanager
async def cluster(names: list[str], scheme: str = "http", **settings: Any) -> AsyncIterator[Cluster]:
    """A started cluster, which is stopped after the block. Its logs are printed if the test failed."""
    with tempfile.TemporaryDirectory(prefix="q") as directory:
        whole = Cluster(Path(directory), names, scheme, **settings)
        try:
            for node in whole.nodes.values():
                node.start()
            yield whole
        except BaseException:
            for name, node in whole.nodes.items():
                print(f"--- {name}\n{node.log_text()[-5000:]}")
            raise
        finally:
            for node in whole.nodes.values():
                if node.process is not None:
                    node.process.kill()
                    node.join()
                node.stop_storage()
                node.api.close()
