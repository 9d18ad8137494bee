"""`watch`: print changes as they happen, or run a command for each."""

import asyncio
import os
import shlex
import signal
import sys
from collections.abc import Coroutine
from dataclasses import dataclass
from typing import Any

import click

from quorate.client.aio import AsyncClient
from quorate.client.errors import CompactedError, EtcdError
from quorate.client.ranges import prefix_range
from quorate.client.watching import AsyncWatch
from quorate.ctl import children, go_text
from quorate.ctl.commands import command, with_revisions
from quorate.ctl.failures import ERROR, INTERRUPTED, INVALID_INPUT, Failure, bad_arguments
from quorate.ctl.flags import Switch, rev_and_at
from quorate.ctl.output.printers import Printer, name_of
from quorate.ctl.settings import Settings
from quorate.node.process.default_signals import end_on_signals
from quorate.proto.kv_pb2 import Event
from quorate.proto.rpc_pb2 import WatchCreateRequest, WatchResponse


@dataclass(frozen=True, slots=True)
class WatchOrder:
    """A requested watcher, and the command to run for each of its events."""

    request: WatchCreateRequest
    program: tuple[str, ...]


def parse_order(words: tuple[str, ...], prefix: bool, rev: int, prev_kv: bool, progress_notify: bool) -> WatchOrder:
    """Parse the words. Those after `--` are a command; keys may come from the environment."""
    cut = words.index("--") if "--" in words else len(words)
    keys, program = words[:cut], words[cut + 1 :]
    key_variable = os.environ.get("ETCDCTL_WATCH_KEY", "")
    if key_variable and not keys:
        end_variable = os.environ.get("ETCDCTL_WATCH_RANGE_END", "")
        keys = (key_variable, end_variable) if end_variable else (key_variable,)
    if not 1 <= len(keys) <= 2:
        raise bad_arguments("bad number of arguments")
    if prefix and len(keys) == 2:
        raise bad_arguments("`range_end` and `--prefix` are mutually exclusive")
    key, range_end = os.fsencode(keys[0]), os.fsencode(keys[1]) if len(keys) == 2 else b""
    if prefix:
        key, range_end = prefix_range(key)
    request = WatchCreateRequest(
        key=key, range_end=range_end, start_revision=rev, prev_kv=prev_kv, progress_notify=progress_notify
    )
    return WatchOrder(request, program)


@command(
    "[key] [range_end] [-- command arg ...]",
    Switch("-i", "--interactive", help="Interactive mode"),
    Switch("--prefix", help="Watch on a prefix if prefix is set"),
    *rev_and_at("Revision to start watching", is_start=True),
    Switch("--prev-kv", help="get the previous key-value pair before the event happens"),
    Switch("--progress-notify", help="get periodic watch progress notification from server"),
    keeps_dashes=True,
)
def watch(settings: Settings, words: tuple[str, ...], interactive: bool, **flags: int) -> None:
    """Tell every change of a key, a range or a prefix, or run a command for each.

    The command finds ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and ETCD_WATCH_VALUE in its
    environment. Interactively, lines like `watch key --rev 3` and `progress` are read from standard input.
    """
    printer = settings.printer()
    if interactive:
        settings.follow(lambda client: _with_children(_run_interactive(settings, client, printer)))
        return
    one = parse_order(words, **flags)  # type: ignore[arg-type]

    async def follow(client: AsyncClient) -> None:
        following = _follow(_opened(client, one), one, printer)
        await (_with_children(following) if one.program else following)

    settings.follow(follow)


async def _with_children(work: Coroutine[Any, Any, None]) -> None:
    """Let a signal end the running programs before it ends this process."""
    try:
        await children.until_stopped(work)
    except children.Stopped as stopped:
        end_on_signals()
        signal.raise_signal(stopped.number)


def _opened(client: AsyncClient, one: WatchOrder) -> AsyncWatch:
    return AsyncWatch(client.connection, one.request, hasleader=True)


async def _follow(watching: AsyncWatch, one: WatchOrder, printer: Printer) -> None:
    try:
        async for response in watching:
            printer.watch(response)
            for event in response.events if one.program else ():
                await _perform(one.program, response, event)
    except EtcdError as error:
        text = error.text if isinstance(error, CompactedError) else str(error)
        print(f"watch was canceled ({text})", file=sys.stderr, flush=True)
    raise Failure("watch is canceled by the server", INTERRUPTED)


async def _perform(program: tuple[str, ...], response: WatchResponse, event: Event) -> None:
    described = {
        "ETCD_WATCH_REVISION": str(response.header.revision),
        "ETCD_WATCH_EVENT_TYPE": go_text.quote(name_of(Event.EventType, event.type).encode()),
        "ETCD_WATCH_KEY": go_text.quote(event.kv.key),
        "ETCD_WATCH_VALUE": go_text.quote(event.kv.value),
    }
    try:
        status = await children.run(program, described)
    except OSError as error:
        print(f"command {_quoted(program)} error ({error.strerror or error})", file=sys.stderr)
        raise Failure("", ERROR) from None
    if status:
        shown = f"exit status {status}" if status > 0 else f"signal: {-status}"
        print(f"command {_quoted(program)} error ({shown})", file=sys.stderr)
        raise Failure("", ERROR)


def _quoted(program: tuple[str, ...]) -> str:
    return f"[{' '.join(go_text.quote(os.fsencode(word)) for word in program)}]"


async def _run_interactive(settings: Settings, client: AsyncClient, printer: Printer) -> None:
    followers: list[asyncio.Task[None]] = []
    try:
        await _read_orders(settings, client, printer, followers)
    finally:
        for follower in followers:
            follower.cancel()
        await asyncio.gather(*followers, return_exceptions=True)
    raise Failure("error reading watch request line: EOF", INVALID_INPUT)


async def _read_orders(
    settings: Settings, client: AsyncClient, printer: Printer, followers: list[asyncio.Task[None]]
) -> None:
    watchers: list[AsyncWatch] = []
    while text := await asyncio.to_thread(sys.stdin.buffer.readline):
        shown = text.decode(errors="surrogateescape").rstrip("\n")
        match _tokens(shown):
            case ["watch", *rest]:
                one = _parse_line(settings, rest)
                if one is not None:
                    watchers.append(_opened(client, one))
                    followers.append(asyncio.create_task(_follow(watchers[-1], one, printer)))
            case ["progress"]:
                for watching in watchers:
                    await watching.request_progress()
            case _:
                print(f"Invalid command {shown} (only support watch)", file=sys.stderr, flush=True)


def _parse_line(settings: Settings, tokens: list[str]) -> WatchOrder | None:
    try:
        flags = with_revisions(settings, watch.read(tokens))
        flags.pop("interactive")
        return parse_order(**flags)
    except (Failure, click.ClickException) as wrong:
        shown = wrong.text if isinstance(wrong, Failure) else wrong.format_message()
        print(f"Invalid command watch {' '.join(tokens)} ({shown})", file=sys.stderr, flush=True)
        return None


def _tokens(text: str) -> list[str]:
    try:
        return shlex.split(text)
    except ValueError:
        return [text]
