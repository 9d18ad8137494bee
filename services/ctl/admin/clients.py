"""`clients`, `disconnect` and `limit`: find the client behind a load, and stop it."""

from __future__ import annotations

import re
import sys
from contextlib import suppress
from ipaddress import ip_address
from typing import Final
from urllib.parse import quote, urlencode

from quorate.ctl.commands import CommandGroup, command, exactly
from quorate.ctl.failures import Failure, bad_arguments
from quorate.ctl.flags import number, text
from quorate.ctl.keys.explore import show, size
from quorate.ctl.output.visible import cell, sentence
from quorate.ctl.rest_calls import Answer, RestClient, bytes_of
from quorate.ctl.settings import Settings

NONE: Final = "-"  # in the place of a user or a prefix
LISTED_MAX: Final = 1_000  # clients in one answer
COLUMNS: Final = ["member", "address", "user", "api", "conns", "calls/s", "refused/s", "in/s", "out/s", "watchers"]
_SIZE: Final = re.compile(r"(\d{1,13}(?:\.\d{1,3})?) ?(?:([kmg])(i?))?b?", re.IGNORECASE | re.ASCII)

limit = CommandGroup(
    "limit", help="Limits of users. Each member refuses the calls above them with `too many requests`."
)


@command(
    "",
    number("--limit", default=20, help="most clients to list [20]"),
    takes=exactly(0, "clients takes no arguments; `disconnect ADDRESS` and `limit set USER` stop a client"),
)
def clients(settings: Settings, words: tuple[str, ...], limit: int) -> None:
    """List the clients of all members with their load of the last seconds, the busiest first.

    A client is an address, a user and an API, with any number of connections.
    """
    answer = RestClient(settings).request("GET", f"/clients?limit={limit}")
    rows = [
        [
            *(_shown(each[name]) for name in ("member", "address", "user", "api")),
            *(f"{each[name]:.10g}" for name in ("connections", "calls_per_s", "refused_per_s")),
            size(each["received_bytes_per_s"]),
            size(each["sent_bytes_per_s"]),
            str(each["watchers"]),
            cell(prefix) if (prefix := bytes_of(each, "prefix")) else NONE,
        ]
        for each in answer["clients"]
    ]
    show(settings, answer, [*COLUMNS, "prefix"], rows)
    if answer["total"] > len(rows) and settings.write_out != "json":
        print(f"and {answer['total'] - len(rows)} quieter clients: raise --limit", file=sys.stderr)
    _warn_of_silent(answer, "its clients are missing")


@command("<address> [user]", text("--api", help="only connections of this API: grpc, gateway, v1, v2 or http"))
def disconnect(settings: Settings, words: tuple[str, ...], api: str) -> None:
    """Close the connections of a client on all members. The client may connect again.

    \b
    quoratectl disconnect 10.0.0.7         # all users at this address
    quoratectl disconnect 10.0.0.7 alice
    quoratectl disconnect 10.0.0.7 -       # only connections without a user
    """
    if len(words) not in (1, 2) or not all(words):
        raise bad_arguments("disconnect takes an address as `clients` lists it, and optionally a user")
    wanted = {"api": api} if api else {}
    if len(words) == 2:
        wanted["user"] = words[1]
    answer = RestClient(settings).request("DELETE", f"/clients/{quote(words[0], safe='')}?{urlencode(wanted)}")
    _warn_of_silent(answer, "it may have kept connections")
    closed = answer["connections"]
    if not closed:
        raise Failure("no open connection matches; name the address as `clients` lists it, without a port")
    show(settings, answer, ["result"], [[f"closed {closed} connection{'s' * (closed > 1)}"]])


@limit.subcommand(
    "<user>",
    number("--calls", help="calls a second on each member"),
    text("--bytes", help="bytes of requests and answers a second on each member, such as 500KB or 10MiB"),
    name="set",
)
def set_(settings: Settings, words: tuple[str, ...], calls: int, **flags: str) -> None:
    """Sets the limit of a user, or of the common name of a certificate. Replaces both rates.

    \b
    quoratectl limit set alice --calls 100
    quoratectl limit set kube-apiserver-etcd-client --calls 2000 --bytes 50MiB
    """
    path, size_bytes = _path(words), _bytes(flags["bytes"] or "0")
    if calls < 0 or not (calls or size_bytes):
        raise bad_arguments("give --calls or --bytes above 0; `limit remove` lifts a limit")
    rest = RestClient(settings)
    if all(each["user"] != words[0] for each in rest.get("/clients", limit=LISTED_MAX)["clients"]):
        with suppress(ValueError):
            raise bad_arguments(f"{ip_address(words[0])} is an address, and a limit needs a user: `clients` lists them")
        print("Note: no client has this user at present; `clients` lists the users", file=sys.stderr)
    answer = rest.request("PUT", path, {"calls_per_s": calls, "bytes_per_s": size_bytes})
    rates = [f"{calls} call{'s' * (calls > 1)}"] * bool(calls) + [size(size_bytes)] * bool(size_bytes)
    result = f"{_shown(answer['user'])} is limited to {' and '.join(rates)} a second on each member"
    show(settings, answer, ["result"], [[result]])


@limit.subcommand("", name="list", takes=exactly(0, "limit list takes no arguments"))
def list_(settings: Settings, words: tuple[str, ...]) -> None:
    """Lists the limits."""
    answer = RestClient(settings).get("/limits")
    rows = [
        [_shown(each["user"]), str(each["calls_per_s"] or NONE), size(rate) if (rate := each["bytes_per_s"]) else NONE]
        for each in answer["limits"]
    ]
    show(settings, answer, ["user", "calls/s", "bytes/s"], rows)


@limit.subcommand("<user>")
def remove(settings: Settings, words: tuple[str, ...]) -> None:
    """Lifts the limit of a user."""
    path = _path(words)
    RestClient(settings).read("DELETE", path)
    show(settings, {"user": words[0]}, ["result"], [[f"{_shown(words[0])} has no limit any more"]])


def _path(words: tuple[str, ...]) -> str:
    if len(words) != 1 or not words[0]:
        raise bad_arguments("name one user, as `clients` lists it")
    if words[0] == NONE:
        raise bad_arguments("a limit needs a user: this client has neither a login nor a certificate")
    return f"/limits/{quote(words[0], safe='')}"


def _bytes(written: str) -> int:
    found = _SIZE.fullmatch(written)
    if found is None:
        raise bad_arguments(f"--bytes: {_shown(written)} is no size; write it as 65536, 500KB or 10MiB")
    amount, letter, binary = found.groups("")
    return int(float(amount) * (1024 if binary else 1000) ** ("kmg".index(letter.lower()) + 1 if letter else 0))


def _shown(name: str) -> str:
    return cell(name.encode(errors="surrogateescape")) if name else NONE


def _warn_of_silent(answer: Answer, consequence: str) -> None:
    for each in answer["silent"]:
        print(sentence(f"Warning: member {each['member']} {each['reason']}: {consequence}"), file=sys.stderr)
