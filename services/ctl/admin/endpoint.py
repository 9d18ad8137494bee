"""`endpoint`: health, status and hashkv of single endpoints."""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, TypeVar

from quorate.client import methods
from quorate.client.connection import Connection
from quorate.client.errors import EtcdError
from quorate.client.methods import A, Method, Q
from quorate.ctl import go_text
from quorate.ctl.commands import CommandGroup
from quorate.ctl.failures import ERROR, Failure
from quorate.ctl.flags import Switch, rev_and_at
from quorate.ctl.output.printers import EndpointHash, EndpointHealth, EndpointStatus, name_of
from quorate.ctl.settings import Settings, complete, sign_in
from quorate.proto import rpc_pb2 as rpc

T = TypeVar("T")
DENIED: Final = "etcdserver: permission denied"
CLUSTER: Final = "use all endpoints from the cluster member list"


endpoint: Final = CommandGroup("endpoint", help="Endpoint related commands.")


def endpoints_of(settings: Settings, cluster: bool) -> Sequence[str]:
    """The given endpoints, or the client URLs of all members."""
    if not cluster:
        return settings.all_endpoints()
    try:
        answer = settings.call(methods.MEMBER_LIST, rpc.MemberListRequest(linearizable=True))
    except Failure as failure:
        raise Failure(f"failed to fetch endpoints from etcd cluster member list: {failure.text}") from failure
    return [url for member in answer.members for url in member.clientURLs]


def each(settings: Settings, endpoints: Sequence[str], query: Callable[[str, Connection], Awaitable[T]]) -> list[T]:
    """Call `query` for all endpoints at once and return the results. `query` must catch EtcdError itself."""

    async def one(endpoint: str) -> T:
        async with settings.connection([endpoint]) as connection:
            return await query(endpoint, connection)

    async def together() -> list[T]:
        return list(await asyncio.gather(*(one(endpoint) for endpoint in endpoints)))

    return complete(together())


@endpoint.subcommand("", Switch("--cluster", help=CLUSTER))
def health(settings: Settings, words: tuple[str, ...], cluster: bool) -> None:
    """Tell whether endpoints answer a linearizable read and have no alarms."""
    endpoints = endpoints_of(settings, cluster)
    printer = settings.printer()
    found = each(settings, endpoints, _health)
    printer.health(found)
    if any(one.error for one in found):
        raise Failure("unhealthy cluster")


async def _health(endpoint: str, connection: Connection) -> EndpointHealth:
    started = time.monotonic()
    error = ""
    try:
        await connection.call(methods.RANGE, rpc.RangeRequest(key=b"health"))
    except EtcdError as failed:
        error = "" if failed.text == DENIED else failed.text
    took = go_text.duration(time.monotonic() - started)
    if not error:
        try:
            alarms = (await connection.call(methods.ALARM, rpc.AlarmRequest())).alarms
            if alarms:
                error = "Active Alarm(s): " + "".join(f"{name_of(rpc.AlarmType, one.alarm)} " for one in alarms)
        except EtcdError as failed:
            error = "" if failed.text == DENIED else f"Unable to fetch the alarm list: {failed.text}"
    return EndpointHealth(endpoint, not error, took, error)


def _answers(
    settings: Settings, cluster: bool, method: Method[Q, A], request: Q, what: str
) -> tuple[list[tuple[str, A]], EtcdError | None]:
    """The answers of the endpoints to one call, and the last error. Each error is printed."""

    async def query(endpoint: str, connection: Connection) -> tuple[str, A | EtcdError]:
        try:
            await sign_in(connection)
            return endpoint, await connection.call(method, request)
        except EtcdError as error:
            return endpoint, error

    answered: list[tuple[str, A]] = []
    last = None
    for where, answer in each(settings, endpoints_of(settings, cluster), query):
        if isinstance(answer, EtcdError):
            print(f"Failed to get the {what} of endpoint {where} ({answer.text})", file=sys.stderr)
            last = answer
        else:
            answered.append((where, answer))
    return answered, last


@endpoint.subcommand("", Switch("--cluster", help=CLUSTER))
def status(settings: Settings, words: tuple[str, ...], cluster: bool) -> None:
    """Print what endpoints say of themselves.

    The simple format lists: endpoint, ID, version, storage version, db size, in use, percentage not in use, quota, is
    leader, is learner, raft term, raft index, raft applied index, errors, downgrade target version, downgrade enabled.
    """
    printer = settings.printer()
    answered, failed = _answers(settings, cluster, methods.STATUS, rpc.StatusRequest(), "status")
    printer.status([EndpointStatus(where, answer) for where, answer in answered])
    if failed is not None:
        raise Failure("", ERROR)


@endpoint.subcommand("", Switch("--cluster", help=CLUSTER), *rev_and_at("maximum revision to hash (default: latest)"))
def hashkv(settings: Settings, words: tuple[str, ...], cluster: bool, rev: int) -> None:
    """Print the checksum of each endpoint's keys and their history."""
    printer = settings.printer()
    answered, failed = _answers(settings, cluster, methods.HASH_KV, rpc.HashKVRequest(revision=rev), "hash")
    if answered or failed is None:
        printer.hashes([EndpointHash(where, answer) for where, answer in answered])
    if failed is not None:
        raise Failure(failed.text)
