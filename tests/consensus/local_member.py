"""One member in the loop of a test, without peers."""

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from harness.fakes.neighbours import Applied, FakeApi, NoNetwork
from quorate.consensus.loop.driver import Driver
from quorate.consensus.member import Host, LocalMember
from quorate.consensus.start import bootstrap
from quorate.node.settings.config import Config
from quorate.wire.messages import Op as CommandOp
from quorate.wire.messages import Part, pack_command
from quorate.wire.sockets import Address, Endpoint
from tests.consensus.start.starts import nobody

SEGMENT_BYTES = 256 * 1024
HOST = Host()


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


def bodies(state: list[Applied]) -> list[bytes]:
    return [one.body for one in state]


def is_led(api: FakeApi) -> bool:
    return bool(api.roles) and api.roles.pop().is_leader


def put(body: bytes) -> bytes:
    return pack_command(CommandOp.PUT, body)
