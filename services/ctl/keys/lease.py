"""`lease`: grant, revoke, timetolive, list and keep-alive."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from quorate.client import methods
from quorate.client.connection import Connection
from quorate.client.errors import EtcdError, LeaseExpiredError
from quorate.client.lease import renew
from quorate.ctl import go_text
from quorate.ctl.commands import CommandGroup, exactly
from quorate.ctl.failures import BAD_CONNECTION, Failure, bad_arguments
from quorate.ctl.flags import Switch
from quorate.ctl.output.printers import Printer, line
from quorate.ctl.settings import Settings
from quorate.proto import rpc_pb2 as rpc

RETRY_S: Final = 0.5


lease: Final = CommandGroup("lease", help="Lease related commands.")


def parse_lease_id(text: str) -> int:
    """Parse a lease id in the form of the command line."""
    try:
        return go_text.parse_int(text, 16)
    except ValueError as error:
        raise bad_arguments(f"bad lease ID arg ({error}), expecting ID in Hex") from None


@lease.subcommand("<ttl>", takes=exactly(1, "lease grant command needs TTL argument"))
def grant(settings: Settings, words: tuple[str, ...]) -> None:
    """Create a lease of so many seconds."""
    try:
        ttl_s = go_text.parse_int(words[0].removesuffix("s"))
    except ValueError as error:
        raise bad_arguments(f"bad TTL ({error})") from None
    printer = settings.printer()
    request = rpc.LeaseGrantRequest(TTL=ttl_s)
    with _trying("failed to grant lease"):
        answer = settings.call(methods.LEASE_GRANT, request)
    printer.grant(answer)


@contextmanager
def _trying(what: str) -> Iterator[None]:
    try:
        yield
    except Failure as failure:
        if isinstance(failure.__cause__, EtcdError):
            raise Failure(f"{what} ({failure.text})", failure.status) from failure
        raise


@lease.subcommand("<lease id>", takes=exactly(1, "lease revoke command needs 1 argument"))
def revoke(settings: Settings, words: tuple[str, ...]) -> None:
    """Delete a lease and its keys."""
    lease_id = parse_lease_id(words[0])
    printer = settings.printer()
    with _trying("failed to revoke lease"):
        answer = settings.call(methods.LEASE_REVOKE, rpc.LeaseRevokeRequest(ID=lease_id))
    printer.revoke(lease_id, answer)


@lease.subcommand(
    "<lease id>",
    Switch("--keys", help="Get keys attached to this lease"),
    takes=exactly(1, "lease timetolive command needs lease ID as argument"),
)
def timetolive(settings: Settings, words: tuple[str, ...], keys: bool) -> None:
    """Tell how long a lease has left."""
    lease_id = parse_lease_id(words[0])
    printer = settings.printer()
    answer = settings.listing(methods.LEASE_TIME_TO_LIVE, rpc.LeaseTimeToLiveRequest(ID=lease_id, keys=keys))
    printer.time_to_live(answer, keys)


@lease.subcommand("", name="list")
def list_(settings: Settings, words: tuple[str, ...]) -> None:
    """List all leases."""
    printer = settings.printer()
    printer.leases(settings.listing(methods.LEASE_LEASES, rpc.LeaseLeasesRequest()))


@lease.subcommand(
    "<lease id>",
    Switch("--once", help="Resets the keep-alive time to its original value and exits immediately"),
    takes=exactly(1, "lease keep-alive command needs lease ID as argument"),
)
def keep_alive(settings: Settings, words: tuple[str, ...], once: bool) -> None:
    """Renew a lease until it is gone, or once."""
    lease_id = parse_lease_id(words[0])
    printer = settings.printer()
    if once:
        try:
            printer.keep_alive(settings.run(lambda connection: renew(connection, lease_id)))
        except Failure as failure:
            raise Failure(failure.text, BAD_CONNECTION) from failure
    else:
        settings.follow(lambda client: _renew(client.connection, lease_id, printer))


async def _renew(connection: Connection, lease_id: int, printer: Printer) -> None:
    while True:
        try:
            answer = await renew(connection, lease_id)
        except LeaseExpiredError:
            if printer.is_simple:
                line(f"lease {lease_id:016x} expired or revoked.")
            return
        except EtcdError:
            await asyncio.sleep(RETRY_S)
            continue
        printer.keep_alive(answer)
        await asyncio.sleep(answer.TTL / 3)
