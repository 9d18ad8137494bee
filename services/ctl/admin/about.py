"""`options`, `help` and `version`: commands about the program itself."""

import click

from quorate.ctl.commands import PROGRAM, command, version_text
from quorate.ctl.flags import GLOBAL
from quorate.ctl.output.printers import line
from quorate.ctl.settings import Settings
from quorate.node.settings.cobra import help_of


@command("")
def options(settings: Settings, words: tuple[str, ...]) -> None:
    """List the global flags; each is also read from ETCDCTL_ and its name in capitals."""
    context = click.get_current_context()
    formatter = context.make_formatter()
    with formatter.section("Global flags"):
        formatter.write_dl([record for flag in GLOBAL if (record := flag.get_help_record(context))])
    line(formatter.getvalue().rstrip())


@command("[command]", name="help")
def help_(settings: Settings, words: tuple[str, ...]) -> None:
    """Explain a command; without one, list them all."""
    line(help_of(words))


@command("")
def version(settings: Settings, words: tuple[str, ...]) -> None:
    """Print the version of quoratectl."""
    line(version_text(PROGRAM, "etcdctl"))
