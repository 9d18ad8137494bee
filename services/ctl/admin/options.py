"""`options` and `help`: list the global flags, and explain a command."""

import click

from quorate.ctl.commands import command
from quorate.ctl.failures import Failure
from quorate.ctl.flags import GLOBAL
from quorate.ctl.output.printers import line
from quorate.ctl.settings import Settings


@command("")
def options(settings: Settings, words: tuple[str, ...]) -> None:
    """List the global flags; each is also read from ETCDCTL_ and its name in capitals."""
    context = click.get_current_context()
    formatter = context.make_formatter()
    with formatter.section("Global flags"):
        formatter.write_dl([record for flag in GLOBAL if (record := flag.get_help_record(context))])
    line(formatter.getvalue().rstrip())


def explain(root: click.Context, words: tuple[str, ...]) -> str:
    """The help of the command that the words name; Failure if it does not exist."""
    context = root
    for word in words:
        above = context.command
        found = above.resolve_command(context, [word])[1] if isinstance(above, click.Group) else None
        if found is None:
            raise Failure(f"unknown help topic {' '.join(words)!r}; run `{root.command_path} help` for all commands")
        context = click.Context(found, info_name=found.name, parent=context)
    return context.get_help()


@command("[command]", name="help")
def help_(settings: Settings, words: tuple[str, ...]) -> None:
    """Explain a command; without one, list them all."""
    line(explain(click.get_current_context().find_root(), words))
