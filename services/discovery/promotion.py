"""The last step of `--join`: a process beside the services promotes the learner, and ends.

The learner must have caught up, and each running voter must have reached it at its peer URL.
"""

from __future__ import annotations

import asyncio
import os
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from itertools import cycle
from typing import Final

from quorate.client import methods
from quorate.client.connection import Connection
from quorate.client.errors import EtcdError
from quorate.consensus.start.member_list import FetchMembers
from quorate.discovery import joining
from quorate.discovery.registry import DiscoveryFailed
from quorate.node import logs
from quorate.node.disk.directories import sync_directory
from quorate.node.launcher import exec_chain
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
    subprocess.Popen(exec_chain.python(__name__), env=environment)


async def attempt(config: Config, connection: Connection, fetch: FetchMembers) -> bool:
    """Promote the member if it has started, and return whether it votes.

    Raises EtcdError while it is behind, and DiscoveryFailed while a voter cannot reach it.
    """
    members = await joining.listed(connection)
    own = joining.own_entry(config, members)
    if own is None or not own.name:
        return False
    if own.isLearner:
        _require_reached(own, members, fetch)
        await connection.call(methods.MEMBER_PROMOTE, rpc.MemberPromoteRequest(ID=own.ID))
    return True


def _require_reached(own: rpc.Member, members: Sequence[rpc.Member], fetch: FetchMembers) -> None:
    failing = [one.name for one in members if not one.isLearner and _fails_to_reach(one, own, fetch)]
    if failing:
        raise DiscoveryFailed(
            f"{', '.join(failing)} cannot reach this member at {','.join(own.peerURLs)}: check --listen-peer-urls, the "
            f"firewall and the --peer-* certificates; if the URL is wrong, run `quoratectl member remove {own.ID:x}` "
            "and join on an empty data directory with the right --initial-advertise-peer-urls"
        )


def _fails_to_reach(voter: rpc.Member, own: rpc.Member, fetch: FetchMembers) -> bool:
    """False also for a voter that is down, or too old to tell. The leader checks its own way in any case."""
    for url in voter.peerURLs:
        with suppress(OSError, ValueError):
            reached = fetch(url, joining.ANSWER_S).reached
            return reached is not None and own.ID not in reached
    return False


async def promote(config: Config) -> None:
    """Repeat the attempt without a limit, with the next member after each error. Then remove the mark."""
    mark, fetch, logged = joining.mark_of(config), joining.fetcher(config), set()
    for endpoint in cycle(dict.fromkeys([*config.join, *mark.read_text().split()])):
        try:
            async with joining.connect(config, [endpoint]) as connection:
                while not await attempt(config, connection, fetch):  # noqa: ASYNC110 - there is no event for it
                    await asyncio.sleep(PAUSE_S)
            break
        except (DiscoveryFailed, EtcdError, OSError) as error:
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
