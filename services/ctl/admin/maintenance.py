"""`compaction`, `defrag`, `move-leader` and `downgrade`."""

from __future__ import annotations

import sys
import time
from typing import Final

import click

from quorate.client import methods
from quorate.client.errors import EtcdError
from quorate.ctl import go_text
from quorate.ctl.admin.endpoint import CLUSTER, endpoints_of
from quorate.ctl.admin.member import find_member
from quorate.ctl.commands import PROGRAM, CommandGroup, command, exactly, revision_of
from quorate.ctl.failures import ERROR, Failure, bad_arguments
from quorate.ctl.flags import Switch, revision_or_time
from quorate.ctl.output.printers import line
from quorate.ctl.settings import Settings, complete, sign_in
from quorate.proto import rpc_pb2 as rpc
from quorate.proto.rpc_pb2 import DowngradeRequest


@command(
    "<revision or time>",
    Switch("--physical", help="'true' to wait for compaction to physically remove all old revisions"),
    takes=exactly(1, "compaction command needs 1 argument"),
)
def compaction(settings: Settings, words: tuple[str, ...], physical: bool) -> None:
    """Forget the history before a revision, or before a time such as 1d or 14:05."""
    try:
        point = revision_or_time(words[0], base=10)
    except ValueError as error:
        raise Failure(str(error)) from None
    revision = revision_of(settings, point)
    settings.call(methods.COMPACT, rpc.CompactionRequest(revision=revision, physical=physical), unlimited=physical)
    line(f"compacted revision {revision}")


@command(
    "",
    Switch("--cluster", help=CLUSTER),
    click.Option(["--data-dir"], default="", hidden=True),  # accepted by etcdctl until 3.5
)
def defrag(settings: Settings, words: tuple[str, ...], cluster: bool, data_dir: str) -> None:
    """Give free space of the members' databases back, one member after the other."""
    if data_dir:
        raise Failure(f"{PROGRAM} works on running clusters; use `quorateutl defrag --data-dir {data_dir}`")
    failures = 0
    for endpoint in endpoints_of(settings, cluster):
        started = time.monotonic()
        try:
            settings.call(methods.DEFRAGMENT, rpc.DefragmentRequest(), [endpoint], unlimited=True)
            line(f"Finished defragmenting etcd member[{endpoint}]. took {go_text.duration(time.monotonic() - started)}")
        except Failure as failure:
            took = go_text.duration(time.monotonic() - started)
            print(
                f"Failed to defragment etcd member[{endpoint}]. took {took}. ({failure.text})",
                file=sys.stderr,
                flush=True,
            )
            failures += 1
    if failures:
        raise Failure("", ERROR)


@command("<member id or name>", takes=exactly(1, "move-leader command needs 1 argument"))
def move_leader(settings: Settings, words: tuple[str, ...]) -> None:
    """Hand leadership to another member; the leader has to be among the endpoints."""
    target = find_member(settings, words[0])
    printer = settings.printer()
    leader, endpoint = complete(_leader(settings))
    request = rpc.MoveLeaderRequest(targetID=target)
    answer = settings.call(methods.MOVE_LEADER, request, [endpoint])
    printer.move_leader(leader, target, answer)


async def _leader(settings: Settings) -> tuple[int, str]:
    endpoints = settings.all_endpoints()
    for endpoint in endpoints:
        async with settings.connection([endpoint]) as connection:
            await sign_in(connection)
            try:
                found = await connection.call(methods.STATUS, rpc.StatusRequest())
            except EtcdError as error:
                raise Failure(error.text) from error
            if found.leader == found.header.member_id:
                return found.leader, endpoint
    raise bad_arguments(f"no leader endpoint given at [{' '.join(endpoints)}]")


downgrade: Final = CommandGroup("downgrade", help="Prepare the cluster for an older version.")
ONE_VERSION: Final = exactly(1, "TARGET_VERSION not provided", "too many arguments")


def _run_downgrade(
    settings: Settings, what: str, action: DowngradeRequest.DowngradeAction.ValueType, words: tuple[str, ...]
) -> None:
    printer = settings.printer()
    request = DowngradeRequest(action=action, version=words[0] if words else "")
    answer = settings.call(methods.DOWNGRADE, request)
    printer.done(f"Downgrade {what} success, cluster version {answer.version}", answer)


@downgrade.subcommand("<target version>", takes=ONE_VERSION)
def validate(settings: Settings, words: tuple[str, ...]) -> None:
    """Tell whether the cluster can go to a version, X.Y."""
    _run_downgrade(settings, "validate", DowngradeRequest.VALIDATE, words)


@downgrade.subcommand("<target version>", takes=ONE_VERSION)
def enable(settings: Settings, words: tuple[str, ...]) -> None:
    """Begin to go to a version, X.Y."""
    _run_downgrade(settings, "enable", DowngradeRequest.ENABLE, words)


@downgrade.subcommand("")
def cancel(settings: Settings, words: tuple[str, ...]) -> None:
    """Stay with the version there is."""
    _run_downgrade(settings, "cancel", DowngradeRequest.CANCEL, words)
