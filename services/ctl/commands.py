"""The kinds of commands of `quoratectl` and `quorateutl`. Those of `quoratectl` are imported when they run."""

from __future__ import annotations

import importlib
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

import click

from quorate.ctl.failures import Failure, bad_arguments
from quorate.ctl.flags import FILE_GLOBAL, GLOBAL, Time
from quorate.ctl.settings import Settings
from quorate.node.settings import cobra
from quorate.node.settings.spelling import meant

PROGRAM: Final = "quoratectl"
OF_V2: Final = {  # commands of etcdctl for the v2 API, and of other programs -> today's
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


class _ShortHelp(cobra.CobraCommand):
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


class Command(_ShortHelp):
    """A command with the global flags. The parser accepts any number of words; see `Arity`."""

    def __init__(self, name: str, usage: str, parameters: Sequence[click.Parameter], **rest: Any) -> None:
        words = click.Argument(["words"], nargs=-1, type=click.UNPROCESSED)
        super().__init__(name, params=[*parameters, *GLOBAL, words], **rest)
        self._usage = usage

    def collect_usage_pieces(self, ctx: click.Context) -> list[str]:
        return ["[flags]", self._usage] if self._usage else ["[flags]"]

    def read(self, tokens: Sequence[str]) -> dict[str, Any]:
        """Parse flags and words without running anything."""
        return self.make_context(str(self.name), list(tokens)).params


def with_revisions(settings: Settings, flags: dict[str, Any]) -> dict[str, Any]:
    """The flags with a revision in place of each time, and with `at` as `rev`. Only a time needs a member."""
    flags = dict(flags)
    if (at := flags.pop("at", None)) is not None:
        if flags["rev"]:
            raise bad_arguments("`--rev` and `--at` cannot be set at the same time, choose one")
        flags["rev"] = at
    return {name: revision_of(settings, value) if isinstance(value, Time) else value for name, value in flags.items()}


def revision_of(settings: Settings, point: int | Time) -> int:
    """The revision that a flag or a word stands for."""
    if isinstance(point, int):
        return point
    from quorate.ctl import revisions  # HTTP is slow to import

    return revisions.at_time(settings, point.text) + point.is_start


class Arity(NamedTuple):
    """The number of words that a command accepts, and its error texts for other numbers."""

    least: int = 0
    most: int = sys.maxsize
    too_few: str = ""
    too_many: str = ""

    def check(self, words: Sequence[str]) -> None:
        """Failure if there are too few or too many words."""
        if not self.least <= len(words) <= self.most:
            raise bad_arguments(self.too_few if len(words) < self.least else self.too_many)


ANY_WORDS: Final = Arity()


def exactly(count: int, text: str, too_many: str = "") -> Arity:
    return Arity(count, count, text, too_many or text)


def at_least(count: int, text: str) -> Arity:
    return Arity(count, too_few=text)


def between(least: int, most: int, text: str) -> Arity:
    return Arity(least, most, text, text)


def command(
    usage: str,
    *parameters: click.Parameter,
    name: str | None = None,
    takes: Arity = ANY_WORDS,
    keeps_dashes: bool = False,
) -> Callable[[Callable[..., None]], Command]:
    """Make a command from a function (settings, words, **flags). `usage` follows `[flags]` in the usage line.

    The function runs only with a number of words that `takes` allows. With `keeps_dashes`, everything from a `--` on
    stays in the words, the `--` included.
    """

    def wrap(function: Callable[..., None]) -> Command:
        def callback(words: tuple[str, ...], **flags: Any) -> None:
            settings = Settings.gather(click.get_current_context().find_root().ensure_object(dict))
            flags = with_revisions(settings, flags)
            takes.check(words)
            function(settings, words, **flags)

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


class CommandGroup(_ShortHelp, cobra.CobraGroup):
    """A group of commands with the global flags."""

    def __init__(self, *args: Any, **rest: Any) -> None:
        super().__init__(*args, **rest)
        self.params = [*self.params, *GLOBAL]

    def subcommand(
        self, usage: str, *parameters: click.Parameter, name: str | None = None, takes: Arity = ANY_WORDS
    ) -> Callable[[Callable[..., None]], Command]:
        """Make a command as `command` does, and add it to this group."""

        def add(function: Callable[..., None]) -> Command:
            self.add_command(made := command(usage, *parameters, name=name, takes=takes)(function))
            return made

        return add

    def full_name(self, ctx: click.Context, word: str) -> str:
        """Failure with a suggestion if there is no such command."""
        name, known, path = super().full_name(ctx, word), self.list_commands(ctx), ctx.command_path
        if name not in known:
            similar = ("" if ctx.parent else OF_V2.get(word, "")) or meant(word, known)
            hint = similar and f"\nDid you mean '{path} {similar}'?"
            raise Failure(f'unknown command "{word}" for "{path}"{hint}\nRun \'{path} --help\' for usage.')
        return name


class LazyGroup(CommandGroup):
    """Commands that are imported at their first use: heading -> name -> (`module:attribute`, one line of help)."""

    def __init__(self, *args: Any, sections: Mapping[str, Mapping[str, tuple[str, str]]], **rest: Any) -> None:
        super().__init__(*args, **rest)
        self._sections = sections
        self._lazy = {name: path for section in sections.values() for name, path in section.items()}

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
                formatter.write_dl([(name, about) for name, (_path, about) in commands.items()], col_max=14)


class FileCommand(cobra.CobraCommand):
    """A command of `quorateutl`, with its global flags."""

    def __init__(self, *names: Any, **rest: Any) -> None:
        super().__init__(*names, **rest)
        self.params += FILE_GLOBAL


class FileGroup(FileCommand, cobra.CobraGroup):
    """A group of such commands."""

    command_class = FileCommand


def version_text(program: str, etcd_name: str) -> str:
    """The program's version. Started under etcd's name, it reports etcd's version, which scripts compare."""
    from importlib import metadata  # slow to import

    from quorate.wire.versions import API_VERSION, ETCD_VERSION

    if Path(sys.argv[0]).name == etcd_name:
        program, version = etcd_name, ETCD_VERSION
    else:
        try:
            version = metadata.version("quorate")
        except metadata.PackageNotFoundError:
            version = "unknown"
    return f"{program} version: {version}\nAPI version: {API_VERSION}"
