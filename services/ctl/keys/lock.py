"""`lock` and `elect`: hold a lock or lead an election until a signal comes, or while a command runs."""

import os
import signal
from contextlib import suppress
from typing import Final

from quorate.client.aio import AsyncClient
from quorate.client.errors import LeaseExpiredError
from quorate.client.waiters import Hold
from quorate.ctl import children
from quorate.ctl.children import Stopped, until_stopped
from quorate.ctl.commands import between, command
from quorate.ctl.failures import KILLED, Failure, bad_arguments
from quorate.ctl.flags import Switch, number
from quorate.ctl.output.printers import Printer
from quorate.ctl.settings import Settings
from quorate.proto import rpc_pb2 as rpc

TTL_S: Final = 10
ELECTION_TTL_S: Final = 60


@command("<name> [command arg ...]", number("--ttl", default=TTL_S, help="timeout for session"), keeps_dashes=True)
def lock(settings: Settings, words: tuple[str, ...], ttl: int) -> None:
    """Take a named lock and hold it until a signal comes, or while a command runs.

    The command finds ETCD_LOCK_KEY and ETCD_LOCK_REV in its environment; its exit status becomes ours. If the lock is
    lost or SIGTERM comes, the command and all that it has started are ended.
    """
    words = tuple(word for position, word in enumerate(words) if word != "--" or "--" in words[:position])
    if not words:
        raise bad_arguments("lock takes a lock name argument and an optional command to execute")
    printer = settings.printer()
    program = words[1:]
    is_held = False

    async def hold(client: AsyncClient) -> int:
        nonlocal is_held
        async with client.lease(ttl) as lease:  # its revocation releases the lock
            acquired = await client.lock_on(os.fsencode(words[0]), lease).acquire()
            is_held = True
            try:
                if program:
                    return await lease.run(_run(program, acquired))
                await lease.run(_show(client, acquired, printer))
                await lease.lost.wait()
            except LeaseExpiredError:
                pass
            raise Failure("session expired")

    try:
        status = settings.follow(lambda client: until_stopped(hold(client)))
    except Stopped as stopped:
        if not is_held:
            raise Failure("context canceled") from None
        status = -stopped.number if program else 0
    if status < 0:
        raise Failure(f"signal: {signal.strsignal(-status) or -status}".lower(), KILLED)
    if status:
        raise Failure(f"exit status {status}", status)


async def _show(client: AsyncClient, hold: Hold, printer: Printer) -> None:
    found = await client.get(hold.key)
    if not found.kvs:
        raise Failure("lock lost on init")
    printer.get(found)


async def _run(program: tuple[str, ...], hold: Hold) -> int:
    variables = {"ETCD_LOCK_KEY": os.fsdecode(hold.key), "ETCD_LOCK_REV": str(hold.create_revision)}
    if os.isatty(0):  # the program gets Ctrl-C too, and an interactive one goes on
        signal.signal(signal.SIGINT, lambda *_: None)
    try:
        return await children.run(program, variables, mark="ETCD_LOCK_KEY")
    except FileNotFoundError:
        raise Failure(f'exec: "{program[0]}": executable file not found in $PATH') from None
    except OSError as error:
        raise Failure(f"fork/exec {program[0]}: {str(error.strerror).lower()}") from None


@command(
    "<name> [proposal]",
    Switch("-l", "--listen", help="observation mode"),
    takes=between(1, 2, "elect takes one election name argument and an optional proposal argument"),
)
def elect(settings: Settings, words: tuple[str, ...], listen: bool) -> None:
    """Stand for an election with a proposal and lead until a signal comes, or observe one."""
    if len(words) == 1 and not listen:
        raise bad_arguments("no proposal argument but -l not set")
    if len(words) == 2 and listen:
        raise bad_arguments("proposal given but -l is set")
    printer = settings.printer()
    name = os.fsencode(words[0])

    async def observe(client: AsyncClient) -> None:
        async for kv in client.observe(name):
            printer.get(rpc.RangeResponse(kvs=[kv], count=1))
        raise Failure("elect: observer lost")

    async def lead(client: AsyncClient) -> None:
        async with client.lease(ELECTION_TTL_S) as lease:
            hold = await client.election(name, lease).campaign(os.fsencode(words[1]))
            printer.get(await client.get(hold.key))
            await lease.lost.wait()
            raise Failure("elect: session expired")

    with suppress(Stopped):
        settings.follow(lambda client: until_stopped(observe(client) if listen else lead(client)))
