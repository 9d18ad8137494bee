"""Shared parts of the commands of `quorateutl`: pflag's option syntax, common options, help and short names."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

import click

from quorate.ctl.flags import flags_behind
from quorate.ctl.go_text import parse_bool, parse_duration

HELP: Final = {"help_option_names": ["-h", "--help"]}


def _keep(context: click.Context, option: click.Parameter, value: object) -> None:
    if value is not None and option.name == "timeout":
        try:
            value = parse_duration(str(value))
        except ValueError as error:
            raise click.BadParameter(str(error)) from None
    if value is not None:
        context.find_root().ensure_object(dict)[option.name] = value


def _for_all() -> list[click.Parameter]:
    """Add the options that may stand before or after a command."""
    kept: dict[str, Any] = {"expose_value": False, "callback": _keep}
    return [
        click.Option(["-w", "--write-out"], help="simple, json, fields or table  [default: simple]", **kept),
        click.Option(["--timeout"], help="time to wait for a running node to end, such as 10s  [default: any]", **kept),
    ]


FOR_ALL: Final = _for_all()


def spelled_out(options: Iterable[click.Parameter], arguments: list[str]) -> list[str]:
    """Rewrite `--x=true` and `--x=false` of boolean flags, and `-w=json`, in click's syntax."""
    switches = {name: one for one in options if isinstance(one, click.Option) and one.is_flag for name in one.opts}
    spelled: list[str] = []
    for position, word in enumerate(arguments):
        if word == "--":
            return spelled + arguments[position:]
        name, equals, value = word.partition("=")
        if equals and name in switches:
            try:
                is_on = parse_bool(value)
            except ValueError as error:
                raise click.UsageError(f'invalid argument "{value}" for "{name}" flag: {error}') from None
            spelled += [name] if is_on else switches[name].secondary_opts[:1]
        elif equals and len(name) == 2 and name[0] == "-" != name[1]:
            spelled += [name, value]
        else:
            spelled.append(word)
    return spelled


class FileCommand(click.Command):
    """A command with the common options."""

    def __init__(self, *names: Any, **rest: Any) -> None:
        super().__init__(*names, **{"context_settings": HELP, **rest})
        self.params += FOR_ALL

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        return super().parse_args(ctx, spelled_out(self.params, args))


class FileGroup(FileCommand, click.Group):
    """A group of commands, found by any unambiguous prefix."""

    command_class = FileCommand
    group_class = type

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        return super().parse_args(ctx, flags_behind(self, ctx, args))

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        matches = [name for name in self.list_commands(ctx) if name.startswith(args[0])]
        if args[0] not in matches and len(matches) == 1:
            args = [matches[0], *args[1:]]
        return super().resolve_command(ctx, args)


@click.command("help", cls=FileCommand, short_help="Explain a command.")
@click.argument("words", nargs=-1)
@click.pass_context
def help_command(context: click.Context, words: tuple[str, ...]) -> None:
    """Explain a command; without one, list them all."""
    shown = context.find_root()
    for word in words:
        group = shown.command
        if not isinstance(group, click.Group):
            raise click.UsageError(f"{shown.command_path} has no commands")
        found = group.resolve_command(shown, [word])[1]
        assert found is not None, "click refuses what is no command"
        shown = click.Context(found, info_name=found.name, parent=shown)
    click.echo(shown.get_help())
