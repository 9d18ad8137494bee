"""One member in the loop of a test, without peers."""

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from harness.deadlines import until
from harness.fakes.neighbours import Applied, FakeApi, FakeStorage, NoNetwork
from quorate.consensus.loop.driver import Driver
from quorate.consensus.member import Host, LocalMember
from quorate.consensus.members.membership import Member, pack_newcomer
from quorate.consensus.raft.messages import ConfChange, ConfChangeKind, Role
from quorate.consensus.start import bootstrap
from quorate.node.settings.config import Config
from quorate.wire.messages import Op as CommandOp
from quorate.wire.messages import Part, pack_command
from quorate.wire.sockets import Address, Endpoint
from tests.consensus.start.starts import nobody

SEGMENT_BYTES = 256 * 1024
HOST = Host()
TWO = "default=http://localhost:2380,other=http://localhost:1"  # the other member never runs


def config_for(tmp_path: Path, **settings: Any) -> Config:
    return Config(
        data_dir=str(tmp_path / "data"),
        run_dir=str(tmp_path),
        heartbeat_interval=10,
        unsafe_no_fsync=True,
        **({"election_timeout": 50} | settings),
    )


@asynccontextmanager
async def local_member(
    tmp_path: Path, hasten: bool = True, host: Host = HOST, **settings: Any
) -> AsyncIterator[LocalMember]:
    """The only member of a cluster, stopped as by a crash."""
    config = config_for(tmp_path, **settings)
    start = bootstrap.start(config, nobody, SEGMENT_BYTES)
    endpoint = Endpoint(tmp_path, Address(Part.CONSENSUS))
    made = LocalMember(config, start, endpoint, NoNetwork(), host, random.Random(7))
    made.driver.start(hasten=hasten)
    try:
        yield made
    finally:
        made.driver.stop()
        endpoint.close()
        start.wal.abandon()


@asynccontextmanager
async def member(tmp_path: Path, **settings: Any) -> AsyncIterator[Driver]:
    """The driver of such a member."""
    async with local_member(tmp_path, **settings) as made:
        yield made.driver


@asynccontextmanager
async def connected_api(tmp_path: Path) -> AsyncIterator[FakeApi]:
    with FakeApi(tmp_path) as api:
        await until(lambda: api.channel.opened)
        yield api


@asynccontextmanager
async def neighbours(tmp_path: Path) -> AsyncIterator[tuple[FakeStorage, FakeApi]]:
    """An empty storage, and a connected api worker."""
    with FakeStorage(tmp_path, []) as storage:
        async with connected_api(tmp_path) as api:
            yield storage, api


def other_id(driver: Driver) -> int:
    """The id of the other member of TWO."""
    (other,) = driver.membership.members.keys() - {driver.member_id}
    return other


async def propose_addition(driver: Driver, newcomer: Member) -> None:
    """Append the change that adds a member, as soon as the driver leads."""
    await until(lambda: driver.core.role is Role.LEADER and driver.core.commit_index > 0)
    kind = ConfChangeKind.ADD_LEARNER if newcomer.is_learner else ConfChangeKind.ADD_VOTER
    assert driver.core.propose_conf_change([ConfChange(kind, newcomer.id)], pack_newcomer(newcomer)) is None
    driver.turn()


def bodies(state: list[Applied]) -> list[bytes]:
    return [one.body for one in state]


def put(body: bytes) -> bytes:
    return pack_command(CommandOp.PUT, body)
