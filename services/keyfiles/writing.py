"""Writes an export as JSON or YAML, a key at a time.

Bytes that are not text go into a field `…_base64`, as below /v1. The prefix comes after the keys: YAML that was cut
off is still YAML, and the missing prefix reveals the cut.
"""

from __future__ import annotations

import base64
import json
from contextlib import suppress
from typing import Any, Final, TextIO

import yaml

from quorate.proto.kv_pb2 import KeyValue

FORMAT: Final = "quorate-keys/1"
NO_FOLDING: Final = 2**31 - 1  # as the width of YAML's lines

_Dumper: Any = yaml.CSafeDumper if yaml.__with_libyaml__ else yaml.SafeDumper


class JsonWriter:
    """One line for each key, so that two exports can be compared by line."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._encode = json.JSONEncoder(ensure_ascii=False).encode
        self._separator = ""
        stream.write(f'{{\n  "format": "{FORMAT}",\n  "keys": [')

    def add(self, pair: KeyValue) -> None:
        self._stream.write(f"{self._separator}\n    {self._encode(_entry(pair))}")
        self._separator = ","

    def end(self, prefix: bytes, revision: int) -> None:
        field = self._encode(field_of("prefix", prefix))[1:-1]
        self._stream.write(f'\n  ],\n  {field},\n  "revision": {revision}\n}}\n')


class YamlWriter:
    """Every text is in quotes or in a block, so that no reader of YAML takes it for a number or a truth value."""

    def __init__(self, stream: TextIO) -> None:
        self._emit = _Dumper(stream, allow_unicode=True, width=NO_FOLDING).emit
        self._emit(yaml.StreamStartEvent())
        self._emit(yaml.DocumentStartEvent())
        self._emit(yaml.MappingStartEvent(None, None, True))
        self._scalar("format")
        self._scalar(FORMAT, '"')
        self._scalar("keys")
        self._emit(yaml.SequenceStartEvent(None, None, True))

    def add(self, pair: KeyValue) -> None:
        self._emit(yaml.MappingStartEvent(None, None, True))
        for name, text in _entry(pair).items():
            self._scalar(name)
            is_block = "\n" in text and text.replace("\n", "").isprintable()
            self._scalar(text, "|" if is_block else '"')
        self._emit(yaml.MappingEndEvent())

    def end(self, prefix: bytes, revision: int) -> None:
        self._emit(yaml.SequenceEndEvent())
        for name, text in field_of("prefix", prefix).items():
            self._scalar(name)
            self._scalar(text, '"')
        self._scalar("revision")
        self._scalar(str(revision))
        for event in (yaml.MappingEndEvent(), yaml.DocumentEndEvent(), yaml.StreamEndEvent()):
            self._emit(event)

    def _scalar(self, text: str, style: str | None = None) -> None:
        self._emit(yaml.ScalarEvent(None, None, (True, True), text, style=style))


WRITERS: Final[dict[str, type[JsonWriter | YamlWriter]]] = {"json": JsonWriter, "yaml": YamlWriter, "yml": YamlWriter}


def _entry(pair: KeyValue) -> dict[str, str]:
    entry = field_of("key", pair.key) | field_of("value", pair.value)
    if pair.lease:
        entry["lease"] = f"{pair.lease % 2**64:x}"
    return entry


def field_of(name: str, data: bytes) -> dict[str, Any]:
    """The field `name`, or `name`_base64 for bytes that are not text. U+0000 is no text: terminals hide it."""
    if b"\0" not in data:
        with suppress(UnicodeDecodeError):
            return {name: data.decode()}
    return {f"{name}_base64": base64.b64encode(data).decode()}
