"""etcdctl's command line syntax, built on click.

Flags stand before or after the command. A command may be shortened to any unambiguous prefix. A boolean flag
takes a value only after `=`. Command modules are imported when their command runs.
"""

from __future__ import annotations

import importlib
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import click

from quorate.ctl import go_text
from quorate.ctl.failures import Failure
from quorate.ctl.flags import GLOBAL, Switch, flags_behind, switched_off
from quorate.ctl.settings import Settings
from quorate.node.settings.spelling import DASHES, meant

PROGRAM: Final = "quoratectl"
SHORT_WITH_VALUE: Final = re.compile(r"-[a-zA-Z]=.")
HELP: Final = {"help_option_names": ["-h", "--help"]}
OF_V2: Final = {  # commands of etcdctl for the v2 API, and of other programs -> today's
    "backup": "snapshot save",
    "cluster-health": "endpoint health --cluster",
    "delete": "del",
    "exec-watch": "watch",
    "ls": "get --prefix --keys-only",
    "mk": "put",
    "rm": "del",
    "rmdir": "del --prefix",
    "set": "put",
    "update": "put",
}


class _Explained(click.Command):
    """Help without the twenty global flags, which `options` lists."""

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        options = [one for one in self.get_params(ctx) if isinstance(one, click.Option) and one not in GLOBAL]
        own = [one.get_help_record(ctx) for one in options]
        with formatter.section("Options"):
            formatter.write_dl([record for record in own if record is not None])
        if isinstance(self, click.Group):
            self.format_commands(ctx, formatter)

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        super().format_epilog(ctx, formatter)
        formatter.write_paragraph()
        formatter.write_text(f'Use "{PROGRAM} options" for the global flags, which every command has.')


class Command(_Explained):
    """A command with the global flags. It accepts any number of words and checks their number itself."""

    def __init__(self, name: str, usage: str, parameters: Sequence[click.Parameter], **rest: Any) -> None:
        words = click.Argument(["words"], nargs=-1, type=click.UNPROCESSED)
        super().__init__(name, params=[*parameters, *GLOBAL, words], context_settings=HELP, **rest)
        self._usage = usage

    def collect_usage_pieces(self, ctx: click.Context) -> list[str]:
        return ["[flags]", self._usage] if self._usage else ["[flags]"]

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        return super().parse_args(ctx, _switches_spelled_out(self, args))

    def read(self, tokens: Sequence[str]) -> dict[str, Any]:
        """Parse flags and words without running anything."""
        return self.make_context(str(self.name), list(tokens)).params


def command(
    usage: str, *parameters: click.Parameter, name: str | None = None, keeps_dashes: bool = False
) -> Callable[[Callable[..., None]], Command]:
    """Make a command from a function (settings, words, **flags). `usage` follows `[flags]` in the usage line.

    With `keeps_dashes`, everything from a `--` on stays in the words, the `--` included.
    """

    def wrap(function: Callable[..., None]) -> Command:
        def callback(words: tuple[str, ...], **flags: Any) -> None:
            function(Settings.gather(click.get_current_context().ensure_object(dict)), words, **flags)

        kind = _DashKeeper if keeps_dashes else Command
        shown = name or function.__name__.strip("_").replace("_", "-")
        return kind(shown, usage, parameters, callback=callback, help=function.__doc__)

    return wrap


class _DashKeeper(Command):
    """A command that runs another command, given after `--`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        cut = args.index("--") if "--" in args else len(args)
        rest = super().parse_args(ctx, args[:cut])
        ctx.params["words"] = (*ctx.params["words"], *args[cut:])
        return rest


class Group(_Explained, click.Group):
    """A group of commands, found by any unambiguous prefix. Commands that etcdctl lacks (`own`) never make a prefix of
    etcdctl's commands ambiguous.
    """

    own: frozenset[str] = frozenset()

    def __init__(self, *args: Any, **rest: Any) -> None:
        super().__init__(*args, context_settings=HELP, **rest)
        self.params = [*self.params, *GLOBAL]

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        return super().parse_args(ctx, _switches_spelled_out(self, flags_behind(self, ctx, args)))

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        matches = [name for name in self.list_commands(ctx) if name.startswith(args[0])]
        if len(matches) > 1:
            matches = [name for name in matches if name not in self.own or name == args[0]]
        chosen = args[0] if args[0] in matches else matches[0] if len(matches) == 1 else None
        found = self.get_command(ctx, chosen) if chosen else None
        if found is None:
            path = ctx.command_path
            of_v2 = "" if ctx.parent else OF_V2.get(args[0], "")
            similar = of_v2 or meant(args[0], self.list_commands(ctx))
            hint = similar and f"\nDid you mean '{path} {similar}'?"
            raise Failure(f'unknown command "{args[0]}" for "{path}"{hint}\nRun \'{path} --help\' for usage.')
        return found.name, found, args[1:]


class LazyGroup(Group):
    """Commands that are imported at their first use: heading -> name -> (`module:attribute`, one line of help)."""

    def __init__(self, *args: Any, sections: Mapping[str, Mapping[str, tuple[str, str]]], **rest: Any) -> None:
        super().__init__(*args, **rest)
        self._sections = sections
        self._lazy = {name: place for section in sections.values() for name, place in section.items()}

    def list_commands(self, ctx: click.Context) -> list[str]:
        return sorted(self._lazy)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in self._lazy:
            return None
        module, _, attribute = self._lazy[cmd_name][0].partition(":")
        found: click.Command = getattr(importlib.import_module(module), attribute)
        return found

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        for heading, commands in self._sections.items():
            with formatter.section(heading):
                formatter.write_dl([(name, about) for name, (_place, about) in commands.items()], col_max=14)


def _switches_spelled_out(owner: click.Command, args: list[str]) -> list[str]:
    """Rewrite `--x=true` and `--x=false` of boolean flags, `-x=value` and `-long` in click's syntax."""
    switches = {max(one.opts, key=len) for one in owner.params if isinstance(one, Switch)}
    options = {name for one in owner.params if isinstance(one, click.Option) for name in one.opts}
    spelled: list[str] = []
    for position, word in enumerate(args):
        if word == "--":
            return spelled + args[position:]
        name, equals, value = word.partition("=")
        if word[:1] in DASHES and f"--{name.lstrip(DASHES)}" in options:
            raise Failure(f'"{word}" begins with a typographic dash; write --{word.lstrip(DASHES)}')
        if f"-{name}" in options and len(name) > 2:  # -prefix, as programs with Go's own flags take it
            word, name = f"-{word}", f"-{name}"
        if equals and name in switches:
            try:
                word = name if go_text.parse_bool(value) else switched_off(name)
            except ValueError as error:
                raise Failure(f'invalid argument "{value}" for "{name}" flag: {error}') from None
        if SHORT_WITH_VALUE.match(word):
            word = word[:2] + word[3:]
        spelled.append(word)
    return spelled
