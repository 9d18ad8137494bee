"""PROGRAM beside the services, with `--roster` or `--root-password-file`: does an operator's work on a running member.

It turns authentication on, reports that the member is *settled*, checks the password file, removes surplus members,
and ends a node that runs on a left-over volume. Supervisor stops it first. It then reads the size once more, and delays
the stop of a surplus member until that has left. Kubernetes stops such a pod as soon as the size is lowered.
"""

from __future__ import annotations

import asyncio
import os
import signal
import time
from contextlib import suppress
from typing import Final

from quorate.client.errors import EtcdError
from quorate.discovery import root_user
from quorate.discovery.reasons import Reasons
from quorate.discovery.registry import DiscoveryFailed
from quorate.discovery.root_user import Login
from quorate.discovery.roster import size, volume
from quorate.discovery.roster.leaving import Leaving
from quorate.node import logs
from quorate.node.places import SETTLED_FILE, SUPERVISOR_PID_VARIABLE
from quorate.node.process import lifecycle
from quorate.node.settings import config as configuration
from quorate.node.settings.config import Config

log = logs.named("steward")

POLL_S: Final = 3.0
RETRY_S: Final = 0.5
PASSWORD_S: Final = 60.0  # between two logins with the file; each is an entry in the log
SIZE_S_MAX: Final = 10.0  # at a stop, for a size that cannot be read
LEAVING_S_MAX: Final = 90.0  # at a stop; a staying member may be restarting. supervisord.conf allows 100
FAILURES: Final = (EtcdError, DiscoveryFailed, size.UnknownSize, OSError)


async def settle(config: Config, login: Login, leaving: Leaving | None) -> None:
    """Create SETTLED_FILE when clients may come: authentication is on, and a founder has a second voter."""
    waits = Reasons(log, "this member is not settled yet")
    while True:
        try:
            if config.root_password_file:
                await root_user.require_auth(config)
                await login.refresh(config.advertise_client_urls)
            break
        except FAILURES as error:
            waits.note(str(error))
            await asyncio.sleep(RETRY_S)
    while leaving is not None and not _has_company(config, leaving):
        if leaving.known is None:
            waits.note(f"it finds no member at its own peer URL: {leaving.failure}")
        await asyncio.sleep(RETRY_S)
    volume.unmark(config, volume.FOUNDER)
    (config.run_path / SETTLED_FILE).touch()


def _has_company(config: Config, leaving: Leaving) -> bool:
    """False for a founder whose writes would reach only its own disk, though more members are wanted."""
    leaving.look()
    if leaving.known is None:
        return False
    if not volume.has_mark(config, volume.FOUNDER) or sum(not one.is_learner for one in leaving.known.members) > 1:
        return True
    with suppress(size.UnknownSize):
        return size.read(config) == 1 and bool(leaving.known.index)
    return False


async def follow_password(config: Config, login: Login) -> None:
    """Try the password file regularly, so that a change on one side alone is logged before the login is needed."""
    while config.root_password_file:
        await asyncio.sleep(PASSWORD_S)
        with suppress(*FAILURES):
            await login.refresh(config.advertise_client_urls, also_unchanged=True)


async def follow_roster(config: Config, leaving: Leaving, stop: asyncio.Event) -> None:
    """Remove surplus members until the stop. Mark a left-over volume and end its node; the next start stays out."""
    waits = Reasons(log, "cannot follow the size")
    while not stop.is_set():
        is_leaving = False
        try:
            is_leaving = await leaving.advance()
        except FAILURES as error:
            waits.note(root_user.with_cure(error))
        if evidence := leaving.left_over():
            volume.mark(config, volume.STRANGER, evidence)
            log.error(f"stopping, because {evidence}: empty this data directory to join that one")
            os.kill(int(os.environ[SUPERVISOR_PID_VARIABLE]), signal.SIGTERM)
            await stop.wait()
        with suppress(TimeoutError):
            await asyncio.wait_for(stop.wait(), RETRY_S if is_leaving else POLL_S)


async def leave_if_surplus(leaving: Leaving) -> None:
    """The last look at the size. A member that cannot learn it stays."""
    waits, began_at = Reasons(log, "delaying the stop"), time.monotonic()
    while time.monotonic() - began_at < LEAVING_S_MAX:
        try:
            if not (leaving.is_surplus() and await leaving.advance()):
                return
        except FAILURES as error:
            is_late = isinstance(error, size.UnknownSize) and time.monotonic() - began_at > SIZE_S_MAX
            if is_late or isinstance(error, size.RefusedSize):
                log.warn("stopping as a member, because the size is unknown", error=str(error))
                return
            waits.note(root_user.with_cure(error))
        if leaving.is_dropped():
            log.warn("the others have removed this member")
            return
        await asyncio.sleep(RETRY_S)
    log.error("stopping without having left; if the others lack a majority, raise the size again")


async def run(config: Config) -> None:
    """Work until SIGTERM."""
    stop, login = asyncio.Event(), Login(config)
    leaving = Leaving(config, login) if config.roster else None
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with asyncio.TaskGroup() as tasks:
        settling = tasks.create_task(settle(config, login, leaving))
        checking = tasks.create_task(follow_password(config, login))
        await (follow_roster(config, leaving, stop) if leaving else stop.wait())
        settling.cancel()
        checking.cancel()
    if leaving is not None and not volume.has_mark(config, volume.STRANGER):
        await leave_if_surplus(leaving)


def main() -> None:
    """Run the process."""
    lifecycle.end_with(int(os.environ[SUPERVISOR_PID_VARIABLE]))
    config = configuration.load()
    logs.start(config, "steward")
    asyncio.run(run(config))


if __name__ == "__main__":
    main()
