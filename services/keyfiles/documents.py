"""JSON and YAML as a flat series of parts with their lines, so that a long list is never in memory as one tree.

Every scalar is its text in the file: `007`, `1.10` and `no` are stored as they were typed. Only null becomes None,
and YAML's `!!binary` becomes bytes.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

import yaml

DEPTH_MAX: Final = 20  # of nested maps; an export has three levels
NODES_MAX: Final = 200  # of YAML in one part; an entry has at most 13
ODD_CHARACTERS_MAX: Final = 64 * 1024  # of a list or map in JSON that is no entry; it is read only to name its fault
TOO_LARGE: Final = "this list or map is no entry with `key` and `value`; put a value in quotes"
NULLS: Final = ("", "~", "null", "Null", "NULL")
BINARY: Final = "tag:yaml.org,2002:binary"
TEXT_TAGS: Final = (None, "!", *(f"tag:yaml.org,2002:{name}" for name in ("str", "int", "float", "bool")))

_Loader: Any = yaml.CSafeLoader if yaml.__with_libyaml__ else yaml.SafeLoader
_SPACE: Final = re.compile(r"[ \t\r\n]*")
_FLAT_MAP: Final = re.compile(r'\{(?:[^"{}\[\]]*+"(?:[^"\\]++|\\.)*+"){0,32}+[^"{}\[\]]*+\}')
_LINE_BREAK: Final = re.compile(r"\r\n?|\n")
# Word processors and web pages put these in the place of spaces and quotes. YAML takes them as part of a plain text.
_PASTED: Final = re.compile(
    "^[\u00a0\u200b\ufeff]|[\u00a0\u200b\ufeff]$|:\u00a0|^[\u2018\u201c\u201e].*[\u2019\u201c\u201d]$"
)

_HIDDEN_CAUSES: Final = (
    (r"^ *\t", "YAML allows no tab here; indent with spaces"),
    ("^ *\u00a0|[:-]\u00a0", "a no-break space stands for a space; type it anew"),
)


class BadFile(Exception):
    """A fault at a line of the file."""

    def __init__(self, line: int, reason: str) -> None:
        super().__init__(f"line {line}: {reason}")


class DocumentPart(NamedTuple):
    """A field of the top-level map, or an item of a list that is the whole document or such a field.

    A list is announced by a part with an empty list as its value. `name` is None if the document is a list.
    A field that holds a map has one part for each value in it, at any depth; `inner` has the names that lead there.
    """

    line: int
    name: Any
    value: Any
    is_item: bool = False
    inner: tuple[Any, ...] = ()


def parts(text: str, suffix: str) -> Iterator[DocumentPart]:
    """The parts of a document. The suffix of the file's name decides the syntax, or else the first character."""
    if not text.strip():
        raise BadFile(1, "the file is empty")
    if text.lstrip().startswith("```"):
        raise BadFile(_line_at(text, text.index("`")), "this is a mark of Markdown; delete it, and the one at the end")
    looks_like_json = text.lstrip().startswith(("{", "["))
    if suffix in (".yaml", ".yml"):
        # JSON in such a file is read by its own rules, because some of its strings mean something else in YAML.
        return _Json(text).parts() if looks_like_json and _is_json(text) else _Yaml(text).parts()
    return _Json(text).parts() if looks_like_json or suffix == ".json" else _Yaml(text).parts()


def unbase64(text: str) -> bytes:
    """Decode base64 that may be broken into lines; ValueError if it is none."""
    return base64.b64decode("".join(text.split()), validate=True)


def _is_json(text: str) -> bool:
    try:
        json.loads(text)
    except (ValueError, RecursionError):
        return False
    return True


def _line_at(text: str, position: int) -> int:
    return len(_LINE_BREAK.findall(text, 0, position)) + 1


def _unique(pairs: list[tuple[Any, Any]]) -> dict[Any, Any]:
    """The pairs as a map; ValueError for a repeated name, which would hide the earlier value."""
    found: dict[Any, Any] = {}
    for name, value in pairs:
        if not isinstance(name, str):
            raise ValueError("the name of a field has to be a text")
        if name in found:
            raise ValueError(f"this entry has the field {name[:40]!r} twice; is a separator missing before the second?")
        found[name] = str(value).lower() if isinstance(value, bool) else value
    return found


def _nested(line: int, path: tuple[Any, ...], inner: Iterator[DocumentPart]) -> Iterator[DocumentPart]:
    """The parts of a nested map, or the empty map as a value."""
    if len(path) > DEPTH_MAX:
        raise BadFile(line, "lists or maps are nested too deeply")
    yield next(inner, DocumentPart(line, path[0], {}, inner=path[1:]))
    yield from inner


class _Json:
    """Walks the outer list and nested maps itself, and leaves each value to the standard library."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._position = 0
        self._line, self._counted = 1, 0  # the line at a position
        self._line_end = "\n" if "\n" in text else "\r"
        self._decoder = json.JSONDecoder(object_pairs_hook=_unique, parse_int=str, parse_float=str, parse_constant=str)

    def parts(self) -> Iterator[DocumentPart]:
        if self._peek() == "[":
            yield from self._list(None)
        else:
            self._expect("{", "JSON has to begin with { or [")
            yield from self._fields(())
        if self._peek():
            raise BadFile(self._here(), "more text follows the end of the JSON; import each document by itself")

    def _fields(self, outer: tuple[str, ...]) -> Iterator[DocumentPart]:
        """The parts of a map whose brace has been read."""
        for line in self._members("}"):
            if self._peek() != '"':
                raise self._fault(self._position, "a name in double quotes has to come here")
            path = (*outer, self._value())
            self._expect(":", "a colon has to follow the name")
            if self._peek() == "[" and not outer:
                yield from self._list(path[0])
            elif self._peek() == "{":
                self._position += 1
                yield from _nested(line, path, self._fields(path))
            else:
                yield DocumentPart(line, path[0], self._value(), inner=path[1:])

    def _list(self, name: str | None) -> Iterator[DocumentPart]:
        yield DocumentPart(self._here(), name, [])
        self._position += 1
        for line in self._members("]"):
            yield DocumentPart(line, name, self._value(), is_item=True)

    def _members(self, end: str) -> Iterator[int]:
        """Stop before each member of a list or map, with its line. The caller reads the member."""
        has_more = self._peek() != end
        while has_more:
            yield self._here()
            if has_more := self._peek() == ",":
                line = self._here()
                self._position += 1
                if self._peek() == end:
                    raise BadFile(line, f"JSON allows no comma before {end}")
        self._expect(end, f"a comma or {end} has to come here")

    def _value(self) -> Any:
        text, start = self._text, 0
        if self._peek() in ("{", "[") and not _FLAT_MAP.match(text, self._position):
            start = self._position
            text = text[start : start + ODD_CHARACTERS_MAX]
        try:
            value, end = self._decoder.raw_decode(text, self._position - start)
            self._position = start + end
        except json.JSONDecodeError as error:
            is_at_the_end = error.msg.startswith("Unterminated") or error.pos + len("\\u0000") >= len(text)
            if is_at_the_end and start + len(text) < len(self._text):
                raise BadFile(self._here(), TOO_LARGE) from None
            raise self._fault(start + error.pos, f"no valid JSON: {error.msg.removesuffix(' at').lower()}") from None
        except ValueError as error:
            raise BadFile(self._here(), str(error)) from None
        except RecursionError:
            raise BadFile(self._here(), "lists or maps are nested too deeply") from None
        return str(value).lower() if isinstance(value, bool) else value

    def _expect(self, character: str, reason: str) -> None:
        if self._peek() != character:
            raise self._fault(self._position, reason)
        self._position += 1

    def _fault(self, position: int, reason: str) -> BadFile:
        found = self._text[position : position + 1]
        if not found:
            reason = "the JSON ends too early; is the file cut off?"
        elif found in "/#":
            reason = "JSON has no comments; delete it, or use YAML"
        elif not found.isascii():
            reason += f"; there is the character U+{ord(found):04X}"
        return BadFile(_line_at(self._text, position), reason)

    def _peek(self) -> str:
        """The next character that is no space; empty at the end."""
        space = _SPACE.match(self._text, self._position)
        assert space is not None
        self._position = space.end()
        return self._text[self._position : self._position + 1]

    def _here(self) -> int:
        self._line += self._text.count(self._line_end, self._counted, self._position)
        self._counted = self._position
        return self._line


class _Yaml:
    """Builds the parts from the parser's events."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._events: Iterator[Any] = yaml.parse(text, _Loader)
        self._anchors: dict[str, Any] = {}
        self._nodes = 0  # of the value that is being read

    def parts(self) -> Iterator[DocumentPart]:
        try:
            yield from self._documents()
        except yaml.MarkedYAMLError as error:
            mark = error.problem_mark
            raise self._fault([mark, error.context_mark], f"no valid YAML: {_explained(error)}") from None
        except yaml.reader.ReaderError as error:
            line = _line_at(self._text, max(0, self._text.find(chr(int(error.character)))))
            raise BadFile(line, f"YAML cannot hold U+{error.character:04X}; write it as an escape in quotes") from None

    def _fault(self, marks: list[Any], reason: str) -> BadFile:
        """The fault at the first mark, unless the line of one of them has a cause that the parser does not name."""
        lines, numbers = _LINE_BREAK.split(self._text), [mark.line for mark in marks if mark]
        for number in numbers:
            for pattern, cause in _HIDDEN_CAUSES:
                if number < len(lines) and re.search(pattern, lines[number]):
                    return BadFile(number + 1, cause)
        return BadFile(numbers[0] + 1 if numbers else 1, reason)

    def _documents(self) -> Iterator[DocumentPart]:
        has_content = False
        for number, event in enumerate(self._events):
            is_empty = not isinstance(event, yaml.NodeEvent) or (
                isinstance(event, yaml.ScalarEvent) and not event.value
            )
            if is_empty and number < NODES_MAX:
                continue
            if has_content or is_empty:
                raise BadFile(_line(event), "a second document begins; import each by itself")
            has_content = True
            if isinstance(event, yaml.SequenceStartEvent):
                yield from self._list(None, event)
            elif isinstance(event, yaml.MappingStartEvent):
                yield from self._fields(())
            else:
                raise self._fault(
                    [event.start_mark], "this is one text; write each key as `key: value`, with the space"
                )
        if not has_content:
            raise BadFile(1, "the file has no content")

    def _fields(self, outer: tuple[Any, ...]) -> Iterator[DocumentPart]:
        for first in self._members():
            path, start = (*outer, self._value(first)), next(self._events)
            if path[-1] == "<<" and not isinstance(start, yaml.ScalarEvent):
                raise BadFile(_line(first), "maps cannot be merged with <<: write out their keys")
            if isinstance(start, yaml.SequenceStartEvent) and not outer:
                yield from self._list(path[0], start)
            elif isinstance(start, yaml.MappingStartEvent):
                if start.start_mark and self._text.startswith("{{", start.start_mark.index):
                    raise BadFile(_line(start), "this looks like a template: fill it in, or put the value in quotes")
                yield from _nested(_line(first), path, self._fields(path))
            else:
                yield DocumentPart(_line(first), path[0], self._value(start), inner=path[1:])

    def _list(self, name: Any, start: Any) -> Iterator[DocumentPart]:
        yield DocumentPart(_line(start), name, [])
        for first in self._members():
            yield DocumentPart(_line(first), name, self._value(first), is_item=True)

    def _members(self) -> Iterator[Any]:
        """The first event of each member, up to the end of the list or map."""
        while not isinstance(event := next(self._events), yaml.CollectionEndEvent):
            yield event

    def _value(self, event: Any, depth: int = 0) -> Any:
        value: Any
        self._nodes = self._nodes + 1 if depth else 0
        if isinstance(event, yaml.ScalarEvent):
            value = _scalar(event)
        elif isinstance(event, yaml.AliasEvent):
            if event.anchor not in self._anchors:
                raise BadFile(_line(event), "no single value has this anchor; put a text that begins with * in quotes")
            return self._anchors[str(event.anchor)]
        elif depth > DEPTH_MAX:
            raise BadFile(_line(event), "lists or maps are nested too deeply")
        else:
            value = []
            for first in self._members():
                if self._nodes > NODES_MAX:
                    raise BadFile(_line(event), TOO_LARGE)
                value.append(self._value(first, depth + 1))
            if isinstance(event, yaml.MappingStartEvent):
                try:
                    value = _unique(list(zip(value[::2], value[1::2], strict=True)))
                except ValueError as error:
                    raise BadFile(_line(event), str(error)) from None
        if event.anchor:
            self._anchors[event.anchor] = value
        return value


def _scalar(event: Any) -> str | bytes | None:
    text: str = event.value
    if event.tag == BINARY:
        try:
            return unbase64(text)
        except ValueError:
            raise BadFile(_line(event), "the text after !!binary is no base64") from None
    if event.tag not in TEXT_TAGS:
        raise BadFile(_line(event), f"the tag {event.tag!r} is unknown; put a text that begins with ! in quotes")
    if event.style or event.tag:
        return text
    if not text.isascii() and _PASTED.search(text):
        raise BadFile(_line(event), 'a typographic quote or an invisible space: type it anew, or put the text in "…"')
    return None if text in NULLS else text


def _line(event: Any) -> int:
    return int(event.start_mark.line) + 1


def _explained(error: yaml.MarkedYAMLError) -> str:
    if error.context and error.context_mark:
        return f"{error.problem} {error.context} that begins in line {error.context_mark.line + 1}"
    return str(error.problem)
