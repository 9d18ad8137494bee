"""The command line syntax of etcd's programs (Go's cobra and pflag) on click, for the commands and the proxies.

Flags stand before or after the command. A command may be shortened to any unambiguous prefix. A boolean flag takes a
value only after `=`.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Sequence
from typing import TYPE_CHECKING, Any

import click

from quorate.node.settings.go_values import parse_bool
from quorate.node.settings.spelling import DASHES

if TYPE_CHECKING:
    _ParamType = click.ParamType[Any]
else:
    _ParamType = click.ParamType  # click's types are generic only in newer versions


class BadWord(click.UsageError):
    """A wrong word of a command line. The message is complete, so it needs no pointer to the help."""


class FlagValue(_ParamType):
    """The type of a flag. `parse` raises ValueError for an invalid text, which is reported in pflag's words."""

    def __init__(self, name: str, parse: Callable[[str], object]) -> None:
        self.name = name
        self._parse = parse

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> object:
        if not isinstance(value, str):
            return value
        return _parsed(self._parse, value, max(param.opts, key=len) if param else "")


class CobraCommand(click.Command):
    """A command that accepts pflag's spellings."""

    def __init__(self, *names: Any, **rest: Any) -> None:
        super().__init__(*names, **{"context_settings": {"help_option_names": ["-h", "--help"]}, **rest})

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        return super().parse_args(ctx, _for_click(self._options(ctx), args))

    def _options(self, ctx: click.Context) -> dict[str, click.Option]:
        return {name: one for one in self.get_params(ctx) if isinstance(one, click.Option) for name in one.opts}


class CobraGroup(CobraCommand, click.Group):
    """A group of commands. Those that etcd's program lacks (`own`) never make a prefix of its commands ambiguous."""

    command_class = CobraCommand
    group_class = type
    own: frozenset[str] = frozenset()

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        options, names = self._options(ctx), self.list_commands(ctx)
        ordered = _command_first(
            args,
            lambda word: bool(word) and any(name.startswith(word) for name in names),
            {name for name, one in options.items() if one.is_flag},
            {spelled for name, one in options.items() if not one.is_flag for spelled in (name, name[1:])},
        )
        return super().parse_args(ctx, ordered)

    def full_name(self, ctx: click.Context, word: str) -> str:
        """The name of the command that a word stands for; the word itself if it is no unambiguous prefix."""
        matches = [name for name in self.list_commands(ctx) if name.startswith(word)]
        if len(matches) > 1:
            matches = [name for name in matches if name not in self.own or name == word]
        return matches[0] if len(matches) == 1 else word

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        return super().resolve_command(ctx, [self.full_name(ctx, args[0]), *args[1:]])


def help_of(words: Sequence[str]) -> str:
    """The help of the command that the words name, in the running program."""
    root = context = click.get_current_context().find_root()
    for word in words:
        above = context.command
        found = above.resolve_command(context, [word])[1] if isinstance(above, click.Group) else None
        if found is None:
            raise BadWord(f"unknown help topic {' '.join(words)!r}; run `{root.command_path} help` for all commands")
        context = click.Context(found, info_name=found.name, parent=context)
    return context.get_help()


def _parsed(parse: Callable[[str], object], value: str, flag: str) -> object:
    try:
        return parse(value)
    except ValueError as error:
        raise BadWord(f'invalid argument "{value}" for "{flag}" flag: {error}') from None


def _for_click(options: dict[str, click.Option], args: list[str]) -> list[str]:
    """Rewrite `--x=true` and `--x=false` of boolean flags, `-x=value` and `-long` in click's syntax."""
    spelled: list[str] = []
    for position, word in enumerate(args):
        if word == "--":
            return spelled + args[position:]
        name, equals, value = word.partition("=")
        if word[:1] in DASHES and f"--{name.lstrip(DASHES)}" in options:
            raise BadWord(f'"{word}" begins with a typographic dash; write --{word.lstrip(DASHES)}')
        if f"-{name}" in options and len(name) > 2:  # -prefix, as programs with Go's own flags accept it
            word, name = f"-{word}", f"-{name}"
        if not equals or name not in options:
            spelled.append(word)
        elif options[name].is_flag:
            spelled += [name] if _parsed(parse_bool, value, name) else options[name].secondary_opts[:1]
        else:
            spelled += [word] if name.startswith("--") else [name, value]
    return spelled


def _command_first(
    words: Sequence[str], is_command: Callable[[str], bool], switches: Container[str], valued: Container[str]
) -> list[str]:
    """Move the command's name before the flags, so that the command gets all of them.

    `switches` and `valued` are the flags that are known above the command. cobra assumes that any other flag has a
    value. If that leaves no command, the other flags are assumed to have none.
    """
    by_cobra = _first_word(words, lambda flag: flag not in switches)
    if by_cobra is not None and is_command(words[by_cobra]):
        return _moved(words, by_cobra)
    for position, word in enumerate(words):
        if word == "--" or position == by_cobra:
            break
        if is_command(word) and words[position - 1] not in valued:
            return _moved(words, position)
    return list(words)


def _first_word(words: Sequence[str], has_value: Callable[[str], bool]) -> int | None:
    position = 0
    while position < len(words) and words[position] != "--":
        word = words[position]
        if not word.startswith("-"):
            return position
        is_bare = "=" not in word and (word.startswith("--") or len(word) == 2)
        position += 2 if is_bare and has_value(word) else 1
    return None


def _moved(words: Sequence[str], position: int) -> list[str]:
    return [words[position], *words[:position], *words[position + 1 :]]
