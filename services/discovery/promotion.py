"""The last step of `--join`: a process beside the services promotes the learner when it has caught up, and ends."""

from __future__ import annotations

import asyncio
import os
import subprocess
from itertools import cycle
from typing import Final

from quorate.client import methods
from quorate.client.connection import Connection
from quorate.client.errors import EtcdError
from quorate.discovery import joining
from quorate.node import logs
from quorate.node.disk.directories import sync_directory
from quorate.node.launcher import succession
from quorate.node.places import SUPERVISOR_PID_VARIABLE
from quorate.node.process import lifecycle
from quorate.node.process.default_signals import end_on_signals
from quorate.node.settings import config as configuration
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2 as rpc

log = logs.named("join")

PAUSE_S: Final = 0.5


def start() -> None:
    """Start the process. The kernel ends it with the calling process, which becomes the supervisor."""
    environment = os.environ | {SUPERVISOR_PID_VARIABLE: str(os.getpid())}
    subprocess.Popen(succession.python(__name__), env=environment)


async def attempt(config: Config, connection: Connection) -> bool:
    """Promote the member if it has started. Returns whether it votes; EtcdError while it is behind."""
    own = joining.own_entry(config, await joining.listed(connection))
    if own is None or not own.name:
        return False
    if own.isLearner:
        await connection.call(methods.MEMBER_PROMOTE, rpc.MemberPromoteRequest(ID=own.ID))
    return True


async def promote(config: Config) -> None:
    """Repeat the attempt without a limit, with the next member after each error. Then remove the mark."""
    mark, logged = joining.mark_of(config), set()
    for endpoint in cycle(dict.fromkeys([*config.join, *mark.read_text().split()])):
        try:
            async with joining.connect(config, [endpoint]) as connection:
                while not await attempt(config, connection):  # noqa: ASYNC110 - there is no event for it
                    await asyncio.sleep(PAUSE_S)
            break
        except (EtcdError, OSError) as error:
            if str(error) not in logged:
                logged.add(str(error))
                log.warn("this member does not vote yet; trying again", endpoint=endpoint, error=str(error))
            await asyncio.sleep(PAUSE_S)
    mark.unlink(missing_ok=True)
    sync_directory(mark.parent)
    log.info("this member has joined and votes")


def main() -> None:
    """Run the process."""
    end_on_signals()
    lifecycle.end_with(int(os.environ[SUPERVISOR_PID_VARIABLE]))
    config = configuration.load()
    logs.start(config, "discovery")
    asyncio.run(promote(config))


if __name__ == "__main__":
    main()
