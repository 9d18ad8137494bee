"""JSON as text: checks that come before a parser, and merge patches that keep every byte which they do not change.

Parsing and writing a document again would round its numbers, and change its escapes and its layout.
"""

import json
import re
from collections.abc import Awaitable, Callable
from itertools import accumulate
from typing import Any, Final, NamedTuple

DEPTH_MAX: Final = 100  # as in the JSON gateway
_SPACE: Final = re.compile(r"[ \t\r\n]*")
_NOT_BRACKETS: Final = bytes(set(range(256)) - set(b"[]{}"))

Pause = Callable[[], Awaitable[None]]


class TooComplex(ValueError):
    """The JSON has too many items or levels. The text names the limit."""


def _reject_constant(name: str) -> None:
    raise ValueError(f"{name} is not a JSON number")


def _check_object(members: list[tuple[str, Any]]) -> None:
    if len({name for name, _ in members}) < len(members):
        raise ValueError("an object has the same name twice")
    _check_strings(members)


def _check_strings(value: Any) -> None:
    if isinstance(value, list | tuple):
        for item in value:
            _check_strings(item)
    elif isinstance(value, str):
        try:
            value.encode()
        except UnicodeEncodeError:
            raise ValueError("a string has half of a surrogate pair, which is not text") from None


# Numbers are only measured: converting a long one takes quadratic time, or is refused.
_SCANNER: Final = json.JSONDecoder(parse_float=len, parse_int=len, parse_constant=_reject_constant)
_CHECKER: Final = json.JSONDecoder(
    parse_float=len, parse_int=len, parse_constant=_reject_constant, object_pairs_hook=_check_object
)


def check(body: bytes, items_max: int) -> None:
    """Raise ValueError unless the body is unambiguous JSON in UTF-8. The limits are checked before it is parsed."""
    pieces = body.replace(b"\\\\", b"__").replace(b'\\"', b"__").split(b'"', 4 * items_max)
    structure = b"".join(pieces[::2])  # without the strings
    brackets = structure.translate(None, _NOT_BRACKETS)
    if len(pieces) > 4 * items_max or structure.count(b",") + len(brackets) // 2 > items_max:
        raise TooComplex(f"more than {items_max} items")
    if max(accumulate(1 if bracket in b"[{" else -1 for bracket in brackets), default=0) > DEPTH_MAX:
        raise TooComplex(f"more than {DEPTH_MAX} levels")
    _check_strings(_CHECKER.decode(body.decode("utf-8-sig")))


class _Member(NamedTuple):
    """A member of an object. Its text is the concatenation of the fields after `name`."""

    name: str
    indent: str
    label: str  # from the opening quote of the name to the value
    value: str
    tail: str  # space before a comma


async def merged(target: str, patch: str, pause: Pause) -> str:
    """Apply a merge patch that passed `check` (RFC 7396). Raises ValueError if the target is no JSON.

    `pause` is awaited after each member of an object.
    """
    try:
        _SCANNER.decode(target)
        start, end = _skip(target, 0), len(target.rstrip(" \t\r\n"))
        return target[:start] + await _merged(target[start:end], patch.strip(" \t\r\n"), pause) + target[end:]
    except RecursionError:
        raise ValueError("it has too many levels") from None


async def _merged(target: str, patch: str, pause: Pause) -> str:
    if not patch.startswith("{"):
        return patch
    present, closing = await _members(target if target.startswith("{") else "{}", pause)
    changes = {member.name: member for member in (await _members(patch, pause))[0]}
    added = dict(changes)
    indent = present[-1].indent if present else ""
    texts: list[str] = []
    for member in present:
        await pause()
        change = changes.get(member.name)
        added.pop(member.name, None)
        if change is None or change.value != "null":
            value = member.value if change is None else await _merged(member.value, change.value, pause)
            texts.append((member.indent if texts else present[0].indent) + member.label + value + member.tail)
    texts += [
        indent + each.label + await _merged("", each.value, pause) for each in added.values() if each.value != "null"
    ]
    return "{" + ",".join(texts) + closing


async def _members(text: str, pause: Pause) -> tuple[list[_Member], str]:
    """The members of a valid object, and the text after the last one."""
    members: list[_Member] = []
    position = 1
    while text[start := _skip(text, position)] != "}":
        await pause()
        name, name_end = _SCANNER.raw_decode(text, start)
        value_start = _skip(text, _skip(text, name_end) + 1)
        value_end = _SCANNER.raw_decode(text, value_start)[1]
        comma = _skip(text, value_end)
        is_last = text[comma] == "}"
        tail = "" if is_last else text[value_end:comma]
        members.append(_Member(name, text[position:start], text[start:value_start], text[value_start:value_end], tail))
        position = value_end if is_last else comma + 1
    return members, text[position:]


def _skip(text: str, position: int) -> int:
    space = _SPACE.match(text, position)
    assert space is not None, "the pattern matches the empty text"
    return space.end()
