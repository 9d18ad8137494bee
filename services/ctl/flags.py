"""Flag types with Go's value syntax, and the global flags of both programs."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final

import click

from quorate.ctl import go_text
from quorate.node.settings.cobra import FlagValue

Given = dict[str, Any]  # the global flags that were given on the command line

INT: Final = FlagValue("int", lambda text: go_text.parse_int(text, 0))
UINT: Final = FlagValue("uint", lambda text: go_text.parse_int(text, 0, signed=False))
DURATION: Final = FlagValue("duration", go_text.parse_duration)

_MEANT_AS_TIME: Final = re.compile(r"\d[:/-]\d|\S \S|day$")


@dataclass(frozen=True, slots=True)
class Time:
    """A time in place of a revision. A command gets the revision instead (`commands.with_revisions`)."""

    text: str
    is_start: bool = False  # of a series of changes, which begins after the revision of that time


def revision_or_time(word: str, base: int = 0, is_start: bool = False) -> int | Time:
    """A number, or a word that is meant as a time. Any other word raises the ValueError of Go, as in etcdctl."""
    try:
        return go_text.parse_int(word, base)
    except ValueError as error:
        from quorate.node import times  # time zones are slow to import

        try:
            times.parse(word, datetime.now(UTC))
        except times.BadTime:
            if not _MEANT_AS_TIME.search(word):
                raise error from None
    return Time(word, is_start)


class Switch(click.Option):
    """A boolean flag: `--x`, or `--x=true` and `--x=false`."""

    def __init__(self, *names: str, default: bool = False, help: str = "", **rest: Any) -> None:  # noqa: A002 - as click has it
        both = f"{names[-1]}/--not-{names[-1][2:]}"  # click's name for `--x=false`
        super().__init__([*names[:-1], both], default=default, help=help, is_flag=True, **rest)

    def get_help_record(self, ctx: click.Context) -> tuple[str, str] | None:
        return ", ".join(self.opts), self.help or ""


def text(*names: str, default: str = "", help: str = "") -> click.Option:  # noqa: A002 - as click has it
    """A text flag."""
    return click.Option(names, default=default, help=help)


def number(*names: str, default: int = 0, help: str = "") -> click.Option:  # noqa: A002 - as click has it
    """An integer flag."""
    return click.Option(names, default=default, type=INT, help=help)


def revision(name: str, help: str, is_start: bool = False) -> click.Option:  # noqa: A002 - as click has it
    """A flag that takes a revision or a time."""
    kind = FlagValue("revision", partial(revision_or_time, is_start=is_start))
    return click.Option([name], default=0, type=kind, help=f"{help}; or a time")


def rev_and_at(help: str, is_start: bool = False) -> tuple[click.Option, click.Option]:  # noqa: A002 - as click has it
    """`--rev`, and `--at`, which takes only a time. A command gets both as `rev`."""
    effect = "Begin with the changes after" if is_start else "Use the state at"
    kind = FlagValue("time", partial(Time, is_start=is_start))
    at = click.Option(["--at"], type=kind, help=f"{effect} a time, such as 10m, 14:05 or 'yesterday 14:05'")
    return revision("--rev", help, is_start), at


def _keep(ctx: click.Context, param: click.Parameter, value: object) -> None:
    if ctx.get_parameter_source(str(param.name)) is click.core.ParameterSource.COMMANDLINE:
        ctx.find_root().ensure_object(dict)[param.name] = value


_KEPT: Final[Given] = {"expose_value": False, "callback": _keep}


def _global(*names: str, **rest: Any) -> click.Option:
    return click.Option(names, **_KEPT, **rest)


GLOBAL: Final = (
    _global("--endpoints", multiple=True, help="gRPC endpoints [127.0.0.1:2379]"),
    _global("-w", "--write-out", help="output format: fields, json, protobuf, simple, table [simple]"),
    Switch("--hex", help="print byte strings as hex encoded strings", **_KEPT),
    _global("--dial-timeout", type=DURATION, help="time to make a connection [2s]"),
    _global("--command-timeout", type=DURATION, help="time for a short command, without the connection [5s]"),
    _global("--keepalive-time", type=DURATION, help="time between pings of an idle connection [2s]"),
    _global("--keepalive-timeout", type=DURATION, help="time to wait for the answer to a ping [6s]"),
    _global("--max-request-bytes", type=UINT, help="most bytes to send in a request [0: 2 MiB]"),
    _global("--max-recv-bytes", type=UINT, help="most bytes to receive in an answer [0: 2 GiB]"),
    Switch("--insecure-transport", default=True, help="no TLS unless an endpoint says https [true]", **_KEPT),
    Switch("--insecure-skip-tls-verify", help="trust whatever certificate the server shows (tests only)", **_KEPT),
    _global("--cert", help="certificate of this client, PEM"),
    _global("--key", help="key of this client's certificate, PEM"),
    _global("--cacert", help="authorities to trust, PEM"),
    _global("--auth-jwt-token", help="token that the cluster knows the user by, in place of --user"),
    _global("--user", help="name[:password]; a missing password is asked for"),
    _global("--password", help="password, if --user has none"),
    _global("-d", "--discovery-srv", help="domain whose SRV records name the endpoints"),
    _global("--discovery-srv-name", help="service name in the SRV records"),
    Switch("--insecure-discovery", default=True, help="accept SRV records without TLS [true]", **_KEPT),
    Switch("--debug", help="say what is done on standard error", **_KEPT),
)
GLOBAL_NAMES: Final = tuple(str(parameter.name) for parameter in GLOBAL)
FILE_GLOBAL: Final = (  # of quorateutl
    _global("-w", "--write-out", help="simple, json, fields or table  [default: simple]"),
    _global("--timeout", type=DURATION, help="time to wait for a running node to end, such as 10s  [default: any]"),
)
