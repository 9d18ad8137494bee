"""`quorateutl`: the commands that work on files, and the import from another cluster."""

from __future__ import annotations

import click

from quorate.ctl.commands import FileGroup
from quorate.ctl.completion import offline_completion
from quorate.ctl.files.backup import hashkv, snapshot, tables, version
from quorate.ctl.files.certificates import cert
from quorate.ctl.files.continuous import restore_command
from quorate.ctl.files.export import export
from quorate.ctl.files.offline import defrag, migrate, unswap
from quorate.ctl.files.recovery import recover
from quorate.ctl.importer.command import import_command
from quorate.node.settings.cobra import help_of


@click.group(cls=FileGroup)
def main() -> None:
    """Administrative commands that work on files, and the way from another cluster into this one."""


@main.command("help", short_help="Explain a command.")
@click.argument("words", nargs=-1)
def help_command(words: tuple[str, ...]) -> None:
    """Explain a command; without one, list them all."""
    click.echo(help_of(words))


for command in (cert, offline_completion, defrag, export, hashkv, import_command, migrate, snapshot, tables, version):
    main.add_command(command)
main.add_command(recover)
main.add_command(restore_command)
main.add_command(unswap)

if __name__ == "__main__":
    main()
