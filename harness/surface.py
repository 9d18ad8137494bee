"""A program that describes the commands and the library of whichever release Python imports as `quorate`.

    python -P surface.py < command-lines.json > surface.json

`surface` maps each command, class and function to what it `offers` and what it `requires` of its caller. `statuses`
has the exit status of each given command line. The program uses only what all releases have.
"""

import inspect
import json
import os
import re
import sys
import tempfile
from collections.abc import Iterator
from importlib import import_module
from typing import Any, Final, get_args, get_type_hints

import click

Entry = tuple[str, list[str], list[str]]  # a subject, what it offers, what it requires

MAINS: Final = {
    "quorate": "quorate.node.launch",
    "quoratectl": "quorate.ctl.quoratectl",
    "quorateutl": "quorate.ctl.quorateutl",
}
SERVERS: Final = ("quorate", "quorate gateway start", "quorate grpc-proxy start")
WHOLLY_PUBLIC: Final = ("quorate.client", "quorate.client.txn", "quorate.client.methods", "quorate.testing")
# Classes whose objects the library returns. Their constructors are not public.
RETURNED: Final = {
    "quorate.client.sync": ("Election", "Lease", "Lock", "View", "Watch"),
    "quorate.client.election": ("AsyncElection",),
    "quorate.client.history": ("Version",),
    "quorate.client.lease": ("AsyncLease",),
    "quorate.client.lock": ("AsyncLock",),
    "quorate.client.view": ("AsyncView",),
    "quorate.client.waiters": ("Hold",),
    "quorate.client.watching": ("AsyncWatch",),
}
PROTOCOLS: Final = ("__enter__", "__aenter__", "__iter__", "__aiter__", "__next__", "__anext__", "__getitem__")


def run(line: str) -> tuple[int, str]:
    """Exit status and output of a command line. A fork saves the time of a new interpreter."""
    sys.argv = line.split()
    command = import_module(MAINS[sys.argv[0]]).main
    with tempfile.TemporaryFile("w+") as output:
        if not (pid := os.fork()):
            os.dup2(output.fileno(), 1)
            os.dup2(output.fileno(), 2)
            sys.exit(command())
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        output.seek(0)
        return status, output.read()


def servers() -> Iterator[Entry]:
    for server in SERVERS:
        found = re.findall(r"^ +(?:-\w, )?(--[\w-]+)( '.*'$)?", run(f"{server} --help")[1], re.MULTILINE)
        yield server, [offer for flag, default in found for offer in (flag, flag + default)], []


def commands(path: str, command: click.Command, inherited: list[str]) -> Iterator[Entry]:
    options = [each for each in command.params if isinstance(each, click.Option)]
    flags = [*inherited, *(flag for option in options for flag in (*option.opts, *option.secondary_opts))]
    simple = (each for each in options if isinstance(each.default, str | int | float))
    defaults = [f"{max(each.opts, key=len)}={each.default}" for each in simple if each.default]
    yield path, flags + defaults, [option.opts[0] for option in options if option.required]
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            if below := command.get_command(context, name):
                yield from commands(f"{path} {name}", below, flags)


def library() -> Iterator[Entry]:
    for path in (*WHOLLY_PUBLIC, *RETURNED):
        try:
            module = import_module(path)
        except ModuleNotFoundError:  # of a later release
            continue
        for name in RETURNED.get(path) or getattr(module, "__all__", None) or _defined_in(module):
            if (found := getattr(module, name, None)) is None:
                continue
            subject = f"{path}.{name}"
            yield (subject, [], []) if path in RETURNED else _signature(subject, found)
            if inspect.isclass(found):
                yield from _members(subject, found)


def _defined_in(module: Any) -> list[str]:
    return [
        name
        for name, value in vars(module).items()
        if not name.startswith("_") and getattr(value, "__module__", "") == module.__name__
    ]


def _members(subject: str, kind: type) -> Iterator[Entry]:
    if issubclass(kind, Exception):
        yield f"{subject} is caught as", [base.__name__ for base in kind.__mro__], []
    for name, member in inspect.getmembers(kind):
        if name in PROTOCOLS:
            yield f"{subject}.{name}", [], []
        elif not name.startswith("_"):
            yield _signature(f"{subject}.{name}", member)


def _signature(subject: str, value: Any) -> Entry:
    try:
        parameters = inspect.signature(value).parameters.values()
    except (TypeError, ValueError):  # a constant, a property, or written in C
        return subject, [], []
    offers, requires = [], []
    for position, each in enumerate(parameters):
        if each.kind == each.VAR_KEYWORD and re.match(r"\*|(typing\.)?Unpack", str(each.annotation)):  # a TypedDict
            (options,) = get_args(get_type_hints(value)[each.name])
            offers += [f"{name} by name" for name in options.__annotations__]
            continue
        if each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
            offers.append(each.kind.description)
            continue
        if each.kind != each.KEYWORD_ONLY:
            offers.append(f"{each.name} at position {position}")
        if each.kind != each.POSITIONAL_ONLY:
            offers.append(f"{each.name} by name")
        if each.default is each.empty:
            requires.append(each.name)
        elif isinstance(each.default, bytes | str | int | float | None):
            offers.append(f"{each.name}={each.default!r}")
    return subject, offers, requires


def main() -> None:
    lines = json.load(sys.stdin)
    entries = [
        *servers(),
        *commands("quoratectl", import_module(MAINS["quoratectl"]).cli, []),
        *commands("quorateutl", import_module(MAINS["quorateutl"]).main, []),
        *library(),
    ]
    surface = {subject: {"offers": offers, "requires": requires} for subject, offers, requires in entries}
    json.dump({"surface": surface, "statuses": [run(line)[0] for line in lines]}, sys.stdout)


if __name__ == "__main__":
    main()
